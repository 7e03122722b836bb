/**
 * A question is a user message without tool results. A turn is a question and all that follows
 * until the next one.
 */
import type { MessageRow } from '../records/message.ts';

export function isQuestion(row: MessageRow): boolean {
  return row.beginsTurn && row.linkCount === 0;
}
