/** Tells the messages that were copied from another context, so that statistics count each once. */
import type { ContextHeader } from './context-record.ts';
import type { MessageRow } from './message.ts';

/** Field of a message's metadata, with the value true: the gateway has stored it elsewhere before. */
export const COPY_FIELD = 'fastpaca_copy';

export type ForkOrigin = Pick<ContextHeader, 'forkedFrom' | 'copiedSeq' | 'createdAt'>;

/** Whether a fork has the message from its source, and has not changed its content. */
export function isForkedMessage(origin: ForkOrigin, seq: number, row: MessageRow): boolean {
  const { forkedFrom, copiedSeq, createdAt } = origin;
  if (forkedFrom === null) return false;
  if (row.edit !== undefined && row.edit.count > 0 && row.edit.stampMs >= createdAt) return false;
  if (copiedSeq !== undefined) return seq <= copiedSeq;
  // Before FACTS_FORMAT. The source's seq is only a bound, because a fork leaves out removed messages.
  return seq <= forkedFrom.seq && row.writtenMs <= createdAt;
}
