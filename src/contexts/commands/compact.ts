/**
 * `compact`: replaces the window by messages of the client, and keeps the live messages from keepFromSeq on. The log is
 * untouched and earlier replacements stay stored, for the window's history.
 */
import { heldByOther, isLost, newClaim } from '../records/claims.ts';
import type { CommandOf } from '../records/commands.ts';
import { hasRule } from '../records/format-rules.ts';
import { cutWindow, needsTexts } from '../window/cut-window.ts';
import type { CutWindow } from '../window/cut-window.ts';
import { encodeMessageRow, replacementKey, rowLinks, validMessages } from '../records/message.ts';
import type { NewMessage } from '../records/message.ts';
import { refuse, windowEvent } from '../records/outcome.ts';
import type { Reply, Target } from '../records/outcome.ts';
import { forEachSeq, gaps, lastOf, within } from '../../base/seq-ranges.ts';
import type { Write } from '../records/tables.ts';
import { nextWrite, withoutNext } from './summarise.ts';
import { CallTracker } from '../records/tool-calls.ts';
import { encodeCompaction, encodeCut } from '../records/window-history.ts';
import { withStanding } from '../window/kept/standing-seqs.ts';
import { RowSource } from '../window/window-items.ts';
import { inWindow, liveRanges, SPAN_MAX, withSummary } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';
import type { ContextHeader } from '../records/context-record.ts';
import type { Transaction } from './transaction.ts';

/** Most log messages that can stay behind a replacement: apply reads each of them. */
export const KEPT_MAX = 4096;

export function compact(tx: Transaction, command: CommandOf<'compact'>): Reply {
  const { context, header, config, stampMs } = tx.target();
  const { keepFromSeq, ifVersion, replacement, claim } = command;
  const { version, lastSeq } = header;
  if (ifVersion >= 0 && ifVersion !== version) return { ok: false, code: 'conflict', expected: ifVersion, found: version };
  // 0 and lastSeq + 1 both keep nothing.
  const firstSeq = Math.max(1, lastOf(liveRanges(header.window, lastSeq), KEPT_MAX));
  if (keepFromSeq > lastSeq + 1 || (keepFromSeq !== 0 && keepFromSeq < firstSeq)) return { ok: false, code: 'invalid_keep_from_seq', firstSeq, lastSeq };
  if (!validMessages(replacement, 0)) return refuse('invalid_command');
  const held = heldByOther(header.claim, stampMs, claim);
  if (held !== null) return { ok: false, code: 'claim_held', expiresAt: held.expiresAt };
  if (isLost(header.claim, claim)) return { ok: false, code: 'claim_lost', version };
  tx.setHeader(withStanding(tx.target(), replacement));
  const next = replaceWindow(tx, replacement, keepFromSeq === 0 ? lastSeq + 1 : keepFromSeq);
  // A compaction that leaves too much triggers no other one.
  tx.emit(windowEvent(context, next, config, true));
  return { ok: true, type: 'compact', version: next.version };
}

/** Takes, renews or returns the right to compact (records/claims.ts). */
export function claim(tx: Transaction, command: CommandOf<'claim'>): Reply {
  const { header, stampMs } = tx.target();
  const next = newClaim(command, stampMs);
  if (next === undefined) return refuse('invalid_command');
  const held = heldByOther(header.claim, stampMs, command.token);
  if (held !== null) return { ok: false, code: 'claim_held', expiresAt: held.expiresAt };
  if (next !== null || header.claim !== null) tx.setHeader({ ...header, updatedAt: stampMs, claim: next });
  return { ok: true, type: 'claim', expiresAt: next?.expiresAt ?? 0 };
}

interface Withdrawal {
  /** Messages before the window's first that return to it. */
  readonly opening: readonly number[];
  /** Messages up to here do not return in a refill. */
  readonly toSeq: number;
}

/** A compaction that takes the replacement and the summary out of the window, and keeps all messages of the log. */
export function withdrawReplacement(tx: Transaction, withdrawal: Withdrawal): void {
  replaceWindow(tx, [], 1, withdrawal);
}

