/**
 * Changes to earlier messages: replace one, remove one, or rewind: take back all after one. The log keeps what was there
 * (past-messages.ts), and a cut of the window's history records each change.
 */
import { equalBytes } from '../../base/codec.ts';
import { CALLS_MAX } from '../../messages/message-limits.ts';
import { withoutBranches } from '../records/branches.ts';
import { erasuresOf } from '../records/erasures.ts';
import { personOf, UNOWNED } from '../records/people/ownership.ts';
import { REFILL_DUE, withRules } from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { FOLLOWED_CUTS_MAX, windowFromRows } from '../window/far-rewind.ts';
import { isOfModel, stepStarts } from '../window/floor.ts';
import { isOutdated } from '../window/outdated-replacements.ts';
import { isQuestion } from '../records/turns/message-kinds.ts';
import { EDITS_MAX, encodeMessageRow, formerKey, messageOf, replacementKey, RoleKind, rowLinks } from '../records/message.ts';
import type { Link, MessageRow, NewMessage, Place } from '../records/message.ts';
import { idsOf } from '../records/message-ids.ts';
import type { ContextEvent, Target } from '../records/outcome.ts';
import { newestFirst, PartialWindow } from '../window/partial-window.ts';
import { currentMessage, messageAt, patchingRow, Removals, sharingRow } from '../records/past-messages.ts';
import { countOf, seqsOf, within, withRange, type SeqRanges } from '../../base/seq-ranges.ts';
import { leftPrompt, type ChangedWindow, type Recount } from '../window/recount.ts';
import { withFreed } from '../window/refill.ts';
import { sumsOf } from '../window/skip-parts.ts';
import { withStanding } from '../window/kept/standing-seqs.ts';
import { nextWrite, withoutNext } from './summarise.ts';
import { isBefore, logPointAt, type LogPoint } from '../records/summary.ts';
import { changeOf, summaryBefore } from '../window/summary-ranges.ts';
import type { Rows, Write } from '../records/tables.ts';
import { callsIn, CallTracker, isOrphan } from '../records/tool-calls.ts';
import { Cuts, encodeCut, versionOfSeq, windowAt } from '../records/window-history.ts';
import type { EditKind } from '../records/window-history.ts';
import { readWindow, RowSource, sourceForSums } from '../window/window-items.ts';
import type { WindowItem } from '../window/window-items.ts';
import { EMPTY_WINDOW, inWindow, liveRanges, SPAN_MAX, withoutReduced, withoutSeqs, withReduced, withSummary } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';
import { statusCut } from './tombstone.ts';
import type { Transaction } from './transaction.ts';

/** Messages after the last one that a rewind keeps: calls that these answered become unanswered again. */
const REOPENED_MAX = 256;
/** Of those messages. They also end after as many results as one append may have. */
const REOPENED_BYTES_MAX = 64 * 1024 * 1024;
/** Messages that the edits of one command read to learn whether the window still has its floor. */
const FLOOR_READS_MAX = 8192;
const NO_REPLACEMENT = { replacementVersion: 0, replacementCount: 0, replacementFirst: 0, replacementExcluded: [] };

/** What an edit has changed. `metadata`: nothing that a model reads. Null: there is no such message. */
export type Changed = 'content' | 'metadata' | null;

/** The version that gave a current message this content; 0 if it has another one. */
export function versionWith({ rows, context }: Target, seq: number, message: NewMessage): number {
  const row = currentMessage(rows, context, seq)?.row;
  if (row === undefined) return 0;
  const before = messageOf(row);
  const isSame =
    hasSameContent(before, message) &&
    equalBytes(before.metadataText, message.metadataText) &&
    (message.contributions === undefined || message.contributions.editor === (before.contributions?.editor ?? '')) &&
    (message.idText.length === 0 || equalBytes(before.idText, message.idText));
  return isSame ? (row.edit?.version ?? row.version) : 0;
}

function hasSameContent(before: NewMessage, message: NewMessage): boolean {
  return (before.tokens === message.tokens || !message.tokensGiven) && equalBytes(before.partsText, message.partsText) && equalBytes(before.roleText, message.roleText);
}

