/** The source's side of a fork: makes the `copy` commands from the rows of the source, each from the same version of it. */
import { COMMAND_FORMAT } from '../records/commands.ts';
import { firstWhere } from '../../base/binary-search.ts';
import type { CommandOf, ForkPlan } from '../records/commands.ts';
import type { ContextConfig, ContextHeader, Rules } from '../records/context-record.ts';
import { windowUpTo } from './edit-messages.ts';
import { isCompacted } from './fork.ts';
import { Originals } from './people/moved-answers.ts';
import { MESSAGES_MAX } from '../../messages/message-limits.ts';
import { messageOf, replacementKey } from '../records/message.ts';
import type { MessageRow } from '../records/message.ts';
import type { Reply } from '../records/outcome.ts';
import { withMetadata } from '../records/people/contributions.ts';
import { afterMetadata, ownershipOf } from '../records/people/ownership.ts';
import { messageAt, Removals } from '../records/past-messages.ts';
import { lastClearedSeq, lastCompaction, showsCompaction } from '../window/refill.ts';
import { countOf, gaps, holds, within, withRange, firstOf, minus } from '../../base/seq-ranges.ts';
import type { SeqRanges } from '../../base/seq-ranges.ts';
import type { Rows } from '../records/tables.ts';
import type { WindowRead } from '../window/fit-window.ts';
import { RowSource } from '../window/window-items.ts';
import { Cuts, hadVersion, versionOfSeq, windowNow } from '../records/window-history.ts';
import { EMPTY_WINDOW, summaryPlace, withReduced, withShrink, withSpared, withSummary, withWholeParts } from '../records/window-state.ts';
import type { WindowState } from '../records/window-state.ts';

/** Rows in one command: it ends before the message that would exceed it, but holds at least one. */
const COPY_BYTES_MAX = 384 * 1024;

export interface ForkQuery {
  /** Id of the new context. */
  readonly to: string;
  /** The last message to copy; null: all. */
  readonly atSeq: number | null;
  /** The source's version that the copy was begun at; null: it begins now. */
  readonly version: number | null;
  /** The next message, by its seq in the copy. */
  readonly fromSeq: number;
  /** JSON text that replaces the source's metadata; null keeps them. */
  readonly metadata: Uint8Array | null;
  /** The writer of the values that `metadata` adds. Needs CHOICE_FORMAT. */
  readonly contributor?: string;
  /** The copy gets an ownership even if the source has none. Needs POSITION_FORMAT. */
  readonly hasOwnership?: boolean;
  /** The cluster has the rule `carriedAskers`. */
  readonly carriesAskers?: boolean;
  /** Only nodes of 0.6.0 read it. Without it, their plan lacks `copiedSeq`. */
  readonly isCounted?: boolean;
}

export interface ForkSource {
  readonly rows: Rows;
  readonly id: string;
  readonly header: ContextHeader;
  readonly config: ContextConfig;
}

/** A message of the source on its way into the copy. */
export interface CopiedMessage {
  readonly seq: number;
  readonly row: MessageRow;
  /** The message before it was removed. */
  readonly followsGap: boolean;
  /** Windows of the copy, as reads of the source: the one that the copy ends with, and the one just before the message. */
  readonly windows: () => readonly { readonly read: WindowRead; readonly version: number }[];
}

