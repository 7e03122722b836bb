/** Periods of the section "Costs" by their names in the URL. Days are UTC, as in the API. */
import { DAY_MS, parseTime } from '../../src/base/time.ts';

const MONTHS_OFFERED = 12;
const MONTH = new Intl.DateTimeFormat('en', { month: 'long', year: 'numeric', timeZone: 'UTC' });
const RECENT = new Map([
  ['1d', 'Today'],
  ['7d', 'Last 7 days'],
  ['30d', 'Last 30 days'],
]);

/** The first day, and the day after the last; null is no limit. */
export interface Period {
  readonly since: string | null;
  readonly until: string | null;
}

/** Null for an unknown name. A month is `2026-01`, a day `2026-01-31`. */
export function periodOf(name: string, now: number): Period | null {
  if (name === '') return { since: null, until: null };
  if (RECENT.has(name)) return { since: addDays(dayOf(now), 1 - parseInt(name)), until: null };
  const isMonth = /^\d{4}-\d\d$/.test(name);
  const since = isMonth ? `${name}-01` : name;
  if (!/^\d{4}-\d\d-\d\d$/.test(since) || parseTime(since) === null) return null;
  return { since, until: isMonth ? addMonths(since, 1) : addDays(since, 1) };
}

/** Titles by name. */
export function offeredPeriods(now: number): Map<string, string> {
  const months = Array.from({ length: MONTHS_OFFERED }, (_, back) => {
    const first = addMonths(dayOf(now), -back);
    return [first.slice(0, -'-01'.length), MONTH.format(Date.parse(first))] as const;
  });
  return new Map([['', 'All time'], ...RECENT, ...months]);
}

export function addDays(day: string, days: number): string {
  return dayOf(Date.parse(day) + days * DAY_MS);
}

/** The first day of that month. */
function addMonths(day: string, months: number): string {
  const time = new Date(day);
  return dayOf(time.setUTCMonth(time.getUTCMonth() + months, 1));
}

function dayOf(time: number): string {
  return new Date(time).toISOString().slice(0, 10);
}
