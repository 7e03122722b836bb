/**
 * Refills: messages that cuts dropped return to the window once settings or edits leave space for them.
 *
 * A refill widens the window by the newest messages of the log and runs the policy on it, with more
 * messages each round, until the policy drops some or none are left. So it has no rule of its own
 * for what fits. Removed and rewound messages never return. Those that a compaction replaced return
 * only once the window has lost its replacement for good.
 */
import { cutTarget, triggerTokens } from '../records/budget.ts';
import {
  NEW_RULES,
  REFILL_DUE,
  withRules,
  type ContextConfig,
  type ContextHeader,
  type Rules,
} from '../records/context-record.ts';
import { hasRule } from '../records/format-rules.ts';
import { cutWindow, type CutInput, type CutWindow } from './cut-window.ts';
import { findFirstMessages } from './first-messages.ts';
import { ANSWER_BYTES_MAX } from './fit-window.ts';
import { floorOf } from './floor.ts';
import { replacementKey, type Place } from '../records/message.ts';
import type { Target } from '../records/outcome.ts';
import { isOutdated } from './outdated-replacements.ts';
import { readFloor } from './partial-window.ts';
import { Removals } from '../records/past-messages.ts';
import {
  countOf,
  gaps,
  minus,
  rangesOf,
  union,
  within,
  type SeqRanges,
} from '../../base/seq-ranges.ts';
import type { RowKey, Rows } from '../records/tables.ts';
import { callsIn, isOrphan } from '../records/tool-calls.ts';
import {
  Cuts,
  isEdit,
  revisionAt,
  type CutKind,
  type CutRecord,
} from '../records/window-history.ts';
import { readWindow, RowSource, type WindowItem } from './window-items.ts';
import {
  inWindow,
  logRanges,
  SPAN_MAX,
  withWholeParts,
  type WindowState,
} from '../records/window-state.ts';

/**
 * A new calibration causes a refill only if it raises the trigger by at least this factor, because
 * a refill invalidates the prompt cache.
 */
const ROOM_MIN = 1.25;
/** Messages that the first round adds. Each further round takes four times as many. */
const FIRST_ROUND = 32;
/** Records of cuts that are searched for the last compaction. Nothing older returns. */
const CUTS_MAX = 2048;
/** Delay before a refill asks the archive again, after the archive failed to deliver messages. */
export const ARCHIVE_RETRY_MS = 30_000;

export type Refill =
  /** `cut` null: nothing returns. `isPending`: more may return once the archive answers. */
  | { readonly cut: CutWindow | null; readonly isPending: boolean }
  /** Messages to restore from the archive first. */
  | { readonly needed: SeqRanges };

/** Whether a cut of this kind may have taken something that a refill brings back. */
export function isByPolicy(kind: CutKind): boolean {
  return kind !== 'compact' && kind !== 'recount' && kind !== 'status' && !isEdit(kind);
}

/**
 * Whether new settings may leave room for a refill. Only lower limits do not, and such a change
 * must not read the archive.
 */
export function mayLeaveRoom(
  { header, config: before, format }: Target,
  next: ContextConfig,
): boolean {
  const limitsOf = (config: ContextConfig): number[] => {
    const { tokens, count } = cutTarget(config, header);
    const { limit, pin, pinsFirstMessages = false } = config.policy;
    return [
      triggerTokens(config, header),
      tokens,
      count,
      limit,
      Number(pin),
      Number(pinsFirstMessages),
    ];
  };
  const kindOf = ({ model, policy: { strategy, skipKinds, savings } }: ContextConfig): string => {
    if (!hasRule(format, 'refillOnlyWithRoom'))
      return JSON.stringify([model, strategy, skipKinds, savings]);
    // `model` is not compared: a new model frees space only through its calibration, which
    // `isRefillDue` checks.
    const cutsAsLastN = strategy === 'summary' && header.window.summary === undefined;
    return JSON.stringify([cutsAsLastN ? 'last_n' : strategy, skipKinds, savings]);
  };
  const former = limitsOf(before);
  return kindOf(before) !== kindOf(next) || limitsOf(next).some((max, i) => max > (former[i] ?? 0));
}

export function isRefillDue({ header, config, stampMs }: Target): boolean {
  const { rules } = header;
  if (rules === undefined || rules.cutTokens === 0) return false;
  // The last refill took all that the nodes have. The rest waits until the archive may be retried.
  if (rules.isRefillDue && rules.isWaiting && stampMs < rules.restoreAt) return false;
  return rules.isRefillDue || triggerTokens(config, header) >= rules.cutTokens * ROOM_MIN;
}

