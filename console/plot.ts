/** The frame of all charts: size, colours and axes. It does not load the library. */
import type uPlot from 'uplot';

/** A canvas cannot resolve CSS variables, so the element does, in the colours of the moment. */
export const resolved = (element: HTMLElement, color: string) => (): string => {
  element.style.color = color;
  return getComputedStyle(element).color;
};

/** Options that all charts share, with those of their two axes. */
export function frameOf(element: HTMLElement, height: number, x: uPlot.Axis, y: uPlot.Axis) {
  const stroke = resolved(element, 'var(--quiet)');
  const axis = { font: '11px system-ui, sans-serif', stroke, ticks: { show: false } };
  const axes = [
    { ...axis, size: 24, grid: { show: false }, ...x },
    { ...axis, space: 30, grid: { stroke: resolved(element, 'var(--line)'), width: 1 }, ...y },
  ];
  const padding: uPlot.Padding = [8, 16, 0, 0];
  return { width: element.clientWidth, height, padding, legend: { show: false }, axes };
}

/** Fits the chart to its element and to the colour scheme. Returns a function that removes it. */
export function keepFitted(plot: uPlot, element: HTMLElement): () => void {
  const { height } = plot;
  const sizes = new ResizeObserver(() => plot.setSize({ width: element.clientWidth, height }));
  sizes.observe(element);
  const scheme = matchMedia('(prefers-color-scheme: dark)');
  const recolor = (): void => plot.redraw();
  scheme.addEventListener('change', recolor);
  return () => {
    sizes.disconnect();
    scheme.removeEventListener('change', recolor);
    plot.destroy();
  };
}