/** Replaces the content of a current message at its place. Without a new id it keeps its own. Contributions are derived unless `given` has them. */
export function replaceMessage(tx: Transaction, seq: number, given: NewMessage): Changed {
  const listed = withStanding(tx.target(), [given], seq);
  if (listed !== tx.header) tx.setHeader(listed);
  const target = tx.target();
  const { rows, context, header, stampMs } = target;
  const found = currentMessage(rows, context, seq);
  const count = (found?.row.edit?.count ?? 0) + 1;
  if (found === null || count > EDITS_MAX) return null;
  const { row, value } = found;
  const before = messageOf(row);
  const isMetadata = hasRule(target.format, 'metadataEdits') && hasSameContent(before, given);
  const idText = given.idText.length === 0 ? before.idText : given.idText;
  const editor = hasRule(target.format, 'editsKeepAuthors') ? undefined : given.author;
  const { ownership = UNOWNED } = target.config;
  // A model call also carries text that is not its caller's, such as the backend's system prompt.
  const sender = tx.command.type === 'call_begin' && !given.author ? '' : tx.contributor;
  const contributions = given.contributions ?? tx.contributions.after(row, { message: given, sender, keepsContent: isMetadata, ownership });
  const message = { ...(isMetadata ? before : { ...given, author: editor ?? personOf(row, ownership) }), idText, metadataText: given.metadataText, carried: row.carried, contributions };
  const version = header.version + 1;
  const calls = new CallTracker(rows, target, new Removals(rows, context));
  // A result must not be in the window without its call.
  const isIn = inWindow(header.window, seq);
  const links = isMetadata ? rowLinks(row) : calls.replace(row, message.parts, seq, (call) => inWindow(header.window, call) === isIn);
  const edit = { version, stampMs: isMetadata ? (row.edit?.stampMs ?? 0) : stampMs, count };
  const stored = { version: row.version, stampMs: row.stampMs, writtenMs: row.writtenMs, links, windowTokens: row.windowTokens, windowCount: row.windowCount, edit };
  const shared = hasRule(target.format, 'sharedFormerParts') ? sharingRow(rows, context, seq, row) : null;
  // `requestKeys` keeps the context from being restored into nodes that cannot read a patch.
  const mayPatch = tx.command.type === 'call_begin' && header.requestKeys !== undefined;
  const writes: Write[] = [
    { table: 'former', context, key: formerKey(seq, count - 1), value: shared ?? (mayPatch ? patchingRow(rows, context, seq, row) : null) ?? value },
    { table: 'message', context, key: seq, value: encodeMessageRow(message, stored) },
  ];
  calls.flush(writes);
  const hasNewId = !equalBytes(before.idText, idText);
  if (hasNewId) writes.push(...idsOf(rows, context).changed(rows, context, seq, message.idText));
  const event = { type: 'message_replaced', context, seq, version, tokens: message.tokens } as const;
  if (isMetadata) {
    changeOutsideWindow(tx, seq, { writes, hasNewId });
    tx.emit(event);
    return 'metadata';
  }
  const endsOpening = seq <= header.leadingSeq && message.roleKind !== RoleKind.system;
  change(tx, { ...target, header: withFreed(header, row.tokens - message.tokens, target.format) }, {
    kind: 'replaced',
    was: row,
    sameParts: endsOpening ? 0 : sameParts(before, message),
    hasIds: message.idText.length > 0,
    range: [seq, seq],
    writes,
    leadingSeq: endsOpening ? seq - 1 : header.leadingSeq,
    event,
  });
  return 'content';
}

/** Writes an edit that changes nothing that a model reads. Streams and the archive find it by its cut. Window, summary and claim stay. */
function changeOutsideWindow(tx: Transaction, seq: number, { writes, hasNewId = false }: { readonly writes: readonly Write[]; readonly hasNewId?: boolean }): void {
  const { context, header, stampMs } = tx.target();
  const version = header.version + 1;
  const cutCount = header.cutCount + 1;
  const cut = { ...statusCut(header, version, stampMs), kind: 'replaced', fromSeq: seq, toSeq: seq, sameParts: -1, isMetadata: true } as const;
  tx.write([...writes, { table: 'cut', context, key: cutCount, value: encodeCut(cut) }]);
  tx.setHeader({ ...header, version, editedVersion: version, updatedAt: stampMs, cutCount, hasIds: header.hasIds || hasNewId });
}

