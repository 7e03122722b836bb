/** The commands that settle a loss: `mark_lost`, and the steps of a salvage (salvage/rebuild.ts). */
import { incarnationOf, isVisible } from '../records/context-record.ts';
import { decodeHeader, type ContextHeader } from '../records/context-record.ts';
import { hasLeft, IMAGE_STEP_ROWS_MAX, isCold } from '../records/archive/cold.ts';
import type { Command, CommandOf } from '../records/commands.ts';
import { hasLostAny, withLoss, withoutLog } from '../records/archive/losses.ts';
import { answer, refuse, windowEvent, type Outcome } from '../records/outcome.ts';
import { headerWrite, listing, type Rows, type Write } from '../records/tables.ts';
import { revisionWrite } from '../records/window-history.ts';
import { unpackedCalls } from './salvage/unpacked-calls.ts';
import type { Change } from './transaction.ts';

export type LossCommand = Extract<Command, { type: 'mark_lost' | 'salvage' }>;

const DONE = answer({ ok: true, type: 'loss' });

export function isLossCommand(command: Command): command is LossCommand {
  return command.type === 'mark_lost' || command.type === 'salvage';
}

/** A command for another life or image of the context changes nothing. */
export function applyLoss(rows: Rows, stampMs: number, command: LossCommand): Outcome {
  const header = rows.header(command.context);
  if (!isVisible(header) || incarnationOf(header) !== (command.incarnation ?? 0)) return DONE;
  if (command.type === 'salvage') return salvage(rows, stampMs, command);
  if (command.lost.isImage && header.cold?.image !== command.image) return DONE;
  return changed(command.context, withLoss(header, command.lost), []);
}

/**
 * Until the last step the context stays cold, so no reader sees its rows. Each step gives it an
 * image that the archive never had. That ends any thaw, and any other attempt at a salvage.
 */
function salvage(rows: Rows, stampMs: number, step: CommandOf<'salvage'>): Outcome {
  const { context, image, digest, pagesBack } = step;
  const before = rows.header(context);
  const config = rows.config(context);
  if (!isCold(before) || config === undefined) return DONE;
  const { cold } = before;
  if (cold.image !== image || cold.digest !== digest || cold.pagesBack !== pagesBack) return DONE;
  if (step.gone.length + step.rows.length > IMAGE_STEP_ROWS_MAX) return refuse('invalid_command');
  const writes: Write[] = [
    ...step.gone.map((row) => ({ ...row, context, value: null })),
    ...step.rows.map((row) => ({ ...row, context })),
  ];
  if (step.header === null) {
    const next = { phase: 'cold', image: image + 1, digest: step.attempt, pagesBack: 0 } as const;
    return changed(context, { ...before, cold: next }, writes);
  }
  const rebuilt = decodeHeader(step.header) ?? undefined;
  if (!isVisible(rebuilt) || rebuilt.cold !== undefined) return refuse('invalid_command');
  // A delete needs no image, so it may have come after the header was rebuilt.
  if (rebuilt.status !== before.status) return DONE;
  const header = { ...rebuilt, warmedAt: Math.max(stampMs, image) };
  writes.push({ table: 'packedCalls', context, key: '', value: null });
  writes.push(listing('unarchived', context, true));
  const events = header.status === 'active' ? [windowEvent(context, header, config, false)] : [];
  return { ...changed(context, header, writes), events };
}

/**
 * The header and rows with which a `clear` can do without a lost image: those of a hot context
 * whose messages are all trimmed and lost. Null for any other command or context.
 */
export function withoutImage(
  rows: Rows,
  { type, context }: Command,
  stampMs: number,
): (Change & { readonly header: ContextHeader }) | null {
  const before = rows.header(context);
  const config = rows.config(context);
  if (type !== 'clear' || config === undefined || !isCold(before)) return null;
  if (before.lost?.isImage !== true || before.cold.phase !== 'cold') return null;
  const { version, lastSeq, skipTo, archivedVersion, archivedRevision, callMarks } = before;
  const empty = withoutLog(before);
  const hot: ContextHeader = {
    ...empty,
    version,
    lastSeq,
    archivedSeq: lastSeq,
    trimmedSeq: lastSeq,
    archivedVersion,
    archivedRevision,
    window: { ...empty.window, firstSeq: lastSeq + 1 },
    warmedAt: Math.max(stampMs, before.cold.image),
    // So that the `clear` is never taken for a repeated one.
    clearedVersion: 0,
    ...(skipTo !== undefined && { skipTo }),
    ...(callMarks !== undefined && { callMarks }),
  };
  const writes: Write[] = [
    ...(hasLeft(before, 'revision') ? [revisionWrite(context, empty, config)] : []),
    ...unpackedCalls(rows, context, []),
    { table: 'packedCalls', context, key: '', value: null },
  ];
  return { header: withLoss(hot, { isImage: false, seqs: [1, lastSeq + 1] }), writes };
}

/** Tells the proposer not to ask the archive for messages that are lost. */
export function namingLoss(outcome: Outcome, header: ContextHeader): Outcome {
  const { reply } = outcome;
  if (reply.ok || reply.code !== 'rows_needed' || !hasLostAny(header, reply.ranges)) return outcome;
  return answer({ ...reply, isLost: true });
}

function changed(context: string, header: ContextHeader, writes: readonly Write[]): Outcome {
  return { ...DONE, header, writes: [...writes, headerWrite(context, header)] };
}
