/**
 * `summarise` stores the text of one piece of a summary (records/summary.ts). A summary that is
 * ready before the window is cut waits for that cut, so that the prompt changes once and not twice.
 * A late summary enters the window as a compaction, as soon as its last piece is stored. So does
 * one that replaces a summary whose text the program has changed.
 */
import { isCold } from '../records/archive/cold.ts';
import { needsCompaction } from '../records/budget.ts';
import type { CommandOf } from '../records/commands.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { encodeMessageRow, validMessages, type NewMessage } from '../records/message.ts';
import { refuse, windowEvent, type Reply } from '../records/outcome.ts';
import {
  isBefore,
  isOfRequest,
  NEXT_SUMMARY_ROW,
  RESTART,
  summaryKey,
  type LogPoint,
  type PieceRange,
} from '../records/summary.ts';
import type { Write } from '../records/tables.ts';
import { encodeCompaction, encodeCut, taskRules } from '../records/window-history.ts';
import { withSummary, type WindowState } from '../records/window-state.ts';
import { cutWindow, needsTexts, type CutInput, type CutWindow } from '../window/cut-window.ts';
import {
  coveredEnd,
  isCurrentRequest,
  isUnchanged,
  takesSummaries,
  type Summarised,
} from '../window/summary-ranges.ts';
import { isBehind } from '../window/when-to-summarise.ts';
import { RowSource } from '../window/window-items.ts';
import type { Applied, Transaction } from './transaction.ts';

export function summarise(tx: Transaction, command: CommandOf<'summarise'>): Reply {
  const target = tx.target();
  const { context, header, config } = target;
  const { from, to, isLast, message } = command;
  const isEmpty = !isBefore(from, to);
  if (!isValid(command)) return refuse('invalid_command');
  const covered = coveredEnd(target);
  const isAt = (end: LogPoint): boolean => !isBefore(covered, end) && !isBefore(end, covered);
  const hasRequest = tx.has('summariesOfRequests') && message !== null && isOfRequest(message);
  const isCurrent = isCurrentPiece(target, command, hasRequest);
  const isRestart = hasRequest && replacesAll(command, covered);
  const isStored = isCurrent && !isEmpty && isAt(to);
  if (!isCurrent || !(isAt(from) || isRestart) || (isEmpty && header.summary?.next == null)) {
    return { ok: true, type: 'summarise', isStored };
  }
  const summary = {
    isBehind: header.summary?.isBehind === true,
    next: { end: to, isReady: isLast },
  };
  if (message !== null) tx.write([nextWrite(context, message)]);
  tx.setHeader({ ...header, summary });
  const isAwaited = summary.isBehind || isRestart || config.policy.strategy === 'manual';
  if (isLast && isAwaited) compactBySummary(tx);
  return { ok: true, type: 'summarise', isStored: true };
}

function isValid({ from, to, message }: CommandOf<'summarise'>): boolean {
  return message === null ? !isBefore(from, to) : isBefore(from, to) && validMessages([message], 1);
}

function isCurrentPiece(target: Summarised, { version, to }: PieceRange, hasRequest: boolean) {
  const { header, config } = target;
  if (!takesSummaries(config) || version > header.version || to.seq > header.lastSeq + 1)
    return false;
  return (hasRequest ? isCurrentRequest : isUnchanged)(target, to, version);
}

function replacesAll({ from, to }: PieceRange, covered: LogPoint): boolean {
  return !isBefore(RESTART, from) && !isBefore(to, covered);
}

/**
 * Puts the finished summary into the window, as a compaction. `updatedAt` stays unchanged, so that
 * a summary neither reorders listings nor postpones the context's expiry.
 */