/** Gives a removed message another content, for a person's erasure. It takes a version, so that the archive follows. Streams show nothing. */
export function replaceRemoved(tx: Transaction, seq: number, { row, message, links }: { readonly row: MessageRow; readonly message: NewMessage; readonly links: readonly Link[] }): void {
  const { context, header } = tx.target();
  const { count = 0, stampMs = 0 } = row.edit ?? {};
  const edit = { version: header.version + 1, stampMs, count: count + 1 };
  const before = messageOf(row);
  const next = { ...message, idText: before.idText, author: row.author, carried: row.carried };
  const writes: Write[] = [
    { table: 'former', context, key: formerKey(seq, count), value: encodeMessageRow(before, { ...row, links: rowLinks(row) }) },
    { table: 'message', context, key: seq, value: encodeMessageRow(next, { ...row, links, edit }) },
  ];
  changeOutsideWindow(tx, seq, { writes });
}

/** CutRecord.sameParts. */
function sameParts(before: NewMessage, after: NewMessage): number {
  if (!equalBytes(before.roleText, after.roleText)) return 0;
  const textAt = ({ parts, partsText }: NewMessage, i: number): Uint8Array => partsText.subarray(parts[i]?.start ?? 0, parts[i]?.end ?? 0);
  const longer = before.parts.length > after.parts.length ? before : after;
  return longer.parts.findIndex((_, i) => !equalBytes(textAt(before, i), textAt(after, i)));
}

/** Removes one current message. */
export function removeMessage(tx: Transaction, seq: number): Changed {
  const target = tx.target();
  const { rows, context, header } = target;
  const found = currentMessage(rows, context, seq);
  const removals = new Removals(rows, context);
  // Of a trimmed message only the archive has the row. It is not in the window, and neither are its results.
  if (found === null && (seq < 1 || seq > header.trimmedSeq || removals.versionOf(seq) > 0)) return null;
  const version = header.version + 1;
  const { writes } = removals.remove(seq, seq + 1, version);
  const calls = new CallTracker(rows, target, removals);
  if (found !== null) calls.remove(found.row);
  calls.flush(writes);
  change(tx, target, { kind: 'removed', was: found?.row, range: [seq, seq], writes, removed: 1, removals, event: { type: 'message_removed', context, seq, version } });
  return 'content';
}

/** Takes back every message after `toSeq`: the window is again as it was before the first of them came. */
export function rewind(tx: Transaction, toSeq: number): void {
  const target = tx.target();
  const { rows, context, header } = target;
  const version = header.version + 1;
  const end = header.lastSeq + 1;
  const removals = new Removals(rows, context);
  const taken = removals.current(toSeq + 1, end);
  const since = taken[0] === undefined ? 0 : versionOfSeq(rows, context, taken[0]);
  const calls = new CallTracker(rows, target, removals);
  const { writes, count } = removals.remove(toSeq + 1, end, version);
  const isCleared = removals.lastCurrent(toSeq + 1, 1).length === 0;
  if (!isCleared) reopenCalls(target, calls, within(taken, toSeq + 1, toSeq + 1 + REOPENED_MAX));
  calls.flush(writes);
  const kept = withoutBranches(header, [isCleared ? 1 : (taken[0] ?? end), end]);
  change(tx, { ...target, header: kept }, { kind: 'rewound', range: [toSeq + 1, header.lastSeq], writes, removed: count, removals, since, event: { type: 'rewound', context, version, toSeq } });
}

/** The calls that these messages answered wait for a result again. The first messages answer the calls that stay. */
function reopenCalls({ rows, context, header, format }: Target, calls: CallTracker, seqs: SeqRanges): void {
  let results = 0;
  let bytes = 0;
  for (const seq of seqsOf(seqs)) {
    if (hasRule(format, 'boundedRewinds') && (results >= CALLS_MAX || bytes >= REOPENED_BYTES_MAX)) return;
    const row = messageAt(rows, context, seq, header.version);
    if (row === null) continue;
    calls.remove(row);
    results += row.linkCount;
    bytes += row.bytes.length;
  }
}

