/** Bar charts of tokens and money by day. The table "Days" has the same figures as text. */
import { html } from 'htm/preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import Plot from 'uplot';
import { frameOf, keepFitted, resolved } from '../plot.ts';
import { numberOf, type Html } from '../ui.ts';
import { hasPricedCalls, moneyText, type Row, type Sum } from './bill.ts';
import { addDays } from './periods.ts';

const HEIGHT = 140;
const DAYS_MIN = 7;
/** Earlier days are only in the table. */
const DAYS_MAX = 90;
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });
const DAY = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'short', timeZone: 'UTC' });

interface Bars {
  readonly label: string;
  readonly color: string;
  readonly values: readonly number[];
}

interface ChartProps {
  readonly title: string;
  readonly days: readonly string[];
  /** Each is a part of the one before, and is drawn over it. */
  readonly bars: readonly Bars[];
  readonly format: (value: number) => string;
  readonly axisFormat: (value: number) => string;
}

interface DayChartsProps {
  /** In order. */
  readonly rows: readonly Row[];
  /** First day of the period. Earlier days would look as if they had no calls. */
  readonly from: string;
}

export function DayCharts({ rows, from }: DayChartsProps): Html {
  const sums = new Map(rows.map((row) => [row.key, row]));
  const [first, last] = [rows[0]?.key ?? '', rows.at(-1)?.key ?? ''];
  const range = Array.from({ length: DAYS_MAX }, (_, i) => addDays(last, i + 1 - DAYS_MAX));
  const days = range.filter((day, i) => day >= from && (day >= first || i >= DAYS_MAX - DAYS_MIN));
  const bars = (label: string, color: string, field: keyof Sum): Bars => {
    return { label, color, values: days.map((day) => sums.get(day)?.[field] ?? 0) };
  };
  const money: ChartProps = {
    title: 'Cost by day',
    days,
    bars: [
      bars(
        rows.some(({ usd }) => usd === null) ? 'Calls with a price' : 'Cost',
        'var(--three)',
        'priced_usd',
      ),
    ],
    format: moneyText,
    axisFormat: moneyText,
  };
  const tokens: ChartProps = {
    title: 'Tokens by day',
    days,
    bars: [
      bars('Sent', 'var(--two)', 'input_tokens'),
      bars('From the cache', 'var(--one)', 'cached_tokens'),
    ],
    format: numberOf,
    axisFormat: COMPACT.format,
  };
  const isPriced = rows.some(hasPricedCalls);
  const charts = isPriced ? [money, tokens] : [tokens];
  return html`<div class="cost-charts">
    ${charts.map((chart) => html`<${Chart} key=${chart.title} ...${chart} />`)}
  </div>`;
}

function Chart(props: ChartProps): Html {
  const { title, days, bars, format } = props;
  const frame = useRef<HTMLDivElement>(null);
  const [pointed, point] = useState<number | null>(null);
  useEffect(() => {
    const element = frame.current;
    if (element === null) return undefined;
    const data = [days.map((_, i) => i), ...bars.map(({ values }) => values)] as Plot.AlignedData;
    return keepFitted(new Plot(optionsOf(element, props, point), data, element), element);
  }, [JSON.stringify([days, bars])]);
  const at = Math.min(pointed ?? Infinity, days.length - 1);
  const legend = bars.map(({ label, color, values }) => {
    const chip = html`<span class="chip" style=${{ background: color }}></span>`;
    return html`<span>${chip}${label} ${format(values[at] ?? 0)}</span>`;
  });
  return html`<figure>
    <figcaption><strong>${title}</strong></figcaption>
    <p class="values"><span class="quiet">${dayText(days[at])}</span>${legend}</p>
    <div ref=${frame} aria-hidden="true"></div>
  </figure>`;
}

function dayText(day: string | undefined): string {
  return day === undefined ? '' : DAY.format(Date.parse(day));
}

function optionsOf(
  element: HTMLElement,
  { days, bars, axisFormat }: ChartProps,
  point: (index: number | null) => void,
): Plot.Options {
  const x: Plot.Axis = {
    space: 56,
    incrs: [1, 2, 7, 14, 28],
    values: (_plot, indexes) => indexes.map((index) => dayText(days[index])),
  };
  const y: Plot.Axis = { size: 64, values: (_plot, values) => values.map(axisFormat) };
  const paths = Plot.paths.bars?.({ size: [0.7, 48] }) ?? (() => null);
  const shape = { paths, width: 0, points: { show: false } };
  return {
    ...frameOf(element, HEIGHT, x, y),
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false } },
    scales: {
      x: { time: false, range: [-0.5, days.length - 0.5] },
      y: { range: (_plot, _low, high) => [0, high * 1.1 || 1] },
    },
    series: [{}, ...bars.map(({ color }) => ({ ...shape, fill: resolved(element, color) }))],
    hooks: { setCursor: [({ cursor }) => point(cursor.idx ?? null)] },
  };
}
