/**
 * Marks of the archive, and trimming. The table `unarchived` lists contexts that the archive lacks something of, so the backlog
 * is part of the state and no crash loses it; it exists without an archive too. Archived messages are trimmed from hot storage,
 * oldest first, except the window and the newest `tailKeep`: the present window never needs the archive. Messages that leave the
 * window later, and those that restore_messages brought back, are trimmed later. commands/archive/archiving.ts applies the marks.
 */
import type { ArchiveAck } from '../commands.ts';
import { incarnationOf, isVisible } from '../context-record.ts';
import type { ContextHeader } from '../context-record.ts';
import { indexedSeq } from '../message-ids.ts';
import { lacksCalls, LATER_CALLS_MAX } from '../calls/model-calls.ts';
import { countOf, firstOf, forEachSeq, gaps, holds, join, minus, within } from '../../../base/seq-ranges.ts';
import type { SeqRanges } from '../../../base/seq-ranges.ts';
import { listing } from '../tables.ts';
import type { Rows, Write } from '../tables.ts';
import { logRanges } from '../window-state.ts';

/** Contexts in one command. */
export const ACKS_MAX = 1000;
/** A `tailKeep` that leaves nothing to trim. */
export const KEEP_ALL = Number.MAX_SAFE_INTEGER;
/** Restored messages stay this long for the change that needs them; it is repeated if they were trimmed before. */
export const RESTORED_MS = 60_000;
/** Messages that one command trims, of all its contexts together; the rest stays listed and goes with a later ack. */
export const TRIM_ROWS_MAX = 512;

/** Whether the archive lacks anything of the context. */
export function isPending(header: ContextHeader): boolean {
  if (header.status === 'copying') return false;
  if (header.callMarks !== undefined && lacksCalls(header)) return true;
  return header.archivedSeq < header.lastSeq || header.archivedVersion < header.version || header.archivedRevision < header.configRevision;
}

/** Whether only the archive has the message. */
export function isTrimmed({ trimmedSeq, untrimmed }: Pick<ContextHeader, 'trimmedSeq' | 'untrimmed'>, seq: number): boolean {
  return seq <= trimmedSeq && !holds(untrimmed, seq);
}

/** The messages that only the archive has. */
export function trimmedRanges({ trimmedSeq, untrimmed }: Pick<ContextHeader, 'trimmedSeq' | 'untrimmed'>): SeqRanges {
  return gaps(untrimmed, 1, trimmedSeq + 1);
}

/** The header of a context whose rows are all in hot storage, and of which the archive has nothing. List it in `unarchived`. */
export function unarchivedHeader({ cold: _, ...header }: ContextHeader): ContextHeader {
  const { callMarks } = header;
  const marks = { archivedSeq: 0, archivedVersion: 0, archivedRevision: -1, trimmedSeq: 0, untrimmed: [], restoredAt: 0 };
  // Lost messages stay trimmed. No flush can pass them, so `leftOver` spares those in between.
  const trimmedSeq = (header.lost?.seqs.at(-1) ?? 1) - 1;
  const aroundLost = header.lost && { archivedSeq: trimmedSeq, trimmedSeq, untrimmed: gaps(header.lost.seqs, 1, trimmedSeq + 1) };
  return { ...header, ...marks, ...aroundLost, ...(callMarks && { callMarks: { ...callMarks, archivedKey: 0 } }) };
}

/** The newest message that may be trimmed; at most trimmedSeq when there is nothing to trim. */
function trimmableTo(header: ContextHeader, tailKeep: number): number {
  // Hot storage may have contents that the archive lacks.
  if (header.archivedVersion < header.editedVersion) return header.trimmedSeq;
  return Math.min(header.archivedSeq, header.lastSeq - tailKeep, header.window.firstSeq - 1, header.hasIds ? indexedSeq(header.lastSeq) : header.lastSeq);
}

/** Messages up to trimmedSeq that hot storage has and the window no longer holds. */
function leftOver({ archivedSeq, archivedVersion, editedVersion, trimmedSeq, untrimmed, window, hasIds, lastSeq, lost }: ContextHeader): SeqRanges {
  if (archivedVersion < editedVersion || untrimmed.length === 0 || lost !== undefined) return [];
  const left = minus(untrimmed, logRanges(window, trimmedSeq));
  return within(left, 1, Math.min(archivedSeq, hasIds ? indexedSeq(lastSeq) : lastSeq) + 1);
}

/** The headers that a command about several contexts changes, and its other writes. */
export class WatermarkChanges {
  readonly headers = new Map<string, ContextHeader>();
  readonly writes: Write[] = [];
  readonly #rows: Rows;
  /** Messages that the command may still trim. */
  #left = TRIM_ROWS_MAX;

  constructor(rows: Rows) {
    this.#rows = rows;
  }

  /** Undefined unless readers find this life of the context. */
  headerOf({ context, incarnation = 0 }: Pick<ArchiveAck, 'context' | 'incarnation'>): ContextHeader | undefined {
    const header = this.headers.get(context) ?? this.#rows.header(context);
    return isVisible(header) && incarnationOf(header) === incarnation ? header : undefined;
  }

