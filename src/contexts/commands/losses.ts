/**
 * Commands for a context whose data the archive has lost. `mark_lost` records the loss in the
 * header, and `salvage` stores the rebuilt rows (salvage/rebuild.ts) in steps.
 */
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

/**
 * Ignores an outdated command: one for another incarnation of the id, or for another image (cold
 * copy) than the header names.
 */
export function applyLoss(rows: Rows, stampMs: number, command: LossCommand): Outcome {
  const header = rows.header(command.context);
  if (!isVisible(header) || incarnationOf(header) !== (command.incarnation ?? 0)) return DONE;
  if (command.type === 'salvage') return salvage(rows, stampMs, command);
  if (command.lost.isImage && header.cold?.image !== command.image) return DONE;
  return changed(command.context, withLoss(header, command.lost), []);
}

/**
 * Applies one step of a salvage. The context stays cold until the last step, so readers never see
 * partial rows. Each earlier step puts a new image number and digest in the header, which the
 * archive never had. Commands of a concurrent thaw or salvage then no longer match, and are
 * ignored.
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
  // A cold context can be tombstoned without its image. If that happened after the proposer rebuilt
  // the header, the rebuilt header is outdated.
  if (rebuilt.status !== before.status) return DONE;
  const header = { ...rebuilt, warmedAt: Math.max(stampMs, image) };
  writes.push({ table: 'packedCalls', context, key: '', value: null });
  writes.push(listing('unarchived', context, true));
  const events = header.status === 'active' ? [windowEvent(context, header, config, false)] : [];
  return { ...changed(context, header, writes), events };
}

/**
 * Lets a `clear` run on a cold context whose image is lost. Returns the header and writes that turn
 * it into a hot context with all messages trimmed and lost, which `clear` can then erase. Null for
 * any other command or context.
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
    // `clear` does nothing if `clearedVersion` is the current version. This one must run.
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

/**
 * Sets `isLost` on a `rows_needed` refusal that asks for lost messages, so that the proposer does
 * not try to fetch them from the archive.
 */
export function namingLoss(outcome: Outcome, header: ContextHeader): Outcome {
  const { reply } = outcome;
  if (reply.ok || reply.code !== 'rows_needed' || !hasLostAny(header, reply.ranges)) return outcome;
  return answer({ ...reply, isLost: true });
}

function changed(context: string, header: ContextHeader, writes: readonly Write[]): Outcome {
  return { ...DONE, header, writes: [...writes, headerWrite(context, header)] };
}
