/**
 * Forks: `copy` commands write the messages of another context into a new one, which readers find only after the last of them.
 * The copy gets a history of its own: all messages that had left the window, one compaction that stands for their leaving, then
 * the others. So every version of it has a window, and a rewind of the copy works as anywhere else.
 */
import type { CommandOf, ForkPlan } from '../records/commands.ts';
import { decodeConfig, newHeader, validConfig } from '../records/context-record.ts';
import type { ContextHeader } from '../records/context-record.ts';
import { idsOf } from '../records/message-ids.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { decodeMessageRow, encodeMessageRow, messageOf, replacementKey } from '../records/message.ts';
import type { MessageRow } from '../records/message.ts';
import { indexWrites } from '../records/metadata-index.ts';
import { refuse, windowEvent } from '../records/outcome.ts';
import type { Reply, Target } from '../records/outcome.ts';
import { configWrites } from './put.ts';
import { nextWrite, showNext, withoutNext } from './summarise.ts';
import { countOf } from '../../base/seq-ranges.ts';
import { sumsOf } from '../window/skip-parts.ts';
import { listing } from '../records/tables.ts';
import type { Write } from '../records/tables.ts';
import { CallTracker } from '../records/tool-calls.ts';
import { encodeCompaction, encodeCut } from '../records/window-history.ts';
import type { CutRecord } from '../records/window-history.ts';
import { withStanding } from '../window/kept/standing-seqs.ts';
import { readWindow, RowSource, sourceForSums } from '../window/window-items.ts';
import { EMPTY_WINDOW, inWindow, liveRanges, replacementPlaces, SPAN_MAX, withWholeParts } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';
import type { Transaction } from './transaction.ts';

/** Whether anything has left the window, so that the copy begins with a compaction. */
export function isCompacted({ firstSeq, replacementVersion }: WindowState): boolean {
  return firstSeq > 1 || replacementVersion > 0;
}

/** Copies messages, or answers how far the copy is. */
export function copy(tx: Transaction, command: CommandOf<'copy'>): Reply {
  const { rows, header: before, writeMs: stampMs } = tx;
  const { context, plan, fromSeq, isLast } = command;
  if (before !== undefined && (before.forkedFrom === null || before.restoring !== undefined)) return refuse('context_exists');
  const header = before ?? (plan === null ? null : plannedHeader(plan, stampMs));
  // The unfinished fork has expired, and its next messages come too late.
  if (header === null) return refuse('context_not_found');
  if (header.status !== 'copying' || fromSeq !== header.lastSeq + 1) return copied(header);
  const messages = command.rows.map(decodeMessageRow).filter((row) => row !== null);
  if (messages.length < command.rows.length || messages.length > MESSAGES_MAX) return refuse('invalid_command');
  if (before === undefined && plan !== null) {
    const writes = planWrites(tx, plan, header);
    if (writes === null) return refuse('invalid_command');
    tx.write([...writes, ...indexWrites(rows, context, null, plan.config)]);
  }
  const copying = new Copying(tx, { rows, context, header, stampMs, format: tx.format });
  for (const message of messages) copying.add(message);
  const next = copying.done(isLast);
  tx.setHeader(next);
  if (!isLast) return copied(next);
  const config = decodeConfig(tx.rows.get('config', context, ''));
  if (config === null) return refuse('invalid_command');
  tx.setConfig(config);
  if (config.ttlSeconds === 0) tx.write([listing('expiring', context, false)]);
  // If the source needed compaction, so does the copy.
  tx.emit(windowEvent(context, next, config, false));
  return copied(next);
}

function copied({ forkedFrom, lastSeq, status }: ContextHeader): Reply {
  return forkedFrom === null ? refuse('context_exists') : { ok: true, type: 'copy', forkedFrom, lastSeq, complete: status !== 'copying' };
}

