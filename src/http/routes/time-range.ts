/** The query parameters `since`, `until` and `day`. */
import { DAY_MS, parseTime } from '../../base/time.ts';
import { invalid, shorten } from '../../base/validation.ts';
import type { TimeRange } from '../../queries/index.ts';

export const TIME_RANGE = {
  since: { type: 'string', description: 'Only at or after this time: RFC 3339, or a day in UTC.' },
  until: { type: 'string', description: 'Only before this time.' },
} as const;

/** Throws ApiError invalid_request. */
export function timeRangeOf(query: Record<keyof TimeRange, string | null>): TimeRange {
  const since = timeOf('since', query.since);
  const until = timeOf('until', query.until);
  if (since !== null && until !== null && until <= since) {
    throw invalid('until', 'The time range is empty: until must be later than since.');
  }
  return { since, until };
}

/** The bounds of a day in UTC. A weekday is the last one before today. Throws as `timeRangeOf`. */
export function dayOf(text: string): Record<keyof TimeRange, string> {
  const name = text
    .trim()
    .toLowerCase()
    .replace(/^(last|on) /, '');
  const today = Math.floor(Date.now() / DAY_MS) * DAY_MS;
  const week = [1, 2, 3, 4, 5, 6, 7].map((days) => today - days * DAY_MS);
  const weekday = new Intl.DateTimeFormat('en', { weekday: 'long', timeZone: 'UTC' });
  const named = new Map(week.map((day) => [weekday.format(day).toLowerCase(), day]));
  const start =
    named
      .set('today', today)
      .set('yesterday', today - DAY_MS)
      .get(name) ?? parseTime(text);
  if (start !== null)
    return { since: new Date(start).toJSON(), until: new Date(start + DAY_MS).toJSON() };
  throw invalid(
    'day',
    `The query parameter day is ${JSON.stringify(shorten(text))}. Pass today, yesterday, a weekday in English, or a date. Today is ${new Date(today).toJSON().slice(0, 10)}.`,
  );
}

export function timeOf(name: string, text: string | null): number | null {
  if (text === null) return null;
  const ms = parseTime(text);
  if (ms !== null) return ms;
  // A URL's plus sign arrives as a space.
  const hint = parseTime(text.replace(/ (?=[\d:]+$)/, '+')) === null ? '' : ' Write "+" as %2B.';
  throw invalid(
    name,
    `The query parameter ${name} is ${JSON.stringify(shorten(text))}. It must be a day or a time with its zone: 2026-01-05 or 2026-01-05T09:30:00Z.${hint}`,
  );
}
