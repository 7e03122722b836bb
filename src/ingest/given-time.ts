/** The `inserted_at` that a client gives a new message. */
import { parseTime } from '../base/time.ts';
import { isGivenTime } from '../contexts/index.ts';
import type { JsonObject } from '../base/json.ts';

/**
 * Milliseconds since the epoch; undefined if the message gets the time of its write. Clients may
 * rely on two things: the field takes any value, and a message that was read from here is new
 * when they append it again.
 */
export function givenTime(message: JsonObject): number | undefined {
  const text = message['inserted_at'];
  if (typeof text !== 'string' || 'seq' in message || 'version' in message) return undefined;
  const ms = parseTime(text);
  return ms !== null && isGivenTime(ms) ? ms : undefined;
}