function compactBySummary(tx: Transaction): void {
  const { context, header, config, stampMs } = tx.target();
  const { window: before, lastSeq, leadingSeq, configRevision } = header;
  const version = header.version + 1;
  const input = { config, window: before, lastSeq, leadingSeq, version, late: [], cost: header };
  const rules = { hasFloor: true, ...taskRules(header) };
  const { window } = cutBySummary(tx, { ...input, ...rules });
  const range = { fromSeq: 1, toSeq: (window.summary?.end.seq ?? 1) - 1 };
  const after = { countAfter: window.count, tokensAfter: window.tokens };
  const cut = { version, stampMs, ...range, replacementCount: 1, ...after };
  const record = { ...cut, configRevision, lastSeq, leadingSeq, late: [], before, bySummary: true };
  const compaction = { ...cut, countBefore: before.count, tokensBefore: before.tokens };
  const cutCount = header.cutCount + 1;
  tx.write([
    { table: 'compaction', context, key: version, value: encodeCompaction(compaction) },
    { table: 'cut', context, key: cutCount, value: encodeCut({ ...record, kind: 'compact' }) },
  ]);
  const next = { ...withoutNext(header), version, window, cutCount };
  tx.setHeader(next);
  tx.emit({ type: 'compaction', context, version, ...range });
  tx.emit(windowEvent(context, next, config, true));
}

/**
 * Drops the messages that the newest summary covers from the window, and then cuts by the policy
 * only if a cut is still due.
 */
export function cutBySummary(tx: Transaction, input: Omit<CutInput, 'source'>): CutWindow {
  const window = showNext(tx, input);
  const { rows, context, config } = tx.target();
  const heads = needsTexts(config, window) ? undefined : rows.heads(context);
  const source = new RowSource(rows, context, { heads });
  const cut = cutWindow({ ...input, window, source, early: null, followsSummary: true });
  return cut.kind === 'recount' && cut.hasDropped === true ? { ...cut, kind: 'last_n' } : cut;
}

/** Stores the pending summary, if there is one, as a message, and returns the window with it. */
export function showNext(
  tx: Transaction,
  { window, version }: { readonly window: WindowState; readonly version: number },
): WindowState {
  const { rows, context, header, stampMs } = tx.existing();
  const end = header.summary?.next?.end;
  const message = end && NEXT_SUMMARY_ROW.decode(rows.get('summary', context, ''));
  if (!end || !message) return window;
  const sums = { links: [], windowTokens: 0, windowCount: 0 };
  const value = encodeMessageRow(message, { version, stampMs, ...sums });
  tx.write([
    { table: 'replacement', context, key: summaryKey({ version }), value },
    nextWrite(context, null),
  ]);
  const summary = { version, tokens: message.tokens, end };
  return { ...withSummary(window, summary), stableSinceVersion: version };
}

/** The write that stores the pending summary, or deletes it if `message` is null. */
export function nextWrite(context: string, message: NewMessage | null): Write {
  return { table: 'summary', context, key: '', value: message && NEXT_SUMMARY_ROW.encode(message) };
}

export function withoutNext(header: ContextHeader): ContextHeader {
  const { summary } = header;
  return summary === undefined ? header : { ...header, summary: { ...summary, next: null } };
}

/** Recomputes `header.summary.isBehind`, and announces the window again if that has changed. */
export function trackSummary(tx: Transaction, { before }: Applied): void {
  // The window of a cold context does not change, and its rows cannot be read.
  if (tx.header?.status !== 'active' || isCold(tx.header)) return;
  const { context, header, config } = tx.target();
  if (header.summary === undefined && config.policy.strategy !== 'summary') return;
  const { summary = { isBehind: false, next: null } } = header;
  tx.setHeader({ ...header, summary });
  const isNowBehind = isBehind(tx.target());
  if (isNowBehind === summary.isBehind) return;
  const next = { ...header, summary: { ...summary, isBehind: isNowBehind } };
  const former = before.header(context);
  const wasDue = former !== undefined && needsCompaction(config, former.window.tokens, former);
  tx.setHeader(next);
  tx.dropEvents('context', before);
  tx.emit(windowEvent(context, next, config, wasDue));
}
