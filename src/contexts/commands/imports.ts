/**
 * An append with `imported` marks its messages as imported, and gives the context the creation and
 * update times of the original conversation.
 */
import type { OriginalTimes } from '../records/commands.ts';
import { lastMessageAt } from '../records/context-record.ts';
import type { Target } from '../records/outcome.ts';
import type { Transaction } from './transaction.ts';

/**
 * Applies the original times. They may move the context's times back only if it had no messages
 * before, and are capped at the command's timestamp.
 */
export function markImported(tx: Transaction, start: Target, times: OriginalTimes): void {
  const { header: before, stampMs } = start;
  const { header } = tx.target();
  if (header.lastSeq === before.lastSeq) return;
  const given = Math.min(times.updatedAt || stampMs, stampMs);
  const dates =
    before.lastSeq === 0
      ? { createdAt: Math.min(times.createdAt || given, given, before.createdAt), updatedAt: given }
      : { updatedAt: Math.max(given, before.updatedAt) };
  const next = { ...header, ...dates, imported: { seq: header.lastSeq, stampMs } };
  if (next.lastMessageAt !== undefined) next.lastMessageAt = lastMessageAt(next);
  tx.setHeader(next);
}