/**
 * The header after an edit has freed `tokens`. They count like a raised trigger (ROOM_MIN), so
 * several small edits add up to one refill.
 */
export function withFreed(header: ContextHeader, tokens: number, format: number): ContextHeader {
  const { cutTokens = 0 } = header.rules ?? {};
  if (tokens <= 0 || cutTokens === 0 || !hasRule(format, 'refillAfterEdits')) return header;
  return withRules(header, { cutTokens: Math.max(1, cutTokens - tokens) });
}

/** The header after its replacement was withdrawn: the replaced messages are due to return. */
export function withRefillDue({ header, config }: Target): ContextHeader {
  const cutTokens = Math.max(1, Math.ceil(triggerTokens(config, header)));
  return withRules(header, { ...REFILL_DUE, cutTokens });
}

/** The initial `header.rules` for a context that was last written before FLOOR_FORMAT. */
export function firstRules(rows: Rows, context: string, header: ContextHeader): Rules {
  const rules = { ...NEW_RULES, since: header.version + 1 };
  for (const cut of cutsInForce(rows, context, header.lastSeq + 1)) {
    const settings = isByPolicy(cut.kind) ? revisionAt(rows, context, cut.version - 1) : null;
    if (settings === null) continue;
    const { question } = readFloor(new RowSource(rows, context), header.window, header.lastSeq);
    const cutTokens = Math.ceil(triggerTokens(settings, settings));
    return { ...rules, cutTokens, isRefillDue: question === 0 };
  }
  return rules;
}

/**
 * Computes a refill during an append. `input`: the input of the append's ordinary cut. `plain`: the
 * window after that cut. `written`: the rows with the append's messages.
 */
export function refill(
  target: Target,
  input: Omit<CutInput, 'source'>,
  { plain, written }: { readonly plain: WindowState; readonly written: Rows },
): Refill {
  const { rows, context, header, stampMs } = target;
  const { window: grown, lastSeq, leadingSeq } = input;
  const held = logRanges(grown, lastSeq);
  const removals = new Removals(rows, context);
  const { seq: replaced, summary } = lastCompaction(rows, context, lastSeq + 1);
  const made = summary.replacementVersion ?? 0;
  const isStale = hasRule(target.format, 'outdatedReplacements') && isOutdated(target, { made });
  const base = { ...withWholeParts(grown), ...(!isStale && summary) };
  const isWithdrawn = hasRule(target.format, 'refillAfterWithdrawal') && !showsCompaction(base);
  const compacted = isWithdrawn ? lastClearedSeq(rows, context, lastSeq + 1) : replaced;
  const after = readingOnce(written);
  const first = returningFirst(target, { ...input, source: new RowSource(after, context) });
  const opening = within(
    union(removals.current(1, leadingSeq + 1), first),
    compacted + 1,
    lastSeq + 1,
  );
  let cut: CutWindow | null = null;
  for (let more = FIRST_ROUND; countOf(held) < SPAN_MAX; more *= 4) {
    const span = Math.min(SPAN_MAX, countOf(held) + more);
    const newest = within(removals.lastCurrent(lastSeq + 1, span), compacted + 1, lastSeq + 1);
    const wanted = union(opening, newest);
    const cold = coldAmong(wanted, header);
    const isPending = cold.length > 0;
    if (isPending && stampMs >= (header.rules?.restoreAt ?? 0)) return { needed: cold };
    const hot = union(minus(opening, cold), within(wanted, cold.at(-1) ?? 1, lastSeq + 1));
    // Bypass the cache of message heads, which may still hold messages that only the archive has.
    const source = new RowSource(after, context, { bytesMax: ANSWER_BYTES_MAX });
    const items = readWindow(source, holding(base, union(held, hot), lastSeq), lastSeq);
    if (source.exhausted) break;
    const round = widened(
      { ...input, source: new RowSource(after, context) },
      { base, plain, items, removals },
    );
    cut = round.cut;
    if (isPending) return { cut, isPending };
    if (round.isFull || countOf(newest) < span || span === SPAN_MAX) break;
  }
  return { cut, isPending: false };
}