  /** Deletes the messages that `marked` allows to trim, and returns `header` without them. */
  trim(context: string, header: ContextHeader, { marked, tailKeep, stampMs }: { marked: ContextHeader; tailKeep: number; stampMs: number }): ContextHeader {
    const { header: { trimmedSeq, untrimmed }, trimmed } = trim(marked, { tailKeep, left: this.#left, stampMs });
    this.#left -= countOf(trimmed);
    forEachSeq(trimmed, (key) => void this.writes.push({ table: 'message', context, key, value: null }));
    return trimmedSeq === header.trimmedSeq && trimmed.length === 0 ? header : { ...header, trimmedSeq, untrimmed };
  }

  /** Lists the context in `unarchived` while it has something to flush or to trim. */
  set(context: string, header: ContextHeader, tailKeep: number): void {
    const listed = isPending(header) || hasTrimmable(header, tailKeep);
    if (listed !== (this.#rows.get('unarchived', context, '') !== undefined)) this.writes.push(listing('unarchived', context, listed));
    if (header !== (this.headers.get(context) ?? this.#rows.header(context))) this.headers.set(context, header);
  }
}

/** Whether the nodes have archived messages that they need not keep. */
export function hasTrimmable(header: ContextHeader, tailKeep: number): boolean {
  if (header.cold !== undefined) return false;
  return trimmableTo(header, tailKeep) > header.trimmedSeq || leftOver(header).length > 0;
}

/** The same header where no mark moves. */
export function acknowledged(header: ContextHeader, ack: ArchiveAck, stampMs: number): ContextHeader {
  return withCallMark(withMarks(header, ack), ack, stampMs);
}

/** The header as if the archive had only what `ack` names. */
export function markedUpto(header: ContextHeader, { upto, version }: ArchiveAck): ContextHeader {
  return { ...header, archivedSeq: Math.min(header.archivedSeq, upto), archivedVersion: version };
}

interface TrimInput {
  readonly tailKeep: number;
  /** Messages that may still be trimmed. */
  readonly left: number;
  readonly stampMs: number;
}

/** The same header where there is nothing to trim. */
function trim(header: ContextHeader, { tailKeep, left, stampMs }: TrimInput): { header: ContextHeader; trimmed: SeqRanges } {
  const { trimmedSeq: from, window } = header;
  const over = stampMs < header.restoredAt + RESTORED_MS ? [] : leftOver(header);
  const again = firstOf(over, left);
  const trimmedSeq = Math.max(from, Math.min(trimmableTo(header, tailKeep), from + left - countOf(again)));
  if (again.length === 0 && trimmedSeq === from) return { header, trimmed: [] };
  const kept = within(logRanges(window, trimmedSeq), from + 1, trimmedSeq + 1);
  const untrimmed = join(minus(header.untrimmed, again), kept);
  return { header: { ...header, trimmedSeq, untrimmed }, trimmed: join(again, gaps(kept, from + 1, trimmedSeq + 1)) };
}

/** About how many messages an `archive_trim` with `acks` trims. */
export function trimmedBy(headerOf: (context: string) => ContextHeader | undefined, acks: readonly ArchiveAck[], tailKeep: number): number {
  let rows = 0;
  for (const ack of acks) {
    const header = headerOf(ack.context);
    if (!isVisible(header)) continue;
    rows += Math.max(0, trimmableTo(markedUpto(header, ack), tailKeep) - header.trimmedSeq);
  }
  return Math.min(rows, TRIM_ROWS_MAX);
}

/** The same header where no mark moves. */
function withMarks(header: ContextHeader, ack: ArchiveAck): ContextHeader {
  const archivedSeq = Math.max(header.archivedSeq, Math.min(ack.upto, header.lastSeq));
  const archivedVersion = Math.max(header.archivedVersion, Math.min(ack.version, header.version));
  const archivedRevision = Math.max(header.archivedRevision, Math.min(ack.configRevision, header.configRevision));
  const isSame = archivedSeq === header.archivedSeq && archivedVersion === header.archivedVersion && archivedRevision === header.archivedRevision;
  return isSame ? header : { ...header, archivedSeq, archivedVersion, archivedRevision };
}

/** The same header where the mark does not move. */
function withCallMark(header: ContextHeader, { calls }: ArchiveAck, stampMs: number): ContextHeader {
  const { costKeys, callMarks = { reportedAt: Math.max(stampMs, header.updatedAt), archivedKey: 0 } } = header;
  if (calls === undefined || costKeys === undefined) return header;
  // A report since the read may have moved or replaced the newest of those calls.
  const end = calls.end - (callMarks.corrected ?? 0);
  const archivedKey = Math.min(calls.upto, costKeys.end, end === costKeys.end ? end : end - LATER_CALLS_MAX);
  return archivedKey <= callMarks.archivedKey ? header : { ...header, callMarks: { ...callMarks, archivedKey } };
}
