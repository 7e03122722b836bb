/** Columns of the comparisons. A table leaves out a column that has no figure. */
import type { Measurement } from '../runner.ts';
import { withRange } from './range.ts';
import { median, type Field, type Figure } from './summary.ts';

/** `show` turns the values of the runs into a cell. Default: their median. */
export type Column = readonly [head: string, field: Field, show?: (values: number[]) => string];
type Own = (one: Measurement) => Figure;

const divide = (a: Figure, b: Figure): Figure => (a == null || !b ? null : a / b);
const cpuInAll: Own = (one) =>
  one.serverSeconds === null ? null : one.serverSeconds + one.cpuSeconds;
const msEach =
  (field: Own): Own =>
  (one) =>
    divide(field(one), one.count / 1000);
const serverMs = msEach((one) => one.serverSeconds);
const perSecond: Own = ({ count, seconds }) => count / seconds;

/** The baseline's figure as a multiple of the row's. */
function baselineAgainst(field: Own): Field {
  return (one, baseline) => baseline && divide(field(baseline), field(one));
}

function ratios(values: number[]): string {
  const [least, greatest] = [Math.min(...values).toFixed(2), Math.max(...values).toFixed(2)];
  return `${median(values)?.toFixed(2)}×${least === greatest ? '' : ` (${least}–${greatest})`}`;
}

export const LOAD_COLUMNS: readonly Column[] = [
  ['A second', perSecond, withRange],
  ['p50 ms', ({ latency }) => latency?.p50],
  ['p99', ({ latency }) => latency?.p99, withRange],
  ['CPU ms', msEach(cpuInAll)],
  ["Fastpaca's rate, times this", baselineAgainst(perSecond), ratios],
  ['Server CPU ms', serverMs],
  ["Fastpaca's server CPU, times this", baselineAgainst(serverMs), ratios],
  ['Messages read', (one) => divide(one.messagesRead || null, one.count)],
  ['Resident MiB', (one) => divide(one.residentBytes, 2 ** 20)],
  ['Cores of other work', (one) => divide(one.otherSeconds, one.seconds)],
];

const TOKEN_WAITS: readonly Column[] = [
  ['Token to reader, p50 ms', ({ latency }) => latency?.p50],
  ['p99', ({ latency }) => latency?.p99, withRange],
  ['To the page, p99', ({ page }) => page?.p99],
  ['Seconds', ({ seconds }) => seconds],
];

export const LIVE_COLUMNS: readonly Column[] = [
  ['Cores of the servers', (one) => divide(one.serverSeconds, one.seconds), withRange],
  ['Cores in all', (one) => divide(cpuInAll(one), one.seconds)],
  // By CPU time, because a subject that falls behind spreads its work over more seconds.
  ['CPU in all, against Redis', (one, redis) => redis && divide(cpuInAll(one), cpuInAll(redis))],
  ...TOKEN_WAITS,
  ['Cores of other work', (one) => divide(one.otherSeconds, one.seconds)],
];

function plainColumns(call: 'append' | 'window', title: string): Column[] {
  return [
    [`${title} alone, p99 ms`, ({ plain }) => plain?.alone[call]],
    ['Beside', ({ plain }) => plain?.beside[call]],
    ['Ratio', ({ plain }) => divide(plain?.beside[call], plain?.alone[call])],
  ];
}

/** Plain calls use the servers too, so a run with them has no CPU figures. */
export const BESIDE_COLUMNS: readonly Column[] = [
  ...plainColumns('append', 'Appends'),
  ...plainColumns('window', 'Window reads'),
  ...TOKEN_WAITS,
];