/** The window that a rewind to `toSeq` would leave. */
export function windowUpTo(target: Target, toSeq: number): WindowState {
  const { rows, context, header } = target;
  const [first] = new Removals(rows, context).firstCurrent(toSeq + 1, header.lastSeq + 1, 1);
  return first === undefined ? header.window : withValidSummary(target, rewoundWindow(target, rows, { toSeq, since: versionOfSeq(rows, context, first) }).window, logPointAt(toSeq + 1));
}

interface EditInput {
  readonly kind: EditKind;
  /** The messages that changed, both included. */
  readonly range: readonly [from: number, to: number];
  readonly writes: readonly Write[];
  readonly event: ContextEvent;
  readonly leadingSeq?: number;
  /** The message before it was replaced or removed. */
  readonly was?: MessageRow | undefined;
  readonly sameParts?: number;
  /** The new content has an id. */
  readonly hasIds?: boolean;
  /** Messages that are no longer current. */
  readonly removed?: number;
  readonly removals?: Removals;
  /** For a rewind: the version that added the first message that it takes back; 0 if it takes none. */
  readonly since?: number;
}

/** Writes an edit, and records it in the window and its history. `target`: the context before the edit. */
function change(tx: Transaction, target: Target, { kind, range: [fromSeq, toSeq], writes, event, leadingSeq, removed = 0, removals, since = 0, hasIds = false, was, sameParts: same = 0 }: EditInput): void {
  const { context, header, stampMs } = target;
  const { version, lastSeq, window: before } = { ...header, version: header.version + 1 };
  const removedCount = header.removedCount + removed;
  tx.write(writes);
  // Readers skip the table of removals while the header counts none.
  tx.setHeader({ ...header, removedCount });
  const after = tx.rows;
  const opening = leadingSeq ?? header.leadingSeq;
  const { window: edited, orphans } = kind === 'rewound' && (since > 0 || fromSeq === 1) ? rewoundWindow(target, after, { toSeq: fromSeq - 1, since }) : editedWindow(target, after, { seq: fromSeq, isRemoved: kind === 'removed', leadingSeq: opening, same, recount: tx.recount });
  const cutCount = header.cutCount + 1;
  const marks = header.summary === undefined ? {} : { sameParts: kind !== 'rewound' && fromSeq <= opening ? -1 : same };
  const point = changeOf({ kind, fromSeq, ...marks });
  const window = withValidSummary(target, edited, point);
  const next = header.summary?.next;
  const losesNext = next != null && point !== null && isBefore(point, next.end);
  const kept = losesNext ? withoutNext(header) : header;
  const record = {
    ...marks,
    kind, version, stampMs, configRevision: header.configRevision, lastSeq, leadingSeq: header.leadingSeq, fromSeq, toSeq,
    replacementCount: 0, late: orphans, countAfter: window.count, tokensAfter: window.tokens, before,
  };
  // With nothing but system messages left, the next one belongs to the opening too.
  const isOpen = removals !== undefined && (removals.lastCurrent(lastSeq + 1, 1)[0] ?? 0) <= opening;
  const { cutTokens = 0, refilledVersion = 0, since: rulesSince = 0 } = header.rules ?? {};
  // A rewind may take back a refill, or return to a window without a floor.
  const isTakenBack = since > 0 && since <= Math.max(refilledVersion, rulesSince);
  const needsRefill = cutTokens > 0 && (isTakenBack || (was !== undefined && leavesFloorCut(tx, target, after, { seq: fromSeq, was, isRemoved: kind === 'removed', window })));
  tx.write([{ table: 'cut', context, key: cutCount, value: encodeCut(record) }, ...(losesNext ? [nextWrite(context, null)] : [])]);
  tx.setHeader({
    ...(needsRefill ? withRules(kept, REFILL_DUE) : kept),
    version,
    leadingSeq: isOpen ? lastSeq : opening,
    removedCount,
    hasIds: header.hasIds || hasIds,
    editedVersion: version,
    updatedAt: stampMs,
    window,
    cutCount,
    // Its holder may be summarising the old content.
    claim: null,
  });
  tx.emit(event);
}

/** Withdraws a summary that covers the change. An earlier one that does not takes its place. */
function withValidSummary(target: Target, window: WindowState, change: LogPoint | null): WindowState {
  if (target.header.window.summary === undefined || change === null) return window;
  const summary = summaryBefore(target, change);
  return summary?.version === window.summary?.version ? window : { ...withSummary(window, summary), stableSinceVersion: target.header.version + 1 };
}