/** The next `copy` command; a refusal if the source does not reach to `atSeq`. `mark` gives the row to store (part-tags.ts). */
export function copyCommand(source: ForkSource, query: ForkQuery, mark = ({ row }: CopiedMessage): Uint8Array => row.bytes): CommandOf<'copy'> | Extract<Reply, { readonly ok: false }> {
  const { rows, id, header } = source;
  const { to, fromSeq } = query;
  const seq = query.atSeq ?? header.lastSeq;
  const version = query.version ?? header.version;
  // A copy must not keep what was erased meanwhile, nor mix two lives of its source.
  if (header.erasedVersion > version || !hadVersion(rows, id, version)) return { ok: false, code: 'conflict', expected: version, found: header.version };
  if (seq > header.lastSeq) return { ok: false, code: 'message_not_found', lastSeq: header.lastSeq };
  // Removed messages are left out: a message's seq in the copy is its rank among the current ones.
  const current = new Removals(rows, id).current(1, seq + 1, version);
  const plan = query.version === null ? { ...planOf(source, { seq, current, config: configOfCopy(source, query) }), copiedSeq: countOf(current) } : null;
  const messages: Uint8Array[] = [];
  let bytes = 0;
  let windowsOf: ReturnType<typeof windowsOfCopy> | undefined;
  const originals = query.carriesAskers === true && header.removedCount > 0 ? new Originals({ rows, context: id, ownership: ownershipOf(source.config) }) : null;
  const left = minus(current, firstOf(current, fromSeq - 1));
  for (let i = 0; i < left.length; i += 2) {
    for (let at = left[i] ?? 0; at < (left[i + 1] ?? 0); at++) {
      const windows: CopiedMessage['windows'] = () => (windowsOf ??= windowsOfCopy(source, { seq, current, version }))(fromSeq + messages.length);
      const stored = storedMessage(rows, id, at, version);
      const row = mark({ seq: at, row: originals?.rowToCopy(at, stored) ?? stored, followsGap: at > 1 && !holds(current, at - 1), windows });
      bytes += row.length;
      if (messages.length === MESSAGES_MAX || (bytes > COPY_BYTES_MAX && messages.length > 0)) return { type: 'copy', context: to, fromSeq, plan, rows: messages, isLast: false };
      messages.push(row);
    }
  }
  return { type: 'copy', context: to, fromSeq, plan, rows: messages, isLast: true };
}

function storedMessage(rows: Rows, id: string, seq: number, version: number): MessageRow {
  // One that was erased since is copied as it is now.
  const row = messageAt(rows, id, seq, version) ?? messageAt(rows, id, seq, Number.MAX_SAFE_INTEGER);
  if (row === null) throw new Error(`message ${seq} of context ${JSON.stringify(id)} is missing`);
  return row;
}

/** CopiedMessage.windows by the seq in the copy, following the history that fork.ts gives it. None if the source was cut meanwhile. */
function windowsOfCopy({ rows, id, header, config }: ForkSource, { seq, current, version }: Omit<PlanInput, 'config'> & { readonly version: number }): (rank: number) => ReturnType<CopiedMessage['windows']> {
  const now = windowNow(rows, id);
  if (now === null || (new Cuts(rows, id).at(header.cutCount)?.version ?? 0) > version) return () => [];
  // The copy's last version has a floor if one of its messages was stored under that rule.
  const rulesSince = formerCount({ rows, id, header, config }, current) < countOf(current) ? now.rulesSince : Number.POSITIVE_INFINITY;
  const readOf = (window: WindowState, full: boolean): WindowRead => {
    const view = { ...now, rulesSince, window: { ...window, stableSinceVersion: header.version + 1 } };
    return { rows, context: id, view, query: { budgetTokens: null, full } };
  };
  const window = windowUpTo({ rows, context: id, header, config, stampMs: header.updatedAt, format: COMMAND_FORMAT }, seq);
  const log = readOf({ ...EMPTY_WINDOW, excluded: gaps(current, 1, header.lastSeq + 1) }, true);
  const live = readOf(withWholeParts(window), true);
  const { firstSeq, stableSinceVersion } = renumbered(window, current, seq);
  const compactions = stableSinceVersion > 0 ? 1 : 0;
  const last = { read: readOf(window, false), version: countOf(current) + compactions };
  return (rank) => [last, rank < firstSeq ? { read: log, version: rank - 1 } : { read: live, version: rank - 1 + compactions }];
}

interface PlanInput {
  readonly seq: number;
  readonly current: SeqRanges;
  /** Of the copy. */
  readonly config: ContextConfig;
}

function configOfCopy({ config, header }: ForkSource, { metadata, hasOwnership = false, contributor = '' }: ForkQuery): ContextConfig {
  const metadataText = metadata ?? config.metadataText;
  if (!hasOwnership && config.ownership === undefined) return { ...config, metadataText };
  const ownership = afterMetadata(ownershipOf(config), { before: config.metadataText, after: metadataText, by: 'fork', stampMs: header.updatedAt });
  return { ...withMetadata(config, { metadataText, person: contributor }), ownership };
}

