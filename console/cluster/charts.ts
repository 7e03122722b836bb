/** Load of the nodes over the last hour. */
import { signal } from '@preact/signals';
import type { components } from 'client/api.ts';
import { html } from 'htm/preact';
import type uPlot from 'uplot';
import { EVENT_LEVELS, type StoryEvent } from './events.ts';
import type { ClusterNode } from './health.ts';
import { chip, colorOf, COMPACT as NUMBER, Figure, resolved } from '../plot.ts';
import { Waiting, type Html, type Loaded } from '../ui.ts';
import { bytesOf } from '../../src/base/amounts.ts';

export type History = components['schemas']['ClusterHistory'];
type MetricName = Exclude<keyof History['nodes'][number], 'id'>;

interface Metric {
  readonly name: MetricName;
  readonly title: string;
  readonly unit: string;
  readonly format: (value: number) => string;
  /** The axis reaches at least this value. */
  readonly least: number;
  /** Steps of the axis. */
  readonly steps?: number[];
}

const PERCENT = new Intl.NumberFormat('en', { style: 'percent', maximumFractionDigits: 0 });
const durationOf = (ms: number): string => (ms < 1000 ? `${NUMBER.format(ms)} ms` : `${NUMBER.format(ms / 1000)} s`);
const MEBIBYTE = 2 ** 20;
const METRICS: readonly Metric[] = [
  { name: 'messages_per_second', title: 'Messages', unit: 'appended per second', format: NUMBER.format, least: 1 },
  { name: 'requests_per_second', title: 'Requests', unit: 'per second', format: NUMBER.format, least: 1 },
  { name: 'failures_per_second', title: 'Failed requests', unit: 'per second, 429 and 5xx', format: NUMBER.format, least: 1 },
  { name: 'append_p99_ms', title: 'Append latency', unit: '99th percentile', format: durationOf, least: 1 },
  { name: 'cpu_cores', title: 'Processor', unit: 'of one core', format: PERCENT.format, least: 0.1 },
  { name: 'storage_bytes', title: 'Data', unit: 'on disk', format: bytesOf, least: MEBIBYTE, steps: Array.from({ length: 30 }, (_, i) => MEBIBYTE * 2 ** (i - 2)) },
  { name: 'archive_lag', title: 'Archive lag', unit: 'messages to archive', format: NUMBER.format, least: 10 },
];
const HEIGHT = 120;
/** A shorter time would look like a whole hour. */
const SECONDS_MIN = 600;
const CLOCK = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const EXACT = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });

/** Sample under the pointer, in all charts. */
const pointed = signal<number | null>(null);

export function Charts({ nodes, events, loaded }: { readonly nodes: readonly ClusterNode[]; readonly events: readonly StoryEvent[]; readonly loaded: Loaded<History> }): Html {
  const { data } = loaded;
  if (data === null) return html`<section><h2>Load</h2><${Waiting} ...${loaded} /></section>`;
  const length = data.nodes[0]?.storage_bytes.length ?? 0;
  const times = Array.from({ length }, (_, i) => Date.parse(data.from) / 1000 + i * data.interval_seconds);
  const at = times[pointed.value ?? -1];
  const shown = METRICS.filter(({ name }) => name !== 'archive_lag' || data.nodes.some(({ archive_lag }) => archive_lag.some((value) => value !== null)));
  const marks = events.filter(({ until }) => until === null || Date.parse(until) / 1000 >= (times.at(-1) ?? 0) - Math.max(SECONDS_MIN, length * data.interval_seconds));
  const colors = data.nodes.map((node) => colorOf(nodes.findIndex(({ id }) => id === node.id)));
  const chart = (metric: Metric): Html => {
    const lines = data.nodes.map((node) => node[metric.name]);
    const values = lines.map((line) => line[pointed.value ?? length - 1]).map((value) => (value == null ? '–' : metric.format(value)));
    const title = html`<strong>${metric.title}</strong> <span class="quiet">${metric.unit}</span>`;
    return html`<${Figure} key=${metric.name} title=${title} data=${[times, ...lines]} revision=${JSON.stringify([colors, marks.map(({ at, until }) => [at, until])])} options=${optionsOf(metric, colors, marks)}>
      ${data.nodes.map(({ id }, i) => html`<span title=${id}>${chip(colors[i] ?? '')}<span class="unseen">${id}: </span>${values[i]}</span>`)}
    <//>`;
  };
  return html`<section>
    <h2>Load <span class="quiet">${at === undefined ? `since ${CLOCK.format(Date.parse(data.from))}` : `at ${EXACT.format(at * 1000)}`}</span></h2>
    ${length < 2 || marks.length === 0 ? null : html`<p class="quiet">Bands mark events: <span class="bad">outages</span>, <span class="warn">absent nodes</span>, and in grey elections and moves.</p>`}
    ${length < 2 ? html`<p class="quiet">The first figures come in ${data.interval_seconds} seconds.</p>` : html`<div class=${shown.length > 6 ? 'charts small' : 'charts'}>${shown.map(chart)}</div>`}
  </section>`;
}

function optionsOf({ format, least, steps }: Metric, colors: readonly string[], marks: readonly StoryEvent[]): Omit<uPlot.Options, 'width'> {
  const drawMarks = (plot: uPlot): void => {
    const { ctx, bbox: { left, top, width, height } } = plot;
    const xOf = (time: string): number => plot.valToPos(Date.parse(time) / 1000, 'x', true);
    ctx.save();
    for (const { kind, at, until } of marks) {
      const from = Math.max(left, xOf(at));
      const to = Math.min(left + width, until === null ? Infinity : xOf(until));
      if (to < from) continue;
      ctx.globalAlpha = kind === 'outage' ? 0.45 : 0.18;
      ctx.fillStyle = resolved(`var(--${EVENT_LEVELS[kind]})`)(plot);
      ctx.fillRect(from, top, Math.max(to - from, 2 * devicePixelRatio), height);
    }
    ctx.restore();
  };
  const x: uPlot.Axis = { values: (_plot, times) => times.map((time) => CLOCK.format(time * 1000)), space: 60 };
  const y: uPlot.Axis = { size: 52, values: (_plot, values) => values.map(format), ...(steps === undefined ? {} : { incrs: steps }) };
  return {
    height: HEIGHT,
    axes: [x, y],
    cursor: { sync: { key: 'cluster' } },
    scales: {
      x: { range: (_plot, from, to) => [Math.min(from, to - SECONDS_MIN), to] },
      y: { range: (_plot, _low, high) => [0, Math.max(least, high * 1.1)] },
    },
    series: [{}, ...colors.map((color) => ({ stroke: resolved(color), width: 1.5, points: { show: false } }))],
    hooks: { drawAxes: [drawMarks], setCursor: [({ cursor }) => void (pointed.value = cursor.idx ?? null)] },
  };
}