/** Whether the newest question or step is now one that a cut has dropped. `window`: after the edit. */
function leavesFloorCut({ recount }: Transaction, { context, header, format }: Target, after: Pick<Rows, 'get'>, { seq, was, isRemoved, window }: { seq: number; was: MessageRow; isRemoved: boolean; window: WindowState }): boolean {
  const source = new RowSource(after, context);
  const now = isRemoved ? null : source.message(seq);
  // Most edits keep the kind of their message, and must not pay for reading the turn.
  if (now !== null && isQuestion(now) === isQuestion(was) && isOfModel(now) === isOfModel(was)) return false;
  const isInWindow = inWindow(header.window, seq);
  const isOfFloor = (row: MessageRow): boolean => isQuestion(row) || isOfModel(row);
  if (isInWindow ? !isOfFloor(was) : now === null || !isQuestion(now)) return false;
  // A refill finds out for itself, once for all edits.
  if (hasRule(format, 'oneCutPerCommand') && recount.floorReads > FLOOR_READS_MAX) return true;
  const isSought = isInWindow && isOfModel(was) ? isOfFloor : isQuestion;
  const newest = newestFirst(source, window, header.lastSeq).find(({ row }) => {
    recount.floorReads++;
    return isSought(row);
  });
  const question = newest !== undefined && isQuestion(newest.row) ? newest.place : 0;
  if (!isInWindow) return seq > question;
  return isQuestion(was) ? question === 0 : question > 0 && !inWindow(header.window, question + 1);
}

interface MessageEdit {
  readonly seq: number;
  readonly isRemoved: boolean;
  /** Of the context after the edit. */
  readonly leadingSeq: number;
  /** Number of first parts that are unchanged; -1: all. */
  readonly same: number;
  readonly recount: Recount;
}

/** The present window after an edit or removal of one message. */
function editedWindow({ rows, context, header, format }: Target, after: Pick<Rows, 'get'>, { seq, isRemoved, leadingSeq, same, recount }: MessageEdit): ChangedWindow {
  const { window, version } = header;
  if (!inWindow(window, seq)) return { window, orphans: [] };
  const sourceAfter = new RowSource(after, context);
  const row = isRemoved ? null : sourceAfter.message(seq);
  const reduced = (window.reduced ?? []).flatMap((one) => {
    if (one.seq !== seq) return [one];
    // Unchanged steps that have left stay out. Otherwise each new step of an answer would cause a cut.
    const start = row === null || !hasRule(format, 'editsOfShortenedMessages') ? undefined : stepStarts(row)[one.stepsLeft - 1];
    return start !== undefined && (same === -1 || start < same) ? [{ ...one, resultTokensMax: 0 }] : [];
  });
  const select = (orphans: readonly number[]): WindowState => ({ ...withReduced(withoutSeqs(window, isRemoved ? [seq, ...orphans] : orphans), reduced), stableSinceVersion: version + 1 });
  const edit = { seq, before: header, sourceBefore: new RowSource(rows, context), sourceAfter, row, leadingSeq, select };
  if (hasRule(format, 'localRecounts') || recount.agreesWithWholeUnit(edit)) return recount.after(edit);
  const orphans = orphansOf(rows, after, { context, window, lastSeq: header.lastSeq, seq, isRemoved });
  const places = [seq, ...orphans, ...leftPrompt(edit)];
  return { window: recounted({ context, window, next: select(orphans), places, header, leadingSeq, rows, after }), orphans };
}

