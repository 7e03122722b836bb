/** The query parameters `since` and `until`. */
import { parseTime } from '../../base/time.ts';
import { invalid, shorten } from '../../base/validation.ts';
import type { TimeRange } from '../../service/index.ts';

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
