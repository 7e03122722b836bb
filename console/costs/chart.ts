/** Bar charts of tokens and money by day. The table "Days" has the same figures as text. */
import { html } from 'htm/preact';
import { useState } from 'preact/hooks';
import Plot from 'uplot';
import { chip, COMPACT, Figure, resolved } from '../plot.ts';
import { numberOf, type Html } from '../ui.ts';
import { hasPricedCalls, moneyText, type Row, type Sum } from './bill.ts';
import { addDays } from './periods.ts';

const HEIGHT = 140;
const DAYS_MIN = 7;
/** Earlier days are only in the table. */
const DAYS_MAX = 90;
const DAY = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', timeZone: 'UTC' });

interface ChartProps {
  readonly title: string;
  readonly days: readonly string[];
  /** Each is a part of the one before, and is drawn over it. */
  readonly bars: readonly { label: string; color: string; values: number[] }[];
  /** Default: as tokens. */
  readonly format?: (value: number) => string;
}

/** `rows`: in order. `from`: first day of the period. Earlier days would look as if they had no calls. */
export function dayCharts(rows: readonly Row[], from: string): Html {
  const sums = new Map(rows.map((row) => [row.key, row]));
  const [first, last] = [rows[0]?.key ?? '', rows.at(-1)?.key ?? ''];
  const range = Array.from({ length: DAYS_MAX }, (_, i) => addDays(last, i + 1 - DAYS_MAX));
  const days = range.filter((day, i) => day >= from && (day >= first || i >= DAYS_MAX - DAYS_MIN));
  const bars = (label: string, color: string, field: keyof Sum) => {
    return { label, color, values: days.map((day) => sums.get(day)?.[field] ?? 0) };
  };
  const label = rows.some(({ usd }) => usd === null) ? 'Calls with a price' : 'Cost';
  const money = [bars(label, 'var(--three)', 'priced_usd')];
  const tokens = [
    bars('Sent', 'var(--two)', 'input_tokens'),
    bars('From the cache', 'var(--one)', 'cached_tokens'),
  ];
  return html`<div class="charts">
    ${rows.some(hasPricedCalls) && html`<${Chart} title="Cost by day" days=${days} bars=${money} format=${moneyText} />`}
    <${Chart} title="Tokens by day" days=${days} bars=${tokens} />
  </div>`;
}

function Chart({ title, days, bars, format }: ChartProps): Html {
  const [pointed, point] = useState<number | null>(null);
  const dayAt = (i: number): string => (days[i] ? DAY.format(Date.parse(days[i])) : '');
  const paths = Plot.paths.bars?.({ size: [0.7, 48] }) ?? (() => null);
  const shape = { paths, width: 0, points: { show: false } };
  const options: Omit<Plot.Options, 'width'> = {
    height: HEIGHT,
    axes: [
      { space: 56, incrs: [1, 2, 7, 14, 28], values: (_plot, indexes) => indexes.map(dayAt) },
      { size: 64, values: (_plot, values) => values.map(format ?? COMPACT.format) },
    ],
    cursor: { points: { show: false } },
    scales: {
      x: { time: false, range: [-0.5, days.length - 0.5] },
      y: { range: (_plot, _low, high) => [0, high * 1.1 || 1] },
    },
    series: [{}, ...bars.map(({ color }) => ({ ...shape, fill: resolved(color) }))],
    hooks: { setCursor: [({ cursor }) => point(cursor.idx ?? null)] },
  };
  const data = [days.map((_, i) => i), ...bars.map(({ values }) => values)];
  const at = Math.min(pointed ?? Infinity, days.length - 1);
  return html`<${Figure} title=${html`<strong>${title}</strong>`} data=${data} options=${options}>
    <span class="quiet">${dayAt(at)}</span>
    ${bars.map(({ label, color, values }) => html`<span>${chip(color)}${label} ${(format ?? numberOf)(values[at] ?? 0)}</span>`)}
  <//>`;
}