function plannedHeader({ forkedFrom, window, leadingSeq, calibration, fixedTokens, mayHaveAttachments, rules, importedSeq, summary, copiedSeq }: ForkPlan, stampMs: number): ContextHeader {
  const imported = importedSeq === undefined ? {} : { imported: { seq: importedSeq, stampMs } };
  const waiting = summary !== undefined && { summary: { isBehind: false, next: summary && { end: summary.end, isReady: true } } };
  return { ...newHeader(stampMs), ...imported, ...waiting, ...(copiedSeq !== undefined && { copiedSeq }), status: 'copying', forkedFrom, window: { ...window, tokens: 0, count: 0 }, leadingSeq, calibration, fixedTokens, mayHaveAttachments, ...(rules === undefined ? {} : { rules }) };
}

/** Rows of the settings and of the replacement; null if the plan is invalid. */
function planWrites({ context, format }: Pick<CopyTarget, 'context' | 'format'>, { config, window, replacement, summary }: ForkPlan, header: ContextHeader): Write[] | null {
  if (!validConfig(config) || replacement.length !== window.replacementCount || replacement.length > MESSAGES_MAX) return null;
  const writes = [...configWrites(context, header, config, 0).filter(({ table }) => table !== 'expiring'), listing('expiring', context, true)];
  if (summary) writes.push(nextWrite(context, summary.message));
  const calls = new CallTracker(null, { context, format });
  for (const [position, bytes] of replacement.entries()) {
    const row = decodeMessageRow(bytes);
    if (row === null) return null;
    const key = replacementKey(window.replacementVersion, position);
    const links = calls.add(messageOf(row), -key);
    writes.push({ table: 'replacement', context, key, value: encodeMessageRow(messageOf(row), { version: window.replacementVersion, stampMs: row.stampMs, links, windowTokens: 0, windowCount: 0 }) });
  }
  return writes;
}

/** The fork before the command. */
type CopyTarget = Omit<Target, 'config'>;

/** A fork while one command adds messages. */
class Copying {
  readonly #tx: Transaction;
  readonly #target: CopyTarget;
  readonly #calls: CallTracker;
  #header: ContextHeader;
  readonly #idTexts: Uint8Array[] = [];

  constructor(tx: Transaction, target: CopyTarget) {
    this.#tx = tx;
    this.#target = target;
    this.#header = target.header;
    this.#calls = new CallTracker(target.rows, target);
  }