/** Returns the new header. The caller announces the window. */
function replaceWindow(tx: Transaction, replacement: readonly NewMessage[], keepFrom: number, withdrawal?: Withdrawal): ContextHeader {
  const target = tx.target();
  const { rows, context, header, config, stampMs } = target;
  const { window: before, configRevision, lastSeq } = header;
  const version = header.version + 1;
  tx.write(replacementWrites(target, replacement));
  const source = new RowSource(tx.rows, context, { heads: needsTexts(config, before) ? undefined : rows.heads?.(context) });
  const pinned = [...new Set([...(withdrawal?.opening ?? []), ...before.pinned])].sort((a, b) => a - b);
  const { window, late } = replacedWindow({ ...target, header: { ...header, window: { ...before, pinned } } }, source, keepFrom, replacement.length);

  const toSeq = withdrawal?.toSeq ?? Math.min(window.firstSeq, window.pinned[0] ?? window.firstSeq) - 1;
  const cut = { version, stampMs, fromSeq: Math.min(1, toSeq), toSeq, replacementCount: replacement.length, countAfter: window.count, tokensAfter: window.tokens };
  const cutCount = header.cutCount + 1;
  tx.write([
    { table: 'compaction', context, key: version, value: encodeCompaction({ ...cut, countBefore: before.count, tokensBefore: before.tokens }) },
    { table: 'cut', context, key: cutCount, value: encodeCut({ ...cut, kind: 'compact', configRevision, lastSeq, leadingSeq: header.leadingSeq, late, before }) },
  ]);
  if (header.summary?.next) tx.write([nextWrite(context, null)]);
  const next = { ...withoutNext(header), version, updatedAt: stampMs, window, cutCount, claim: null };
  tx.setHeader(next);
  tx.emit({ type: 'compaction', context, version, fromSeq: cut.fromSeq, toSeq });
  return next;
}

/** Rows of the replacement. Its calls and results pair among themselves; later messages may answer a call it leaves open. */
function replacementWrites({ rows, context, header, stampMs, format }: Target, replacement: readonly NewMessage[]): Write[] {
  const version = header.version + 1;
  const own = new CallTracker(null, { context, format });
  const writes: Write[] = replacement.map((message, position) => {
    const key = replacementKey(version, position);
    const value = encodeMessageRow(message, { version, stampMs, links: own.add(message, -key), windowTokens: 0, windowCount: 0 });
    return { table: 'replacement', context, key, value };
  });
  const calls = new CallTracker(rows, { context, format });
  calls.addAll(own);
  calls.flush(writes);
  return writes;
}

/** The replacement, then what stays of the live messages; sums are computed from the rows. */
function replacedWindow({ header, config, format }: Target, source: RowSource, keepFrom: number, replacementCount: number): CutWindow {
  const { window: old, lastSeq, leadingSeq } = header;
  const version = header.version + 1;
  // The cut keeps at most two spans of a manual window.
  const firstChecked = hasRule(format, 'boundedWithdrawals') ? lastOf(liveRanges(old, lastSeq), 2 * SPAN_MAX) : 0;
  const { from, torn } = wholeUnitsFrom(source, old, { lastSeq, keepFrom, firstChecked });
  const window: WindowState = {
    ...withSummary(old, undefined),
    replacementVersion: replacementCount === 0 ? 0 : version,
    replacementCount,
    replacementFirst: 0,
    replacementExcluded: [],
    firstSeq: Math.max(from, old.firstSeq),
    pinned: old.pinned.filter((seq) => seq >= from),
    excluded: within(old.excluded, Math.max(from, old.firstSeq), lastSeq + 1),
    stripped: old.stripped.filter((run) => run.before > from),
    tokens: 0,
    count: 0,
    stableSinceVersion: version,
  };
  // The client has chosen what stays: only torn units go, and what WindowState cannot hold.
  const policy = { ...config.policy, strategy: 'manual', pin: true } as const;
  return cutWindow({ source, config: { ...config, policy }, window, lastSeq, leadingSeq, version, late: torn, cost: header, hasFloor: header.rules !== undefined });
}

/**
 * The greatest seq, at most keepFrom, that splits no unit, and at least keepFrom - KEPT_MAX. `torn`: kept results whose calls
 * leave, with the old replacement or because they lie too far back.
 */
function wholeUnitsFrom(source: RowSource, window: WindowState, { lastSeq, keepFrom, firstChecked }: Record<'lastSeq' | 'keepFrom' | 'firstChecked', number>): { from: number; torn: readonly number[] } {
  let from = keepFrom;
  const torn: number[] = [];
  const check = (seq: number): void => {
    const row = source.message(seq);
    for (const { target } of row === null ? [] : rowLinks(row)) {
      if (target >= from || !inWindow(window, target)) continue;
      if (target > 0 && target >= keepFrom - KEPT_MAX) from = target;
      else torn.push(seq);
    }
  };
  // Upwards, since MessageHeads caches in that order.
  let end = lastSeq + 1;
  while (Math.max(from, window.firstSeq, firstChecked) < end) {
    const start = Math.max(from, window.firstSeq, firstChecked);
    forEachSeq(gaps(window.excluded, start, end), check);
    end = start;
  }
  for (const seq of window.pinned.toReversed()) if (seq >= from) check(seq);
  return { from, torn };
}
