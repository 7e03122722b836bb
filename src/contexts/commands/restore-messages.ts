/**
 * Changes to messages that were trimmed from hot storage. Apply never reads the archive: it refuses the change and names the
 * messages that it lacks. The proposer restores them from the archive, and proposes the change again.
 */
import { isTrimmed } from '../records/archive/archive-marks.ts';
import type { CommandOf } from '../records/commands.ts';
import { incarnationOf, withRules } from '../records/context-record.ts';
import { erasedRow } from '../records/message.ts';
import { erasedSeqs } from '../records/erasures.ts';
import { skeletonToRestore } from './people/skeletons.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { decodeMessageRow } from '../records/message.ts';
import { refuse } from '../records/outcome.ts';
import type { Refusal, Reply } from '../records/outcome.ts';
import { isNewest } from '../records/past-messages.ts';
import { ARCHIVE_RETRY_MS } from '../window/refill.ts';
import { addRange, holds, minus, rangesOf, union } from '../../base/seq-ranges.ts';
import { listing } from '../records/tables.ts';
import type { Write } from '../records/tables.ts';
import { logRanges } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';
import type { StepTarget, Transaction } from './transaction.ts';

/** Refuses a change that has read trimmed messages since `start`, or whose window holds some; null if there are none. */
export function rowsNeeded(tx: Transaction, { rows, header }: StepTarget, window?: WindowState): Refusal | null {
  const missed = new Set(tx.missedSince(rows).filter((seq) => seq > 0 && isTrimmed(header, seq)));
  const ofWindow = window === undefined ? [] : minus(logRanges(window, header.trimmedSeq), header.untrimmed);
  const ranges = union(rangesOf([...missed].sort((a, b) => a - b)), ofWindow);
  return ranges.length === 0 ? null : { ok: false, code: 'rows_needed', ranges, erasedVersion: header.erasedVersion, incarnation: incarnationOf(header) };
}

/** Puts trimmed messages back. Skips those that are there already, and contents that an edit has replaced meanwhile. Without messages it postpones a refill. */
export function restoreMessages(tx: Transaction, { messages, erasedVersion }: CommandOf<'restore_messages'>): Reply {
  const target = tx.target();
  const { rows, context, header, stampMs } = target;
  const reply = { ok: true, type: 'restore_messages' } as const;
  // A person's erasure edits messages in a deleted room too.
  if (header.status === 'tombstoned' && !tx.has('contributions')) return refuse('context_tombstoned');
  if (messages.length > MESSAGES_MAX) return refuse('invalid_command');
  if (messages.length === 0 && header.rules !== undefined) {
    tx.setHeader(withRules(header, { restoreAt: stampMs + ARCHIVE_RETRY_MS }));
    return reply;
  }
  // The archive was read before these messages may have been erased: the change is refused again, and reads it again.
  if (erasedVersion !== header.erasedVersion) return reply;
  const writes: Write[] = [];
  const erased = erasedSeqs(rows, context);
  const untrimmed = [...header.untrimmed];
  for (const { seq, row: value } of messages) {
    const row = decodeMessageRow(value);
    if (row === null || seq < 1 || row.version > header.version) return refuse('invalid_command');
    if (!isTrimmed({ ...header, untrimmed }, seq) || !isNewest(rows, context, seq, row)) continue;
    // It may have been read from the archive before it was erased there, or after a rollback.
    const isErased = holds(erased, seq);
    writes.push({ table: 'message', context, key: seq, value: isErased ? erasedRow(row, skeletonToRestore(target, seq, row)) : value });
    addRange(untrimmed, seq, seq + 1);
  }
  if (writes.length === 0) return reply;
  // Listed, so that a later ack trims those that no window holds.
  tx.write([...writes, listing('unarchived', context, true)]);
  tx.setHeader({ ...header, untrimmed, restoredAt: stampMs });
  return reply;
}
