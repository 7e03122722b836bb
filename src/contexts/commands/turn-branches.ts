/** Effects of a turn on the branches of its context (records/branches.ts). */
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { minus, rangesOf, union, type SeqRanges } from '../../base/seq-ranges.ts';
import { withBranches, withoutBranches } from '../records/branches.ts';
import type { TurnChanges } from '../records/commands.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { copiesOf } from '../records/turns/copies.ts';
import { decodeMessageRow } from '../records/message.ts';
import { Removals } from '../records/past-messages.ts';
import { isOfModel } from '../window/floor.ts';
import type { Transaction } from './transaction.ts';

/**
 * Updates `header.branches` after the turn's steps. Messages that the turn has rewound become a
 * branch. Messages of a branch that the turn has appended again as copies leave the list.
 */
export function moveBranches(tx: Transaction, turn: TurnChanges, before: ContextHeader): void {
  const firstSeq = before.lastSeq + 1;
  if (turn.keepsBranch === true && turn.append !== null && turn.append.rewindTo >= 0) {
    const displaced = currentBefore(tx, turn.append.rewindTo + 1, firstSeq);
    // Start from `before.branches`, because the rewind has dropped the branches in its range.
    const seqs = union(before.branches ?? [], displaced);
    tx.storeHeader(withBranches(tx.target().header, seqs));
  }
  if (tx.header?.branches === undefined || turn.copies.length === 0) return;
  // Only copies up to the model's last message count as returned. A copied question after it gets a
  // new answer, so the original question stays in its branch, with the old answer.
  const end = historyEnd(tx, firstSeq);
  const returned = turn.copies.filter(({ index }) => firstSeq + index < end);
  const originals = [...new Set(returned.map(({ seq }) => seq))].toSorted((a, b) => a - b);
  tx.storeHeader(withoutBranches(tx.header, rangesOf(originals)));
}

/**
 * Called after a call's question was rewound from `fromSeq` on. If that question included copies
 * that had brought a branch back, the copies become a branch, so that the exchange stays readable.
 */
export function keepReturned(tx: Transaction, fromSeq: number): void {
  if (tx.header?.branches === undefined) return;
  const history = currentBefore(tx, fromSeq, historyEnd(tx, fromSeq));
  const originals = copiesOf(tx.rows, tx.context, history);
  if (originals.length === 0) return;
  const others = minus(history, copiesOf(tx.rows, tx.context, originals));
  tx.storeHeader(withBranches(tx.header, minus(history, others)));
}

function currentBefore({ stored, context }: Transaction, from: number, end: number): SeqRanges {
  return new Removals(stored, context).current(from, end);
}

/** The seq after the model's last message, and at least `fromSeq`. */
function historyEnd(tx: Transaction, fromSeq: number): number {
  const { rows, context, header } = tx.target();
  const lowest = Math.max(fromSeq, header.lastSeq - MESSAGES_MAX);
  for (let seq = header.lastSeq; seq >= lowest; seq--) {
    const row = decodeMessageRow(rows.get('message', context, seq));
    if (row !== null && isOfModel(row)) return seq + 1;
  }
  return lowest;
}
