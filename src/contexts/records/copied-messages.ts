/** Identifies messages copied from another context, so that statistics count each only once. */
import type { ContextHeader } from './context-record.ts';
import type { MessageRow } from './message.ts';

/**
 * Metadata field that the gateway sets to true on a message that it has already stored elsewhere,
 * and to its id on a context that it makes for a family (people/family.ts).
 */
export const COPY_FIELD = 'fastpaca_copy';

export type ForkOrigin = Pick<ContextHeader, 'forkedFrom' | 'copiedSeq' | 'createdAt'>;

/** Whether a fork has the message from its source, and has not changed its content. */
export function isForkedMessage(origin: ForkOrigin, seq: number, row: MessageRow): boolean {
  const { forkedFrom, copiedSeq, createdAt } = origin;
  if (forkedFrom === null) return false;
  if (row.edit !== undefined && row.edit.count > 0 && row.edit.stampMs >= createdAt) return false;
  if (copiedSeq !== undefined) return seq <= copiedSeq;
  // Forks made before FACTS_FORMAT have no `copiedSeq`. The source's seq is only an upper bound,
  // because a fork leaves out removed messages, so the time of writing is checked too.
  return seq <= forkedFrom.seq && row.writtenMs <= createdAt;
}
