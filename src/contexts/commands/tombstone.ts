/** `tombstone` closes a context for writes, and `undelete` opens it again. Each takes one version. */
import { answer, windowEvent } from '../records/outcome.ts';
import type { Outcome, Target } from '../records/outcome.ts';
import type { Write } from '../records/tables.ts';
import { encodeCut } from '../records/window-history.ts';

/** The command format that brings `undelete` and the commands of restore.ts. */
export const UNDO_FORMAT = 5;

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
 * The history of the window takes every version without a cut for a message. So the versions of
 * the tombstone and of this command each get a cut that changes nothing.
 */
export function undelete({ context, header: before, config, stampMs }: Target): Outcome {
  const outcome = answer({ ok: true, type: 'undelete' });
  if (before.status === 'active') return outcome;
  const { version, cutCount, configRevision, lastSeq, leadingSeq, window } = before;
  const writes = [before.updatedAt, stampMs].map((at, i): Write => {
    const value = encodeCut({
      kind: 'status',
      version: version + i,
      stampMs: at,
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
    });
    return { table: 'cut', context, key: cutCount + 1 + i, value };
  });
  const header = {
    ...before,
    status: 'active' as const,
    version: version + 1,
    cutCount: cutCount + writes.length,
    updatedAt: stampMs,
  };
  // A compaction that was due could not be made meanwhile, so it is announced again.
  return { ...outcome, writes, header, events: [windowEvent(context, header, config, false)] };
}