/** Caches message rows, because every round and its cut read those of the round before again. */
function readingOnce(rows: Pick<Rows, 'get'>): Pick<Rows, 'get'> {
  const messages = new Map<RowKey, Uint8Array | undefined>();
  return {
    get(table, context, key) {
      if (table !== 'message') return rows.get(table, context, key);
      if (!messages.has(key)) messages.set(key, rows.get(table, context, key));
      return messages.get(key);
    },
  };
}

function coldAmong(seqs: SeqRanges, { trimmedSeq, untrimmed }: ContextHeader): SeqRanges {
  return minus(within(seqs, 1, trimmedSeq + 1), untrimmed);
}

/**
 * The first messages that the policy would pin now, plus the candidates that only the archive has,
 * which cannot be judged until they are restored.
 */
function returningFirst({ header }: Target, input: CutInput): SeqRanges {
  const { source, config, window, lastSeq, leadingSeq } = input;
  const { policy, tokenBudget: budget } = config;
  const end = window.firstMessagesEnd ?? 0;
  if (policy.pinsFirstMessages !== true || end <= leadingSeq + 1) return [];
  const all = source.firstCurrent(leadingSeq + 1, end, end);
  const cold = coldAmong(all, header);
  const wide = holding(window, minus(all, cold), lastSeq);
  const { seqs } = findFirstMessages(source, { ...input, window: wide, policy, budget });
  return union(rangesOf(seqs), cold);
}

/**
 * Cuts the widened window by the policy. `manual` would keep the whole log, which no model could
 * summarise. So under `manual` the window is only filled up to the budget.
 */
function fill(input: CutInput, wide: WindowState): CutWindow {
  const { config, window: grown, lastSeq } = input;
  if (config.policy.strategy !== 'manual') {
    return cutWindow({ ...input, window: wide, isRefill: true });
  }
  const policy = { ...config.policy, strategy: 'last_n', targetRatio: 1, limit: SPAN_MAX } as const;
  const filling = { ...config, triggerRatio: 1, policy };
  const { window, hasDropped = false } = cutWindow({ ...input, config: filling, window: wide });
  const seqs = union(logRanges(grown, lastSeq), logRanges(window, lastSeq));
  return { ...cutWindow({ ...input, window: holding(wide, seqs, lastSeq) }), hasDropped };
}

interface Round {
  readonly base: WindowState;
  readonly plain: WindowState;
  readonly items: readonly WindowItem[];
  readonly removals: Removals;
}

/** Runs the policy on `items`. `isFull`: older messages would not stay. */
function widened(
  input: CutInput,
  { base, plain, items, removals }: Round,
): { cut: CutWindow | null; isFull: boolean } {
  const { window: grown, lastSeq, leadingSeq, version } = input;
  const calls = new Map(items.map(({ place, row }) => [place, callsIn(row)]));
  const late = input.hasKept === true ? lateResults(items, removals) : new Set<Place>();
  // Units that cannot return: any other result whose call was not read keeps its whole unit out.
  const torn = new Set<number>();
  for (const { place, row, links, unit } of items) {
    // A tool call among the leading system messages is left out too: its results may be older than
    // the messages that this round has read.
    const isTorn =
      (!late.has(place) && links.some(({ target }) => !calls.has(target))) ||
      (row.calls && place <= leadingSeq);
    if (isTorn && !inWindow(grown, place)) torn.add(unit);
  }
  const whole = items.filter(
    (item) =>
      inWindow(grown, item.place) ||
      !(
        torn.has(item.unit) ||
        (!late.has(item.place) && isOrphan(item.row, (place) => calls.get(place)))
      ),
  );
  const seqs = rangesOf(whole.flatMap(({ place }) => (place > 0 ? [place] : [])));
  const cut = fill(input, holding(base, seqs, lastSeq));
  const { question, step } = floorOf(whole.toReversed());
  const pinnedEnd = Math.max(leadingSeq + 1, cut.window.firstMessagesEnd ?? 0);
  const pinned = whole.flatMap(({ place }) => (place < pinnedEnd ? [place] : []));
  const returns = (place: Place): boolean =>
    place !== 0 && !inWindow(plain, place) && inWindow(cut.window, place);
  const { tokens, count } = cut.window;
  const gains =
    tokens > plain.tokens || count > plain.count || [question, ...step, ...pinned].some(returns);
  const window = { ...cut.window, stableSinceVersion: version };
  return {
    cut: gains ? { ...cut, kind: 'refill', window } : null,
    isFull: cut.hasDropped === true && question !== 0,
  };
}