/** The window as it was before version `since` added the first message that a rewind takes back, with the edits made since then. */
function rewoundWindow(target: Target, after: Rows, { toSeq, since }: { readonly toSeq: number; readonly since: number }): ChangedWindow {
  const { rows, context, header, format } = target;
  // Clients clear a session this way, so no summary may stay.
  if (toSeq === 0) return { window: { ...EMPTY_WINDOW, firstSeq: header.lastSeq + 1, stableSinceVersion: header.version + 1 }, orphans: [] };
  const view = windowAt(rows, context, since - 1);
  const remaining = (): ChangedWindow => ({ window: remainingWindow(after, context, header, { toSeq, since }), orphans: [] });
  if (view === null || 'code' in view) return remaining();
  const { lastSeq } = view;
  // The caller chooses the summary: an edit since may have withdrawn that one.
  const then = withSummary(view.window, undefined);
  // An erasure may have deleted the summary meanwhile. Then only reading the rest tells its sums.
  const made = then.replacementVersion;
  const isErasing = hasRule(format, 'erasedCompactions') && header.erasing && erasuresOf(rows, context).some(({ sinceVersion, version }) => made >= sinceVersion && made < version);
  const isStale = hasRule(format, 'outdatedReplacements') && isOutdated(target, { made, since });
  const hasSummary = made === 0 || (!isErasing && !isStale && after.get('replacement', context, replacementKey(made, 0)) !== undefined);
  if (!hasSummary && countOf(liveRanges(then, lastSeq)) > 2 * SPAN_MAX) return remaining();
  const end = header.lastSeq + 1;
  const cuts = new Cuts(rows, context);
  let next: WindowState = { ...then, ...(hasSummary ? {} : NO_REPLACEMENT), stableSinceVersion: header.version + 1 };
  const firstCut = cuts.first((cut) => cut.version >= since);
  // Late results of the append that the rewind takes back in part are still in that window.
  const late = cuts.at(firstCut)?.late ?? [];
  const upToSeq = (window: WindowState): WindowState => (window.firstSeq > toSeq ? { ...window, firstSeq: end, excluded: [] } : { ...window, excluded: withRange(window.excluded, toSeq + 1, end) });
  if (hasRule(format, 'boundedRewinds') && cuts.count - firstCut >= FOLLOWED_CUTS_MAX) {
    return { window: windowFromRows({ ...target, rows: after }, { window: upToSeq(next), since, late }), orphans: [] };
  }
  const edited = new Set(late);
  for (let number = firstCut; number <= cuts.count; number++) {
    const cut = cuts.at(number);
    if ((cut?.kind !== 'replaced' && cut?.kind !== 'removed') || cut.isMetadata) continue;
    for (const seq of [cut.fromSeq, ...cut.late]) edited.add(seq);
    next = withoutSeqs(next, cut.kind === 'removed' ? [cut.fromSeq, ...cut.late] : cut.late);
  }
  next = withoutReduced(upToSeq(next), (seq) => edited.has(seq));
  const source = sourceForSums(after, context, { window: next });
  const isBounded = hasRule(format, 'boundedRewinds');
  const suspects = isBounded ? new Set(edited.values().filter((seq) => answersOutside(source, next, seq))) : edited;
  // With `keptSince`, a result stays without its call.
  const torn = suspects.size === 0 || header.keptSince !== undefined ? [] : tornPlaces(source, next, header.lastSeq, suspects);
  next = withoutSeqs(next, torn);
  // Within an append, sums do not tell yet what skip_parts takes out. Such a window is short.
  // Nor does an erased message tell what it counted while it was shortened.
  const isShortened = hasRule(format, 'editsOfShortenedMessages') && edited.size > 0 && (then.reduced ?? then.shrink) !== undefined;
  const isShort = (next.stripped.length > 0 || isShortened) && countOf(liveRanges(next, header.lastSeq)) <= 2 * SPAN_MAX;
  if (isShort || !hasSummary) return { window: { ...next, ...sumsOf(readWindow(source, next, header.lastSeq), next, header.leadingSeq) }, orphans: [] };
  if (edited.size === 0) return { window: next, orphans: [] };
  const places = [...edited, ...torn];
  const isAlone = isBounded && then.stripped.length === 0 && !isShortened;
  return { window: recounted({ context, window: then, next, places, header, leadingSeq: header.leadingSeq, rows, after, then: { version: since - 1, lastSeq }, isAlone }), orphans: [] };
}

/** Whether the window holds the message, but not one of the calls that it answers. */
function answersOutside(source: RowSource, window: WindowState, seq: number): boolean {
  const row = inWindow(window, seq) ? source.message(seq) : null;
  return row !== null && rowLinks(row).some(({ target }) => !inWindow(window, target));
}

