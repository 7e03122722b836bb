/** Reads `Retry-After` and `X-Should-Retry`, which a node or a proxy may send with a refusal. */
import type { Answer } from './send.ts';

/** Without a `Date` header, a wrong clock in the client must not stall a call or end it. */
const OWN_CLOCK_WAIT_MS_MAX = 5000;
const MONTHS = 'Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec'.split(' ');
const DAY = '(?<day>[0-2]?\\d|3[01])';
const MONTH = `(?<month>${MONTHS.join('|')})`;
const YEAR = '(?<year>(?:19|2\\d)?\\d\\d)';
const TIME = '(?<time>[0-2]\\d:[0-5]\\d:[0-6]\\d)';
/** RFC 9110 §5.6.7. `Date.parse` would accept garbage, and read asctime as local time. */
const HTTP_DATES = [
  new RegExp(`^\\w+, ${DAY}[ -]${MONTH}[ -]${YEAR} ${TIME} GMT$`),
  new RegExp(`^\\w+ ${MONTH} +${DAY} ${TIME} ${YEAR}$`),
];

/** Null if the header is absent or unreadable. */
export function shouldRetryOf(headers: Answer['headers']): boolean | null {
  const value = headers.get('x-should-retry')?.trim().toLowerCase();
  return value === 'true' || value === 'false' ? value === 'true' : null;
}

/** Zero if the header is absent, unreadable or in the past. */
export function retryAfterMsOf(headers: Answer['headers']): number {
  const value = headers.get('retry-after')?.trim() ?? '';
  if (/^\d+(\.\d+)?$/.test(value)) return 1000 * Number(value);
  const retryAt = parseHttpDate(value);
  if (retryAt === null) return 0;
  const answeredAt = parseHttpDate(headers.get('date')?.trim() ?? '');
  if (answeredAt !== null) return Math.max(0, retryAt - answeredAt);
  return Math.max(0, Math.min(OWN_CLOCK_WAIT_MS_MAX, retryAt - Date.now()));
}

function parseHttpDate(text: string): number | null {
  const fields = HTTP_DATES.map((form) => form.exec(text)?.groups).find(Boolean);
  if (fields === undefined) return null;
  const { day, month = '', year, time = '' } = fields;
  // `Date.UTC` takes a year of two digits for 19xx.
  const fullYear = Number(year) < 70 ? 2000 + Number(year) : Number(year);
  return Date.UTC(fullYear, MONTHS.indexOf(month), Number(day), ...time.split(':').map(Number));
}
