/**
 * An append with `imported` marks its messages as imported, and gives the context the creation and
 * update times of the original conversation.
 */
import type { OriginalTimes } from '../records/commands.ts';
import { lastMessageAt } from '../records/context-record.ts';
import type { Outcome, Target } from '../records/outcome.ts';

/**
 * Applies the original times. They may move the context's times back only if it had no messages
 * before, and are capped at the command's timestamp.
 */
export function asImported(outcome: Outcome, target: Target, times: OriginalTimes): Outcome {
  const { header: before, stampMs } = target;
  const { header } = outcome;
  if (header === null || header.lastSeq === before.lastSeq) return outcome;
  const given = Math.min(times.updatedAt || stampMs, stampMs);
  const dates =
    before.lastSeq === 0
      ? { createdAt: Math.min(times.createdAt || given, given, before.createdAt), updatedAt: given }
      : { updatedAt: Math.max(given, before.updatedAt) };
  const next = { ...header, ...dates, imported: { seq: header.lastSeq, stampMs } };
  if (next.lastMessageAt !== undefined) next.lastMessageAt = lastMessageAt(next);
  return { ...outcome, header: next };
}
