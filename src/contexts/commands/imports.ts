/** An append with `imported`: marks its messages, and gives the context the times of the original. */
import type { OriginalTimes } from '../records/commands.ts';
import { lastMessageAt } from '../records/context-record.ts';
import type { Outcome, Target } from '../records/outcome.ts';

/** Only a context without messages goes back in time, and none goes beyond the stamp. */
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