  add(row: MessageRow): void {
    if (this.#isCutDue) this.#compact();
    this.#header = withStanding({ ...this.#target, rows: this.#tx.rows, header: this.#header }, [messageOf(row)], this.#header.lastSeq + 1);
    const { context } = this.#target;
    const { window } = this.#header;
    const lastSeq = this.#header.lastSeq + 1;
    const version = this.#header.version + 1;
    const isIn = (isCompacted(window) && this.#header.cutCount === 0) || inWindow(window, lastSeq);
    const tokens = window.tokens + (isIn ? row.tokens : 0);
    const count = window.count + (isIn ? 1 : 0);
    const message = messageOf(row);
    // Edits of the source can have added calls before results that answer none.
    const stays = inWindow(window, lastSeq);
    const links = this.#calls.add(message, lastSeq, (call) => inWindow(window, call) === stays);
    const stored = { version, stampMs: row.stampMs, writtenMs: row.writtenMs, links, windowTokens: tokens, windowCount: count };
    // The copy has no former contents: its edits count from 0.
    const edit = row.edit === undefined ? {} : { edit: { version, stampMs: row.edit.stampMs, count: 0 } };
    this.#tx.write([{ table: 'message', context, key: lastSeq, value: encodeMessageRow(message, { ...stored, ...edit }) }]);
    this.#idTexts.push(message.idText);
    this.#header = { ...this.#header, lastSeq, version, window: { ...window, tokens, count } };
  }

  /** The header after the command. */
  done(isLast: boolean): ContextHeader {
    if (isLast && this.#isCutDue) this.#compact();
    const writes: Write[] = [];
    this.#calls.flush(writes);
    this.#tx.write(writes);
    this.#index();
    if (isLast) this.#strip();
    if (isLast && this.#header.summary?.next) this.#showSummary();
    return { ...this.#header, updatedAt: this.#target.stampMs, status: isLast ? 'active' : 'copying' };
  }

  #index(): void {
    const { rows, context, header } = this.#target;
    const hasIds = header.hasIds || this.#idTexts.some(({ length }) => length > 0);
    if (hasIds) this.#tx.write(idsOf(rows, context).added(rows, context, this.#idTexts));
    this.#header = { ...this.#header, hasIds };
  }

  get #isCutDue(): boolean {
    const { window, cutCount, lastSeq } = this.#header;
    return cutCount === 0 && isCompacted(window) && lastSeq === window.firstSeq - 1;
  }

  get #source(): RowSource {
    return new RowSource(this.#tx.rows, this.#target.context);
  }

  /** Ends the part of the log that is not in the window. Later messages may answer calls of the replacement. */
  #compact(): void {
    const { context, stampMs } = this.#target;
    const { window, lastSeq } = this.#header;
    const version = this.#header.version + 1;
    const source = this.#source;
    const calls = new CallTracker(null, this.#target);
    for (let position = 0; position < window.replacementCount; position++) {
      const place = -replacementKey(window.replacementVersion, position);
      const row = source.message(place);
      if (row !== null) calls.add(messageOf(row), place);
    }
    this.#calls.addAll(calls);
    const kept = [...replacementPlaces(window), ...window.pinned].map((place) => source.message(place)?.tokens ?? 0);
    const tokens = kept.reduce((sum, each) => sum + each, 0);
    const before = { ...EMPTY_WINDOW, tokens: window.tokens, count: window.count };
    const cut = { version, stampMs, fromSeq: Math.min(1, lastSeq), toSeq: lastSeq, replacementCount: window.replacementCount, countAfter: kept.length, tokensAfter: tokens };
    this.#tx.write([{ table: 'compaction', context, key: version, value: encodeCompaction({ ...cut, countBefore: before.count, tokensBefore: before.tokens }) }]);
    this.#header = { ...this.#header, version, window: { ...window, tokens, count: kept.length } };
    this.#addCut({ ...cut, kind: 'compact', before });
  }

  /** Computes the sums of a window that skip_parts has shortened: they depend on all its messages. */
  #strip(): void {
    const { window, lastSeq, leadingSeq, version } = this.#header;
    if (window.stripped.length === 0 && window.shrink === undefined && window.reduced === undefined) return;
    const before = withWholeParts(window);
    this.#header = { ...this.#header, window: before };
    // Only a manual window is longer. It keeps the parts that a former policy had removed.
    if (countOf(liveRanges(window, lastSeq)) > 2 * SPAN_MAX) return;
    const source = sourceForSums(this.#tx.rows, this.#target.context, { window });
    const { tokens, count } = sumsOf(readWindow(source, window, lastSeq), window, leadingSeq);
    this.#header = { ...this.#header, window: { ...window, tokens, count, stableSinceVersion: version } };
    this.#addCut({ kind: window.stripped.length === 0 ? 'recount' : 'skip_parts', version, stampMs: this.#target.stampMs, fromSeq: 0, toSeq: 0, replacementCount: 0, countAfter: count, tokensAfter: tokens, before });
  }

  /** The summary enters at the last version, so that an erasure of any message finds it. */
  #showSummary(): void {
    const header = this.#header;
    const { window: before, version } = header;
    this.#tx.setHeader(header);
    const window = showNext(this.#tx, header);
    this.#header = { ...withoutNext(header), window };
    this.#addCut({ kind: 'recount', version, stampMs: this.#target.stampMs, fromSeq: 0, toSeq: 0, replacementCount: 0, countAfter: window.count, tokensAfter: window.tokens, before });
  }

  #addCut(cut: Omit<CutRecord, 'configRevision' | 'lastSeq' | 'leadingSeq' | 'late'>): void {
    const { lastSeq, leadingSeq, configRevision } = this.#header;
    const cutCount = this.#header.cutCount + 1;
    const value = encodeCut({ ...cut, configRevision, lastSeq, leadingSeq: Math.min(leadingSeq, lastSeq), late: [] });
    this.#tx.write([{ table: 'cut', context: this.#target.context, key: cutCount, value }]);
    this.#header = { ...this.#header, cutCount };
  }
}
