/**
 * `tombstone` closes a context for writes, and `undelete` reopens it. Each raises the version by 1.
 */
import type { ContextHeader } from '../records/context-record.ts';
import { listAside } from '../records/draft-rows.ts';
import { answer, refuse, windowEvent } from '../records/outcome.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import type { Write } from '../records/tables.ts';
import { encodeCut, type CutRecord } from '../records/window-history.ts';
import type { StepCommand } from './transaction.ts';

export function tombstone({ context, header, stampMs }: Target): Outcome {
  const outcome = answer({ ok: true, type: 'tombstone' });
  if (header.status === 'tombstoned') return outcome;
  const version = header.version + 1;
  return {
    ...outcome,
    events: [{ type: 'tombstoned', context, version }],
    header: { ...header, status: 'tombstoned', version, updatedAt: stampMs },
  };
}

/**
 * Refuses a write to a tombstoned context; null if the command may proceed. The exception is
 * `draft_add` for a call aside (calls.ts): that call stores no message, so it may still renew its
 * draft.
 */
export function refusalOfTombstoned(target: Target, command: StepCommand): Outcome | null {
  const { rows, context, header } = target;
  if (header.status === 'active') return null;
  const isAside = command.type === 'draft_add' && listAside(rows, context).includes(command.draft);
  return isAside ? null : refuse('context_tombstoned');
}

/**
 * Reopens a tombstoned context. The window history assumes that every version without a cut record
 * added a message. So the versions of the tombstone and of this command each get a no-op cut.
 */
export function undelete({ context, header: before, config, stampMs }: Target): Outcome {
  const outcome = answer({ ok: true, type: 'undelete' });
  if (before.status === 'active') return outcome;
  const { version, cutCount } = before;
  const writes = [before.updatedAt, stampMs].map((at, i): Write => {
    const value = encodeCut(statusCut(before, version + i, at));
    return { table: 'cut', context, key: cutCount + 1 + i, value };
  });
  const header = {
    ...before,
    status: 'active' as const,
    version: version + 1,
    cutCount: cutCount + writes.length,
    updatedAt: stampMs,
  };
  // A compaction that was due could not run while the context was tombstoned, so announce it again.
  return { ...outcome, writes, header, events: [windowEvent(context, header, config, false)] };
}

/** A no-op cut record, for a version that adds no message and leaves the window as it is. */
export function statusCut(header: ContextHeader, version: number, stampMs: number): CutRecord {
  const { configRevision, lastSeq, leadingSeq, window } = header;
  return {
    kind: 'status',
    version,
    stampMs,
    configRevision,
    lastSeq,
    leadingSeq,
    fromSeq: 0,
    toSeq: 0,
    replacementCount: 0,
    late: [],
    countAfter: window.count,
    tokensAfter: window.tokens,
    before: window,
  };
}
