/** The times that a client gives a new message, and an imported conversation. */
import { parseTime } from '../base/time.ts';
import { isGivenTime, type OriginalTimes } from '../contexts/index.ts';
import type { JsonObject } from '../base/json.ts';
import { closed, invalid, validate } from '../base/validation.ts';

const IMPORTED = closed({ created_at: { type: 'string' }, updated_at: { type: 'string' } }, []);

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

/** The field `imported` of an append. Throws ApiError invalid_request. */
export function originalTimes(imported: unknown): OriginalTimes {
  validate(IMPORTED, imported, 'imported');
  const timeOf = (name: string): number => {
    const text = (imported as JsonObject)[name];
    if (typeof text !== 'string') return 0;
    const ms = parseTime(text);
    // Contexts have no time before 1970.
    if (ms !== null) return Math.max(1, Math.floor(ms));
    const path = `imported.${name}`;
    throw invalid(path, `${path} must be a time with its zone: 2026-01-05T09:30:00Z.`);
  };
  return { createdAt: timeOf('created_at'), updatedAt: timeOf('updated_at') };
}