function planOf(source: ForkSource, { seq, current, config: copiedConfig }: PlanInput): ForkPlan {
  const { rows, id, header, config } = source;
  const window = windowUpTo({ rows, context: id, header, config, stampMs: header.updatedAt, format: COMMAND_FORMAT }, seq);
  const { replacementVersion, replacementCount } = window;
  const copied = renumbered(withSummary(window, undefined), current, seq);
  const compactedSeq = showsCompaction(window) ? lastCompaction(rows, id, seq + 1).seq : lastClearedSeq(rows, id, seq + 1);
  const end = window.summary?.end;
  const summary = end && new RowSource(rows, id).message(summaryPlace(window));
  return {
    ...(header.summary && { summary: summary ? { message: messageOf(summary), end: { ...end, seq: rankOf(current, end.seq - 1) + 1 } } : null }),
    ...(header.rules === undefined ? {} : { rules: rulesOfCopy(source, header.rules, { seq, current, window: copied, compactedSeq }) }),
    ...(header.imported === undefined ? {} : { importedSeq: rankOf(current, header.imported.seq) }),
    forkedFrom: { id, seq, version: header.version },
    config: copiedConfig,
    window: copied,
    replacement: Array.from({ length: replacementVersion === 0 ? 0 : replacementCount }, (_, position) => {
      const row = rows.get('replacement', id, replacementKey(replacementVersion, position));
      if (row === undefined) throw new Error(`a replacement of context ${JSON.stringify(id)} is missing`);
      return row;
    }),
    leadingSeq: rankOf(current, header.leadingSeq),
    calibration: header.calibration,
    fixedTokens: header.fixedTokens,
    mayHaveAttachments: header.mayHaveAttachments,
  };
}

/** Number of the `current` messages that were stored before FLOOR_FORMAT. */
function formerCount({ rows, id, header }: ForkSource, current: SeqRanges): number {
  const since = header.rules?.since ?? Number.POSITIVE_INFINITY;
  return since === 0 ? 0 : rankOf(current, firstWhere(1, header.lastSeq + 1, (seq) => versionOfSeq(rows, id, seq) >= since) - 1);
}

/** `window`: with the seqs of the copy. `compactedSeq`: of the source; no refill brings back the messages up to it. */
function rulesOfCopy(source: ForkSource, rules: Rules, { seq, current, window, compactedSeq }: Omit<PlanInput, 'config'> & { readonly window: WindowState; readonly compactedSeq: number }): Rules {
  const { rows, id, header } = source;
  const former = formerCount(source, current);
  const compactions = isCompacted(window) && former + 1 >= window.firstSeq ? 1 : 0;
  // The copy has the window of an earlier version, which may be that before a refill.
  const lacksRefill = seq < header.lastSeq && versionOfSeq(rows, id, seq + 1) <= rules.refilledVersion;
  return {
    ...rules,
    since: former === 0 ? 0 : former + 1 + compactions,
    isRefillDue: rules.isRefillDue || lacksRefill,
    isWaiting: false,
    refilledVersion: 0,
    compactedSeq: isCompacted(window) ? rankOf(current, compactedSeq) : -1,
  };
}

/** The window with the seqs of the copy. */
function renumbered(window: WindowState, current: SeqRanges, lastSeq: number): WindowState {
  const first = (seq: number): number => rankOf(current, Math.min(seq, lastSeq + 1) - 1) + 1;
  const firstSeq = first(window.firstSeq);
  let excluded: SeqRanges = [];
  for (let i = 0; i < window.excluded.length; i += 2) excluded = withRange(excluded, first(window.excluded[i] ?? 0), first(window.excluded[i + 1] ?? 0));
  const hasReplacement = window.replacementVersion > 0;
  const maskedBefore = window.shrink?.maskedBefore ?? 0;
  const reduced = (window.reduced ?? []).flatMap((one) => (holds(current, one.seq) ? [{ ...one, seq: first(one.seq) }] : []));
  return {
    ...withReduced(withShrink(window, { maskedBefore: maskedBefore === 0 ? 0 : first(maskedBefore) }), reduced),
    // The compaction follows the messages that are not in the window.
    replacementVersion: hasReplacement ? firstSeq : 0,
    replacementCount: hasReplacement ? window.replacementCount : 0,
    firstSeq,
    pinned: window.pinned.map(first),
    ...(window.firstMessagesEnd !== undefined && { firstMessagesEnd: first(window.firstMessagesEnd) }),
    excluded,
    stripped: window.stripped.map((run) => {
      const spared = run.spared?.filter((seq) => holds(current, seq)).map(first);
      return withSpared({ ...run, before: first(run.before), through: rankOf(current, run.through) }, spared);
    }),
    stableSinceVersion: firstSeq > 1 || hasReplacement ? firstSeq : 0,
  };
}

/** Number of seqs in the ranges up to `seq`. */
function rankOf(ranges: SeqRanges, seq: number): number {
  return countOf(within(ranges, 1, seq + 1));
}
