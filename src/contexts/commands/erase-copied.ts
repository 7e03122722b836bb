/** `erase_copied`: erases messages that repeat one which a caller erases (src/families/). */
import { holds } from '../../base/seq-ranges.ts';
import { removalOf, type CommandOf } from '../records/commands.ts';
import { erasedSeqs } from '../records/erasures.ts';
import { refuse, type Reply } from '../records/outcome.ts';
import { asOf, ERASED_AT_ONCE } from './people/erase-person.ts';
import type { Transaction } from './transaction.ts';

/** Skips messages that are erased already. A tombstoned context stays so. */
export function eraseCopied(tx: Transaction, { seqs }: CommandOf<'erase_copied'>): Reply {
  const { rows, context, header: before } = tx.target();
  if (seqs.length > ERASED_AT_ONCE) return refuse('invalid_command');
  const erased = erasedSeqs(rows, context);
  const left = seqs.filter((seq) => !holds(erased, seq));
  if (left.length === 0) return { ok: true, type: 'erase_copied', count: 0 };
  if (before.status === 'tombstoned') tx.run({ type: 'undelete', context });
  for (const seq of left) {
    const reply = tx.run({ type: 'edit', context, ...removalOf(seq), erase: true });
    if (!reply.ok) return asOf(before, reply);
  }
  if (before.status === 'tombstoned') tx.run({ type: 'tombstone', context });
  // Nobody has used this context, so its expiry is not postponed.
  tx.storeHeader({ ...tx.target().header, updatedAt: before.updatedAt });
  return { ok: true, type: 'erase_copied', count: left.length };
}
