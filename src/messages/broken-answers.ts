/** What the gateway and the state machine both read of an answer's receipt (gateway/end/receipt.ts). */
import { asObject } from '../base/json.ts';

/** The metadata field of an answer's last message that holds its receipt. */
export const RECEIPT = 'fastpaca_answer';

/** The number of messages in the broken answer whose last one has this metadata; 0 if it ends none. */
export function brokenCount(metadata: unknown): number {
  const { brokeOff, count } = asObject(asObject(metadata)[RECEIPT]);
  return brokeOff === true && typeof count === 'number' ? count : 0;
}