/**
 * The present window without the messages after `toSeq` and without a replacement that stands for some of them: for a rewind so far
 * back that only the archive has the newest message that stays.
 */
function remainingWindow(after: Pick<Rows, 'get'>, context: string, header: ContextHeader, { toSeq, since }: { readonly toSeq: number; readonly since: number }): WindowState {
  const { window, lastSeq, version } = header;
  const kept = window.replacementVersion < since ? window : { ...window, ...NO_REPLACEMENT };
  const next = { ...kept, firstSeq: lastSeq + 1, excluded: [], pinned: window.pinned.filter((seq) => seq <= toSeq), stableSinceVersion: version + 1 };
  return { ...next, ...sumsOf(readWindow(sourceForSums(after, context, { window: next }), next, lastSeq), next, header.leadingSeq) };
}

/** Messages joined to a result, among the edited ones, whose call is not in the window. */
function tornPlaces(source: RowSource, window: WindowState, lastSeq: number, edited: ReadonlySet<number>): number[] {
  const partial = new PartialWindow(source, window, lastSeq);
  for (const seq of edited) partial.add(seq);
  partial.completeUnits();
  const items = partial.items();
  const torn = new Set(items.filter(({ place, links }) => edited.has(place) && links.some(({ target }) => !inWindow(window, target))).map(({ unit }) => unit));
  return items.filter(({ unit }) => torn.has(unit)).map(({ place }) => place);
}

interface OrphanInput {
  readonly context: string;
  readonly window: WindowState;
  readonly lastSeq: number;
  readonly seq: number;
  readonly isRemoved: boolean;
}

/** Window messages that contain only results of calls removed from message `seq`. */
function orphansOf(rows: Rows, after: Pick<Rows, 'get'>, { context, window, lastSeq, seq, isRemoved }: OrphanInput): number[] {
  const row = new RowSource(after, context).message(seq);
  const calls = isRemoved || row === null ? new Set<string>() : callsIn(row);
  const partial = new PartialWindow(new RowSource(rows, context), window, lastSeq);
  partial.add(seq);
  partial.completeUnits();
  const isOrphaned = (item: WindowItem): boolean => item.links.every(({ target }) => target === seq) && isOrphan(item.row, () => calls);
  return partial.items().flatMap((item) => (item.place !== seq && isOrphaned(item) ? [item.place] : []));
}

interface RecountInput {
  readonly context: string;
  /** The window before the change, with its sums, and the selection after it. */
  readonly window: WindowState;
  readonly next: WindowState;
  readonly places: readonly Place[];
  readonly header: ContextHeader;
  /** Of the context after the change. */
  readonly leadingSeq: number;
  readonly rows: Rows;
  readonly after: Pick<Rows, 'get'>;
  /** The version of `window`, and the last seq at it; absent: the present ones. */
  readonly then?: { readonly version: number; readonly lastSeq: number };
  /** The window shortens nothing, so no message changes what another costs. */
  readonly isAlone?: boolean;
}

/** `next` with sums that follow from those of `window`: only units with one of the `places` can cost something else. */
function recounted({ context, window, next, places, header, leadingSeq, rows, after, then: past = header, isAlone = false }: RecountInput): WindowState {
  const read = (source: RowSource, state: WindowState, lastSeq: number, members: readonly Place[], leading = leadingSeq): { places: Place[]; tokens: number; count: number } => {
    const partial = new PartialWindow(source, state, lastSeq);
    for (const place of members) partial.add(place);
    if (!isAlone) partial.completeUnits();
    const items = partial.items();
    return { places: items.map(({ place }) => place), ...sumsOf(items, state, leading) };
  };
  const sourceThen = sourceForSums(rows, context, { window, version: past.version });
  const sourceNow = sourceForSums(after, context, { window: next });
  // The units of either state may be joined differently in the other: the same messages are counted in both.
  const joined = isAlone ? [] : read(sourceNow, next, header.lastSeq, [...places, ...read(sourceThen, window, past.lastSeq, places).places]).places;
  const then = read(sourceThen, window, past.lastSeq, [...places, ...joined], header.leadingSeq);
  const now = read(sourceNow, next, header.lastSeq, then.places);
  return { ...next, tokens: window.tokens - then.tokens + now.tokens, count: window.count - then.count + now.count };
}
