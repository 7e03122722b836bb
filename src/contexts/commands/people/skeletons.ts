/**
 * Decides what remains of an erased message: its "skeleton". An answer still belongs to its askers
 * after a moderator has erased their questions. To find that answer, a later erasure of an asker
 * needs the kind of each erased message and the author of each question (src/messages/turns.ts):
 *
 *   erased by                         each message keeps   a question also keeps
 *   its removal, or a rewind          its kind             its author, until that person is erased
 *   the erasure of its person         its kind             nothing
 *   a `clear`, or an earlier release  nothing              nothing
 *
 * The command only records this choice in the list of pending erasures. The leader and the archiver
 * replace the rows later (src/jobs/message-erasure.ts, archiver/erasures.ts).
 */
import type { Command } from '../../records/commands.ts';
import type { Keeps } from '../../records/erasures.ts';
import { hasRule } from '../../records/format-rules.ts';
import type { MessageRow, Skeleton } from '../../records/message.ts';
import type { Target } from '../../records/outcome.ts';
import { keepsOnceMore } from '../../records/people/what-an-erasure-takes.ts';
import { skeletonOf } from '../../records/turns/message-kinds.ts';
import type { Transaction } from '../transaction.ts';

const KEPT_BY: Partial<Record<Command['type'], Keeps>> = {
  edit: 'author',
  append: 'author',
  draft_finish: 'author',
  erase_contributions: 'author',
  erase_copied: 'author',
  erase_author: 'kind',
};

/** The field that tells, in each erasure that the entry lists, what its messages keep. */
export function skeletonsOf(tx: Transaction): { readonly keeps?: Keeps } {
  const keeps = KEPT_BY[tx.command.type];
  return keeps !== undefined && tx.has('skeletons') ? { keeps } : {};
}

/**
 * The skeleton for an erased message that is fetched back from the archive. The archive's row may
 * still be unerased, because the archive lags or was rolled back.
 */
export function skeletonToRestore(
  { rows, context, config, format }: Target,
  seq: number,
  row: MessageRow,
): Skeleton | undefined {
  if (!hasRule(format, 'skeletons')) return undefined;
  return skeletonOf(row, keepsOnceMore(rows, { context, config }, { seq, row }));
}
