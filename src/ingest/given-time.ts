/** The `inserted_at` that a client gives a new message. */
import { isGivenTime } from '../contexts/index.ts';
import type { JsonObject } from './scanner.ts';

/** RFC 3339, and the shorter offsets that Postgres and strftime write. */
const TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d):(\d\d)(?:\.(\d+))?(?:Z|([+-]\d\d)(?::?(\d\d))?)$/i;

/**
 * Milliseconds since the epoch; undefined if the message gets the time of its write. Clients may
 * rely on two things: the field takes any value, and a message that was read from here is new
 * when they append it again.
 */
export function givenTime(message: JsonObject): number | undefined {
  const text = message['inserted_at'];
  if (typeof text !== 'string' || 'seq' in message || 'version' in message) return undefined;
  const [, day, minute, second, fraction = '', hours = '+00', minutes = '00'] =
    TIME.exec(text) ?? [];
  // Date.parse takes 30 February for a day in March, and knows no leap second.
  if (day === undefined || new Date(day).getUTCDate() !== Number(day.slice(-2))) return undefined;
  const seconds = second === '60' ? '59.999' : `${second}.${fraction.slice(0, 3).padEnd(3, '0')}`;
  const ms = Date.parse(`${day}T${minute}:${seconds}${hours}:${minutes}`);
  return isGivenTime(ms) ? ms : undefined;
}
