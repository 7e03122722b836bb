/** The frame of all charts: caption, size, colours and axes. */
import { html } from 'htm/preact';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import Plot from 'uplot';
import type { Html } from './ui.ts';

export const COMPACT = new Intl.NumberFormat('en', {
  notation: 'compact',
  maximumSignificantDigits: 3,
});

/** A canvas cannot resolve CSS variables, so its element does, in the colours of the moment. */
export function resolved(color: string): (plot: Plot) => string {
  return ({ root }) => {
    root.style.color = color;
    return getComputedStyle(root).color;
  };
}

/** Tells nodes apart. The sixth to tenth have the colours of the first ones, only paler. */
export function colorOf(index: number): string {
  const token = `var(--${['one', 'two', 'three', 'four', 'five'][index % 5]})`;
  return index % 10 < 5 ? token : `color-mix(in srgb, ${token} 50%, var(--back))`;
}

/** Marks a name or a value with the colour of its series. */
export const chip = (background: string): Html =>
  html`<span class="chip" style=${{ background }}></span>`;

interface FigureProps {
  readonly title: ComponentChildren;
  /** The values under the pointer. */
  readonly children: ComponentChildren;
  readonly data: Plot.AlignedData;
  /** The chart is drawn again when this or `data` changes, not when the pointer moves. */
  readonly revision?: string;
  readonly options: Omit<Plot.Options, 'width'>;
}

export function Figure({ title, children, data, revision, options }: FigureProps): Html {
  const frame = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const element = frame.current as HTMLDivElement;
    const size = () => ({ width: element.clientWidth, height: options.height });
    const stroke = resolved('var(--quiet)');
    const axis = { font: '11px system-ui, sans-serif', stroke, ticks: { show: false } };
    const [x, y] = options.axes ?? [];
    const axes = [
      { ...axis, size: 24, grid: { show: false }, ...x },
      { ...axis, space: 30, grid: { stroke: resolved('var(--line)'), width: 1 }, ...y },
    ];
    const cursor = { y: false, drag: { x: false, y: false }, ...options.cursor };
    const own = { ...size(), legend: { show: false }, axes, cursor };
    const plot = new Plot({ ...options, ...own, padding: [8, 16, 0, 0] }, data, element);
    const sizes = new ResizeObserver(() => plot.setSize(size()));
    sizes.observe(element);
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const recolor = (): void => plot.redraw();
    scheme.addEventListener('change', recolor);
    return () => {
      sizes.disconnect();
      scheme.removeEventListener('change', recolor);
      plot.destroy();
    };
  }, [JSON.stringify(data), revision]);
  return html`<figure>
    <figcaption>${title}</figcaption>
    <p class="values">${children}</p>
    <div ref=${frame} aria-hidden="true"></div>
  </figure>`;
}