/**
 * The late results: those that return without their calls, which were neither read nor removed. A
 * result that only other results separate from its call is not late; this round merely began in the
 * middle of its unit.
 */
function lateResults(items: readonly WindowItem[], removals: Removals): Set<Place> {
  const read = new Set(items.map(({ place }) => place));
  const late = new Set<Place>();
  let newestOther = 0;
  for (const { place, links } of items) {
    const unread = links.flatMap(({ target }) => (read.has(target) ? [] : target));
    const isCut = (call: Place) =>
      call < 0 || (call < newestOther && removals.versionOf(call) === 0);
    if (unread.length > 0 && unread.every(isCut)) late.add(place);
    if (links.length === 0) newestOther = place;
  }
  return late;
}

/** The window with exactly these log messages. Its `tokens` and `count` are not recomputed. */
function holding(window: WindowState, seqs: SeqRanges, lastSeq: number): WindowState {
  const firstSeq = seqs[0] ?? lastSeq + 1;
  return { ...window, firstSeq, pinned: [], excluded: gaps(seqs, firstSeq, lastSeq + 1) };
}

interface Compaction {
  /** Messages up to here do not return. */
  readonly seq: number;
  /**
   * The window's fields for the compaction's whole replacement. Empty if there is no replacement,
   * or if it has tool calls or may hold erased text.
   */
  readonly summary: Partial<WindowState>;
}

/** The last compaction of the log before `endSeq` that no rewind has taken back. */
export function lastCompaction(rows: Rows, context: string, endSeq: number): Compaction {
  const [last] = compactionsInForce(rows, context, endSeq);
  if (last === undefined) return { seq: 0, summary: {} };
  const { seq, version, replacementCount } = last;
  const source = new RowSource(rows, context);
  const mayReturn = (_: unknown, index: number): boolean =>
    source.message(-replacementKey(version, index))?.calls === false;
  const isBarred = replacementCount === 0 || (rows.header(context)?.erasedVersion ?? 0) >= version;
  if (isBarred || !Array.from({ length: replacementCount }).every(mayReturn)) {
    return { seq, summary: {} };
  }
  const summary = {
    replacementVersion: version,
    replacementCount,
    replacementFirst: 0,
    replacementExcluded: [],
  };
  return { seq, summary };
}

export function showsCompaction({ replacementVersion, summary }: WindowState): boolean {
  return replacementVersion > 0 || summary !== undefined;
}

/**
 * The last message that a compaction without a replacement took. The client wanted the model to
 * forget those messages, so they do not return when a later compaction is withdrawn.
 */
export function lastClearedSeq(rows: Rows, context: string, endSeq: number): number {
  const compactions = compactionsInForce(rows, context, endSeq);
  return compactions.find(({ replacementCount }) => replacementCount === 0)?.seq ?? 0;
}

/** Newest first. The end of the search (CUTS_MAX) counts as a compaction without a replacement. */
function* compactionsInForce(rows: Rows, context: string, endSeq: number) {
  const forkedSeq = rows.header(context)?.rules?.compactedSeq ?? -1;
  for (const cut of cutsInForce(rows, context, endSeq)) {
    const { version, replacementCount } = cut;
    if (cut.kind === 'compact') {
      const seq = cut.number === 1 && forkedSeq !== -1 ? forkedSeq : cut.toSeq;
      yield { seq, version, replacementCount };
    } else if (cut.isLast) {
      yield { seq: cut.lastSeq, version, replacementCount: 0 };
    }
  }
}

/** Cuts of the log before `endSeq`, newest first, without those that a rewind has taken back. */
function* cutsInForce(
  rows: Rows,
  context: string,
  endSeq: number,
): Generator<CutRecord & { readonly number: number; readonly isLast: boolean }> {
  const cuts = new Cuts(rows, context);
  const removals = new Removals(rows, context);
  let number = cuts.first((cut) => cut.lastSeq >= endSeq) - 1;
  for (let left = CUTS_MAX; left > 0; left--) {
    const cut = cuts.at(number);
    if (cut === null || (cut.kind === 'rewound' && cut.fromSeq === 1)) return;
    yield { ...cut, number, isLast: left === 1 };
    const [taken] =
      cut.kind === 'rewound' ? removals.current(cut.fromSeq, cut.toSeq + 1, cut.version - 1) : [];
    if (taken !== undefined) number = cuts.first((one) => one.lastSeq >= taken, number);
    number--;
  }
}
