/**
 * Commands that move a context's rows to an image in the archive and back (the phases are in
 * records/archive/cold.ts), and the check that other commands must pass on a cold context. Cooling
 * and thawing change no version, time or anything else that readers see.
 */
import { indexedMarkWrites, unmarkWrites } from '../records/answer-marks.ts';
import { releaseWrite } from '../records/archive/archive-journal.ts';
import {
  hasLeft,
  idleSince,
  IMAGE_STEP_ROWS_MAX,
  isCold,
  mayCool,
  newestImage,
  newestImageWrite,
  type ColdHeader,
} from '../records/archive/cold.ts';
import type { Command, CommandOf } from '../records/commands.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import { answer, refuse, type Outcome } from '../records/outcome.ts';
import { packedCallsWrites } from '../records/calls/packed-calls.ts';
import { headerWrite, type Rows, type Write } from '../records/tables.ts';
import { withWrites } from '../window/window-items.ts';

export type CoolingCommand = Extract<
  Command,
  { type: 'cool_begin' | 'cool' | 'cool_sweep' | 'thaw' }
>;

/** Commands that can run on a cold context, because they read none of the rows in its image. */
const WITHOUT_IMAGE: ReadonlySet<Command['type']> = new Set([
  'purge',
  'purge_idle',
  'purge_owned',
  'expire',
  'ack_archived',
  'ledger_add',
  'copy',
  'cancel_copy',
  'restore',
]);

const OUTDATED = answer({ ok: true, type: 'cooling', image: 0, pagesBack: 0 });

export function isCoolingCommand(command: Command): command is CoolingCommand {
  const { type } = command;
  return type === 'cool_begin' || type === 'cool' || type === 'cool_sweep' || type === 'thaw';
}

/** The refusal of a command that needs the rows of a cold context; else null. */
export function refusalOfCold(
  header: ContextHeader | undefined,
  { type }: Command,
  format: number,
): Outcome | null {
  if (!isCold(header) || WITHOUT_IMAGE.has(type)) return null;
  if (header.lost?.isImage === true) return refuse('context_lost');
  if (hasRule(format, 'coldDelete') && needsOnlyHeader(header, type)) return null;
  const { image, digest, pagesBack } = header.cold;
  return answer({ ok: false, code: 'image_needed', image, digest, pagesBack });
}

/**
 * Whether the command can run on a cold context's header alone. These commands are accepted even
 * when the disk is full, so they must not cause an unnecessary thaw.
 */
function needsOnlyHeader(header: ColdHeader, type: Command['type']): boolean {
  // A cold context has no draft.
  if (type === 'draft_stop' || type === 'draft_end') return true;
  if (type === 'undelete') return header.status === 'active';
  if (type !== 'tombstone') return false;
  // The first change after a restore writes a cut (skip-versions.ts).
  return header.status !== 'active' || (header.skipTo ?? 0) <= header.version;
}

/**
 * Aborts cooling if the command wrote a row of the context while its image was being copied to the
 * archive. The image would no longer match the rows (C1 in records/archive/cold.ts).
 */
export function endingCopy(
  outcome: Outcome,
  context: string,
  { before, stampMs }: { before: ContextHeader | undefined; stampMs: number },
): Outcome {
  const header = outcome.header ?? before;
  if (header?.cold?.phase !== 'copying') return outcome;
  if (!outcome.writes.some((write) => write.context === context)) return outcome;
  const { writes, header: hot } = changed(context, warmed(header, stampMs), outcome.writes);
  return { ...outcome, writes, header: hot };
}

export function applyCooling(rows: Rows, stampMs: number, command: CoolingCommand): Outcome {
  const header = rows.header(command.context);
  if (header === undefined) return OUTDATED;
  if (command.type === 'cool_begin') return begin(rows, header, command, stampMs);
  const { cold } = header;
  if (cold?.image !== command.image || command.rows.length > IMAGE_STEP_ROWS_MAX) return OUTDATED;
  switch (command.type) {
    case 'cool':
      return cold.phase === 'copying' ? cool(rows, { ...header, cold }, command) : OUTDATED;
    case 'cool_sweep':
      return cold.phase === 'leaving' ? sweep({ ...header, cold }, command, []) : OUTDATED;
    case 'thaw':
      if (header.lost?.isImage === true) return OUTDATED;
      return isCold(header) ? thaw(rows, header, command, stampMs) : OUTDATED;
  }
}

/**
 * Starts cooling. Each attempt gets a new image number, so that an image written by an earlier
 * leader is never mistaken for the image of this attempt.
 */
function begin(
  rows: Rows,
  header: ContextHeader,
  { context, idleBefore }: CommandOf<'cool_begin'>,
  stampMs: number,
): Outcome {
  if (idleSince(header) > idleBefore || !mayCool(rows, context, header)) return OUTDATED;
  const earlier = Math.max(idleSince(header), header.cold?.image ?? 0, newestImage(rows));
  const image = Math.max(stampMs, earlier + 1);
  return changed(
    context,
    { ...header, cold: { phase: 'copying', image, digest: '', pagesBack: 0 } },
    [],
  );
}

function cool(rows: Rows, before: ColdHeader, command: CommandOf<'cool'>): Outcome {
  const { context, image, digest, position } = command;
  const header: ColdHeader = { ...before, cold: { ...before.cold, phase: 'leaving', digest } };
  return sweep(header, command, [
    ...(hasLeft(header, 'cost') ? packedCallsWrites(rows, context) : []),
    ...unmarkWrites(rows, context),
    newestImageWrite(Math.max(image, newestImage(rows))),
    ...(position === undefined ? [] : [releaseWrite(rows, position)]),
  ]);
}

function sweep(
  header: ColdHeader,
  { context, rows, isLast }: CommandOf<'cool' | 'cool_sweep'>,
  writes: readonly Write[],
): Outcome {
  const gone = rows.filter(({ table }) => hasLeft(header, table));
  const cold = { ...header.cold, phase: isLast ? 'cold' : 'leaving' } as const;
  return changed(context, { ...header, cold }, [
    ...writes,
    ...gone.map((row) => ({ ...row, context, value: null })),
  ]);
}

/**
 * Writes one page of the image back to the nodes. Several nodes may thaw the same context at once,
 * so any page but the next is ignored. The reply's `pagesBack` tells the sender which page is next.
 */
function thaw(
  rows: Rows,
  header: ColdHeader,
  command: CommandOf<'thaw'>,
  stampMs: number,
): Outcome {
  const { context, page, isLast } = command;
  if (page !== header.cold.pagesBack) return answer(changed(context, header, []).reply);
  const writes = command.rows.map((row): Write => ({ ...row, context }));
  if (!isLast) {
    const cold = { ...header.cold, phase: 'returning', pagesBack: page + 1 } as const;
    return changed(context, { ...header, cold }, writes);
  }
  return changed(context, warmed(header, stampMs), [
    ...writes,
    ...indexedMarkWrites(withWrites(rows, writes), context),
    { table: 'packedCalls', context, key: '', value: null },
  ]);
}

function warmed({ cold, ...header }: ContextHeader, stampMs: number): ContextHeader {
  return { ...header, warmedAt: Math.max(stampMs, cold?.image ?? 0) };
}

function changed(context: string, header: ContextHeader, writes: readonly Write[]): Outcome {
  const { image = 0, pagesBack = 0 } = header.cold ?? {};
  return {
    ...answer({ ok: true, type: 'cooling', image, pagesBack }),
    writes: [...writes, headerWrite(context, header)],
    header,
  };
}
