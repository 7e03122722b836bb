/**
 * `summarise` stores the text of one piece of a summary (records/summary.ts). A summary that is
 * ready before the window is cut waits for that cut, so that the prompt changes once and not twice.
 * A late summary enters the window as a compaction, as soon as its last piece is stored.
 */
import { needsCompaction } from '../records/budget.ts';
import type { CommandOf } from '../records/commands.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { encodeMessageRow, validMessages, type NewMessage } from '../records/message.ts';
import { answer, refuse, windowEvent, type Outcome, type Target } from '../records/outcome.ts';
import { isBefore, NEXT_SUMMARY_ROW, summaryKey, type LogPoint } from '../records/summary.ts';
import type { Write } from '../records/tables.ts';
import { encodeCompaction, encodeCut, taskRules } from '../records/window-history.ts';
import { withSummary, type WindowState } from '../records/window-state.ts';
import { cutWindow, needsTexts, type CutInput, type CutWindow } from '../window/cut-window.ts';
import { coveredEnd, isUnchanged, takesSummaries } from '../window/summary-ranges.ts';
import { isBehind } from '../window/when-to-summarise.ts';
import { RowSource, withWrites } from '../window/window-items.ts';

export function summarise(target: Target, command: CommandOf<'summarise'>): Outcome {
  const { context, header, config } = target;
  const { version, from, to, isLast, message } = command;
  const isEmpty = !isBefore(from, to);
  const isValid = message === null ? isEmpty : !isEmpty && validMessages([message], 1);
  if (!isValid) return refuse('invalid_command');
  const covered = coveredEnd(target);
  const isAt = (end: LogPoint): boolean => !isBefore(covered, end) && !isBefore(end, covered);
  const isCurrent =
    takesSummaries(config) &&
    version <= header.version &&
    to.seq <= header.lastSeq + 1 &&
    isUnchanged(target, to, version);
  const isStored = isCurrent && !isEmpty && isAt(to);
  if (!isCurrent || !isAt(from) || (isEmpty && header.summary?.next == null)) {
    return answer({ ok: true, type: 'summarise', isStored });
  }
  const summary = {
    isBehind: header.summary?.isBehind === true,
    next: { end: to, isReady: isLast },
  };
  const writes = message === null ? [] : [nextWrite(context, message)];
  const reply = { ok: true, type: 'summarise', isStored: true } as const;
  const waiting = { ...answer(reply), writes, header: { ...header, summary } };
  const isDue = isLast && (summary.isBehind || config.policy.strategy === 'manual');
  return isDue ? compactBySummary(target, waiting) : waiting;
}

/**
 * Puts the finished summary into the window, as a compaction. `updatedAt` stays unchanged, so that
 * a summary neither reorders listings nor postpones the context's expiry.
 */
function compactBySummary(target: Target, waiting: Outcome & { header: ContextHeader }): Outcome {
  const { context, config, stampMs } = target;
  const { header } = waiting;
  const { window: before, lastSeq, leadingSeq, configRevision } = header;
  const version = header.version + 1;
  const writes = [...waiting.writes];
  const input = { config, window: before, lastSeq, leadingSeq, version, late: [], cost: header };
  const rules = { hasFloor: true, ...taskRules(header) };
  const { window } = cutBySummary({ ...target, header }, { ...input, ...rules }, writes);
  const range = { fromSeq: 1, toSeq: (window.summary?.end.seq ?? 1) - 1 };
  const after = { countAfter: window.count, tokensAfter: window.tokens };
  const cut = { version, stampMs, ...range, replacementCount: 1, ...after };
  const record = { ...cut, configRevision, lastSeq, leadingSeq, late: [], before, bySummary: true };
  const compaction = { ...cut, countBefore: before.count, tokensBefore: before.tokens };
  const cutCount = header.cutCount + 1;
  writes.push(
    { table: 'compaction', context, key: version, value: encodeCompaction(compaction) },
    { table: 'cut', context, key: cutCount, value: encodeCut({ ...record, kind: 'compact' }) },
  );
  const next = { ...withoutNext(header), version, window, cutCount };
  const events = [
    { type: 'compaction', context, version, ...range } as const,
    windowEvent(context, next, config, true),
  ];
  return { ...waiting, events, writes, header: next };
}

/**
 * Drops the messages that the newest summary covers from the window, and then cuts by the policy
 * only if a cut is still due. Appends its writes to `writes`.
 */
export function cutBySummary(
  target: Target,
  input: Omit<CutInput, 'source'>,
  writes: Write[],
): CutWindow {
  const { rows, context, config } = target;
  const window = showNext(target, input, writes);
  const heads = needsTexts(config, window) ? undefined : rows.heads?.(context);
  const source = new RowSource(withWrites(rows, writes), context, { heads });
  const cut = cutWindow({ ...input, window, source, early: null, followsSummary: true });
  return cut.kind === 'recount' && cut.hasDropped === true ? { ...cut, kind: 'last_n' } : cut;
}

/** Returns the window with the pending summary in it, if there is one. Appends to `writes`. */
export function showNext(
  { rows, context, header, stampMs }: Pick<Target, 'rows' | 'context' | 'header' | 'stampMs'>,
  { window, version }: { readonly window: WindowState; readonly version: number },
  writes: Write[],
): WindowState {
  const end = header.summary?.next?.end;
  const message =
    end && NEXT_SUMMARY_ROW.decode(withWrites(rows, writes).get('summary', context, ''));
  if (!end || !message) return window;
  const sums = { links: [], windowTokens: 0, windowCount: 0 };
  const value = encodeMessageRow(message, { version, stampMs, ...sums });
  writes.push(
    { table: 'replacement', context, key: summaryKey({ version }), value },
    nextWrite(context, null),
  );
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

/**
 * Recomputes `header.summary.isBehind` in the outcome of any command. `rows`: the state before the
 * command.
 */
export function withSummaryState(
  { rows, context }: Pick<Target, 'rows' | 'context'>,
  outcome: Outcome,
): Outcome {
  const { header } = outcome;
  const config = header?.status === 'active' ? (outcome.config ?? rows.config(context)) : undefined;
  if (header === null || config === undefined) return outcome;
  if (header.summary === undefined && config.policy.strategy !== 'summary') return outcome;
  const { summary = { isBehind: false, next: null } } = header;
  const tracked = { ...header, summary };
  const { get } = withWrites(rows, outcome.writes);
  const after = { get, header: () => tracked, config: () => config };
  const isNowBehind = isBehind({ rows: after, context, header: tracked, config });
  if (isNowBehind === summary.isBehind) return { ...outcome, header: tracked };
  const next = { ...header, summary: { ...summary, isBehind: isNowBehind } };
  const before = rows.header(context);
  const wasDue = before !== undefined && needsCompaction(config, before.window.tokens, before);
  const events = outcome.events.filter(({ type }) => type !== 'context');
  return {
    ...outcome,
    header: next,
    events: [...events, windowEvent(context, next, config, wasDue)],
  };
}
