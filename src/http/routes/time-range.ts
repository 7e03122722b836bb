/** The query parameters `since` and `until` of searches. */
import { invalid, shorten } from '../../ingest/index.ts';
import type { TimeRange } from '../../service/index.ts';

const TIME = /^(\d{4}-\d\d-\d\d)(?:T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d))?$/;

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

function timeOf(name: string, text: string | null): number | null {
  if (text === null) return null;
  const [, day = ''] = TIME.exec(text) ?? [];
  const ms = Date.parse(text);
  // Date.parse takes 30 February for a day in March.
  if (ms >= 0 && new Date(day).getUTCDate() === Number(day.slice(-2))) return ms;
  throw invalid(
    name,
    `The query parameter ${name} is ${JSON.stringify(shorten(text))}. It must be a time from 1970 on, such as 2026-01-05T09:30:00Z or 2026-01-05. Write "+" as %2B.`,
  );
}
