/**
 * Cuts the stored window: by its policy, and for late results, whose calls have left the window or lost parts of it. Describes
 * what is left as a WindowState; where that would exceed its bounds, the oldest units go until it fits.
 */
import { AS_COUNTED, compactionDue, messageRoom, cutTarget, keptMax, triggerTokens } from '../records/budget.ts';
import type { Cost } from '../records/budget.ts';
import { dropAbove } from './cache-cuts.ts';
import type { EarlyCut } from './cache-cuts.ts';
import type { ContextConfig } from '../records/context-record.ts';
import { afterLastAnswer } from '../../messages/must-keep.ts';
import { isAnswer } from './kept/find-kept.ts';
import { findPinned, type FirstMessages } from './first-messages.ts';
import { largeResultLimit } from './floor.ts';
import { REPLACEMENT_SPAN } from '../records/message.ts';
import { PartialWindow } from './partial-window.ts';
import { forEachSeq, gaps, lastOf, within, withRange } from '../../base/seq-ranges.ts';
import type { SeqRanges } from '../../base/seq-ranges.ts';
import { namesTools, tokensOf } from './shrink-results.ts';
import { addRun, isHiddenAlone, show, sumsOf } from './skip-parts.ts';
import { SPARES_DIRECTIVES } from './pairs.ts';
import { takesSummaries } from './summary-ranges.ts';
import { floorIn, UnitSet } from './unit-set.ts';
import type { CutKind, TaskRules } from '../records/window-history.ts';
import { joinUnits, readWindow, shortensResults } from './window-items.ts';
import type { RowSource, WindowItem } from './window-items.ts';
import { EMPTY_WINDOW, inWindow, liveRanges, SPAN_MAX, summaryPlace, withReduced, withShrink, withSummary } from '../records/window-state.ts';
import type { Reduced, Stripped, WindowState } from '../records/window-state.ts';

/** Most messages and ranges that a WindowState lists one by one. */
export const LISTED_MAX = 2048;
/** Kept messages that are listed rather than an excluded range behind them. */
const PINNED_INSTEAD = 128;
/** A longer unit is no longer kept whole when it is all that is left of a window over its limits. */
const UNIT_MESSAGES_MAX = 1024;
/** Shrunk results count few tokens, but every cut and answer reads all their bytes. */
const SHRUNK_BYTES_MAX = 16 * 1024 * 1024;
/** A check of that bound reads the window, so it runs once for so many new bytes. */
export const SHRUNK_BYTES_STEP = SHRUNK_BYTES_MAX / 4;

/** Whether the window lists too much: it must be cut shorter. */
export function isFull({ pinned, excluded }: WindowState): boolean {
  return pinned.length + excluded.length / 2 > LISTED_MAX;
}

export interface CutInput extends TaskRules {
  readonly source: RowSource;
  readonly config: ContextConfig;
  /** As the append left it, before any cut. */
  readonly window: WindowState;
  readonly lastSeq: number;
  readonly leadingSeq: number;
  /** The context's version after the command. */
  readonly version: number;
  /** Late results joined to messages still in the window, which must leave with them. */
  readonly late: readonly number[];
  readonly cost: Cost;
  /** Made even if the policy is not due. */
  readonly early?: EarlyCut | null;
  /** The context is under the rules of FLOOR_FORMAT. */
  readonly hasFloor: boolean;
  /** The command has the rule `skipAllTools`. */
  readonly skipsAllTools?: boolean;
  /** The window was widened by a refill. */
  readonly isRefill?: boolean;
  /** The policy runs even if shortening large results has made room. */
  readonly wasDue?: boolean;
  /** First drops all that the window's summary covers. */
  readonly followsSummary?: boolean;
}

/** Whether a cut must read the texts of messages, not only their heads. */
export function needsTexts({ policy: { savings } }: ContextConfig, window: WindowState): boolean {
  return shortensResults(window) || (savings !== undefined && (savings.mask || savings.resultTokensMax > 0));
}

export interface CutWindow {
  readonly window: WindowState;
  readonly kind: CutKind;
  /** Seqs that left because of a late result, ascending. */
  readonly late: readonly number[];
  readonly pinnedTokens?: number;
  /** A limit has dropped units or steps. */
  readonly hasDropped?: boolean;
  /** Of the directives in force, if the context keeps them. */
  readonly directiveCount?: number | undefined;
}

/** The window after the policy, if it is due. Reads every message of the window, and computes the sums from the rows. */
export function cutWindow(input: CutInput): CutWindow {
  const { config, version, lastSeq, leadingSeq, cost, hasFloor, early = null } = input;
  const { policy } = config;
  const target = cutTarget(config, cost);
  // Nothing writes a shorter summary under this policy, so this one would push the messages out for good.
  if (!takesSummaries(config) && (input.window.summary?.tokens ?? 0) > target.tokens) {
    return cutWindow({ ...input, window: { ...withSummary(input.window, undefined), stableSinceVersion: version } });
  }
  const first = findPinned(input.source, { ...input, policy, budget: config.tokenBudget });
  const { items, window: stored, clipped } = read(input, first);
  show(items, stored, leadingSeq);
  const shown = items.map(({ kept, shrunk }) => ({ kept, shrunk }));
  let window = withShrink(stored, { resultTokensMax: policy.savings?.resultTokensMax ?? 0 });
  if (window.shrink?.resultTokensMax !== stored.shrink?.resultTokensMax) show(items, window, leadingSeq);
  const late = removeJoined(items, input.late);
  if (first.kept !== undefined) joinUnits(items, 'first');
  const pinnedThrough = policy.pin ? leadingSeq : -1;
  const unitsOf = (through: number): UnitSet => {
    const set = new UnitSet(items, through, hasFloor ? floorIn(items) : null);
    if (policy.strategy !== 'manual') set.releaseEarlierStep(messageRoom(policy, config.tokenBudget, cost));
    // Under manual, a summary replaces whole turns: their last answer does not stay beside it.
    else if (input.followsSummary === true) set.releaseEarlierStep(0);
    set.keep(summaryPlace(stored));
    set.pinFirst(first);
    if (input.followsSummary === true && stored.summary !== undefined) set.dropBefore(stored.summary.end, leadingSeq);
    return set;
  };
  const hasCache = policy.savings?.cache != null;

  let units = unitsOf(pinnedThrough);
  // A policy with `cache` keeps the window near its target, far below the trigger.
  const due = input.wasDue === true || compactionDue(config, units, cost) || (input.isRefill === true && hasCache && units.tokens > target.tokens);
  if ((due || early !== null) && policy.strategy === 'skip_parts') {
    window = skipParts(input, window, units);
    units = unitsOf(pinnedThrough);
  }
  // No cut could keep larger results, nor any message before them. With `cache` it keeps at least the target.
  const largeFrom = hasCache ? triggerTokens(config, cost) : target.tokens;
  const large = due ? units.withLargeResults(largeFrom) : [];
  if (large.length > 0) {
    for (const item of large) item.resultTokensMax = largeResultLimit(target.tokens);
    const cut = cutWindow({ ...input, source: input.source.withTexts(), wasDue: policy.strategy === 'skip_parts', window: { ...withReduced(input.window, reducedOf(items)), stableSinceVersion: version } });
    return cut.kind === 'recount' ? { ...cut, kind: 'last_n' } : cut;
  }
  const runs = window.stripped;
  let changed = late.length > 0 || clipped || items.some((item, index) => !isShownAlike(item, shown[index] ?? item));
  // A window that changes anyway is cut at no further price.
  if (hasCache && (due || early !== null)) dropAbove(units, target.tokens + units.spare(target.tokens, largeFrom), due || changed ? null : early);
  if (hasCache ? compactionDue(config, units, cost) : due) {
    // Without `pin` the opening goes first, but not where the window is due only by what was reported.
    if (!policy.pin && !compactionDue(config, units, AS_COUNTED)) units = unitsOf(leadingSeq);
    units.dropTo(target, keptMax(config, cost, hasFloor), largeFrom);
    if (units.count > policy.limit) shortenNewestUnit(items, units);
  }
  const spanMax = policy.strategy === 'manual' ? Number.MAX_SAFE_INTEGER : SPAN_MAX;
  const describe = (): WindowState => describeWindow({ items, units, window, lastSeq, spanMax, runs });
  let bounded = clipped;
  let next = describe();
  while ((isFull(next) || shrunkBytes(units) > SHRUNK_BYTES_MAX) && units.dropOlderHalf()) {
    bounded = true;
    next = describe();
  }
  if (units.hasDropped || items.some((item) => !item.hidden && item.gone)) changed = true;
  let otherKind: CutKind = late.length > 0 ? 'late_result' : 'recount';
  if (early !== null && changed) otherKind = early.kind;
  if (bounded) otherKind = 'bounds';
  if (first.kept !== undefined) next = withSumsOfRest(next, items, leadingSeq);
  const lowest = next.pinned[0] ?? next.firstSeq;
  return {
    window: {
      ...next,
      ...(first.end > 0 && { firstMessagesEnd: first.end }),
      stripped: runs.some((run) => run.before <= lowest) ? runs.filter((run) => run.before > lowest) : runs,
      stableSinceVersion: changed ? version : window.stableSinceVersion,
    },
    kind: due && policy.strategy !== 'manual' ? (policy.strategy === 'skip_parts' ? 'skip_parts' : 'last_n') : otherKind,
    late,
    pinnedTokens: units.pinnedTokens,
    hasDropped: units.hasDropped,
    directiveCount: first.directiveCount,
  };
}

/** Later results of a call are units of their own, so dropping one unit can change how another is shown. */
function withSumsOfRest(window: WindowState, items: readonly WindowItem[], leadingSeq: number): WindowState {
  if (window.stripped.length === 0 && window.shrink === undefined) return window;
  const rest = items.filter(({ place }) => inWindow(window, place));
  return rest.length === items.length ? window : { ...window, ...sumsOf(rest, window, leadingSeq) };
}

/** The window after one more run of skip_parts; the items are shown by it. */
function skipParts({ config, cost, lastSeq, leadingSeq, keepsTasks, hasKept, skipsAllTools }: CutInput, window: WindowState, units: UnitSet): WindowState {
  const { items } = units;
  const { skipKinds, savings } = config.policy;
  const before = units.turnStart > 0 ? units.turnStart : Math.max(0, items[units.newest]?.place ?? 0);
  let next = window;
  let kinds = skipKinds;
  if (savings?.mask === true) {
    const maskedBefore = Math.max(window.shrink?.maskedBefore ?? 0, Math.min(maskBoundary(units, cutTarget(config, cost).tokens), firstUnseen(units)));
    next = withShrink(window, { maskedBefore, keepTools: savings.keepTools });
    kinds = skipKinds.filter((kind) => !namesTools(kind));
  }
  if (keepsTasks === true || hasKept === true) kinds = [SPARES_DIRECTIVES, ...kinds];
  const tools = skipsAllTools === true && kinds.includes('tool') && { allTools: true };
  next = { ...next, stripped: addRun({ before, through: lastSeq, kinds, ...tools, spared: units.spared }, window.stripped, items, leadingSeq) };
  if (next.shrink !== undefined || next.reduced !== undefined) show(items, next, leadingSeq);
  return next;
}

/**
 * The seq before which a cut masks results: the start of the newest turn. An agent's turn may be
 * longer than the target. Then its newest units stay whole, up to half the target.
 */
function maskBoundary(units: UnitSet, target: number): number {
  const shown = units.items.filter((item) => item.place > 0 && units.keeps(item));
  const turn = shown.filter(({ place }) => place >= units.turnStart);
  if (units.turnStart > 0 && tokensOf(turn) <= target) return units.turnStart;
  let sum = 0;
  const beyond = turn.findLast(({ tokens }) => (sum += tokens) > target / 2);
  // The model has not seen the results that follow its last call.
  const lastCall = turn.findLast(({ row }) => row.calls) ?? turn.at(-1);
  return Math.min((beyond?.place ?? 0) + 1, lastCall?.place ?? 0);
}

/** The seq of the first spared message that follows the last answer; infinite if there is none. */
function firstUnseen({ items, spared }: UnitSet): number {
  if (spared.length === 0) return Number.POSITIVE_INFINITY;
  const start = [...afterLastAnswer(items.toReversed(), isAnswer)].at(-1)?.place ?? 0;
  return spared.find((seq) => seq >= start) ?? Number.POSITIVE_INFINITY;
}

function isShownAlike(a: WindowItem, b: Pick<WindowItem, 'kept' | 'shrunk'>): boolean {
  return a.kept?.length === b.kept?.length && (a.shrunk === b.shrunk || JSON.stringify(a.shrunk) === JSON.stringify(b.shrunk));
}

function shrunkBytes(units: UnitSet): number {
  return units.items.reduce((sum, item) => (item.shrunk.length > 0 && units.keeps(item) ? sum + item.row.bytes.length : sum), 0);
}

export interface LateResultsInput extends CutInput {
  /** The log's newest before the append: the window's sums include later messages in full. */
  readonly lastSeqBefore: number;
  /** Seqs of this append that answer calls which skip_parts may have taken out. */
  readonly doubtful: readonly number[];
}

/**
 * The same for a manual window, from which no policy removes anything. It may be long, so only the units that the new messages
 * touch are read.
 */
export function removeLateResults(input: LateResultsInput): CutWindow {
  const { source, window, lastSeq, leadingSeq, version, late, doubtful, lastSeqBefore } = input;
  const partial = new PartialWindow(source, window, lastSeq);
  for (const seq of [...late, ...doubtful]) partial.add(seq);
  partial.completeUnits();
  const items = partial.items();
  show(items, window, leadingSeq);
  const removed = removeJoined(items, late);

  const shown = new Set(items.filter((item) => !item.hidden && !item.gone).map(({ unit }) => unit));
  let { tokens, count } = window;
  const excluded: number[] = [];
  const replacementExcluded: number[] = [];
  for (const { place, row, unit, hidden, gone, tokens: shownTokens } of items) {
    const isNew = place > lastSeqBefore;
    tokens += (gone ? 0 : shownTokens) - (isNew ? row.tokens : shownTokens);
    count += (gone || hidden ? 0 : 1) - (isNew || !hidden ? 1 : 0);
    // A message hidden for its call's sake would be shown again once that call has gone, so it is listed.
    if (!gone && !(isNew && !shown.has(unit))) continue;
    if (place > 0) excluded.push(place);
    else replacementExcluded.push(-place % REPLACEMENT_SPAN);
  }
  return {
    window: {
      ...window,
      tokens,
      count,
      pinned: window.pinned.filter((seq) => !excluded.includes(seq)),
      excluded: excluded.filter((seq) => seq >= window.firstSeq).reduce((ranges: SeqRanges, seq) => withRange(ranges, seq, seq + 1), window.excluded),
      replacementExcluded: [...window.replacementExcluded, ...replacementExcluded].sort((a, b) => a - b),
      stableSinceVersion: removed.length > 0 ? version : window.stableSinceVersion,
    },
    kind: removed.length > 0 ? 'late_result' : 'recount',
    late: removed,
  };
}

/**
 * Reads the window, at most two spans of it. Only a manual window grows beyond that; when its policy becomes one that cuts, or
 * its WindowState is full, no cut could keep what lies further back.
 */
function read({ source, window, lastSeq, leadingSeq }: CutInput, first: FirstMessages): { items: WindowItem[]; window: WindowState; clipped: boolean } {
  const firstSeq = lastOf(liveRanges(window, lastSeq), 2 * SPAN_MAX);
  if (firstSeq === 0) return { items: readWindow(source, window, lastSeq), window, clipped: false };
  const pinned = window.pinned.filter((seq) => seq <= leadingSeq);
  forEachSeq(gaps(window.excluded, window.firstSeq, leadingSeq + 1), (seq) => pinned.push(seq));
  const staying = [...first.seqs, ...(first.kept ?? first.directives ?? [])].filter((seq) => seq > leadingSeq && seq < firstSeq);
  pinned.push(...(first.kept === undefined ? staying : [...new Set(staying)]).toSorted((a, b) => a - b));
  const clipped: WindowState = { ...window, firstSeq, pinned, excluded: within(window.excluded, firstSeq, lastSeq + 1) };
  const items = readWindow(source, clipped, lastSeq);
  const newest = items.at(-1)?.unit;
  const torn = new Set<number>();
  for (const { unit, links } of items) {
    if (unit !== newest && links.some(({ target }) => inWindow(window, target) && !inWindow(clipped, target))) torn.add(unit);
  }
  for (const item of items) item.gone = torn.has(item.unit);
  return { items, window: clipped, clipped: true };
}

/** Marks everything joined to the `late` seqs as gone; returns the log messages among it. */
function removeJoined(items: readonly WindowItem[], late: readonly number[]): number[] {
  if (late.length === 0) return [];
  const places = new Set(late);
  const leaving = new Set(items.filter(({ place }) => places.has(place)).map(({ unit }) => unit));
  const gone = items.filter(({ unit }) => leaving.has(unit));
  for (const item of gone) item.gone = true;
  return gone.flatMap(({ place }) => (place > 0 ? [place] : []));
}

/** Removes the oldest messages of an endless newest unit (see UNIT_MESSAGES_MAX). */
function shortenNewestUnit(items: readonly WindowItem[], { newest }: UnitSet): void {
  const shown = items.filter((item) => item.unit === newest && !item.hidden);
  for (const item of shown.slice(0, -UNIT_MESSAGES_MAX)) item.gone = true;
}

interface DescribeInput {
  readonly items: readonly WindowItem[];
  readonly units: UnitSet;
  readonly window: WindowState;
  readonly lastSeq: number;
  /** Most messages of the log from the window's first one on. */
  readonly spanMax: number;
  readonly runs: readonly Stripped[];
}

function reducedOf(items: readonly WindowItem[]): Reduced[] {
  return items.flatMap(({ place, stepsLeft, resultTokensMax }) => (stepsLeft + resultTokensMax > 0 ? [{ seq: place, stepsLeft, resultTokensMax }] : []));
}

/** The shortest WindowState of the items that are kept. */
function describeWindow(input: DescribeInput): WindowState {
  const { items, units, window } = input;
  const needed = items.filter((item) => units.needs(item));
  const firstSeq = bestFirstSeq(input);
  return {
    ...withReduced(window, reducedOf(needed)),
    ...describeReplacement(window, needed.flatMap(({ place }) => (place < 0 && place !== summaryPlace(window) ? [-place % REPLACEMENT_SPAN] : []))),
    firstSeq,
    pinned: needed.flatMap(({ place }) => (place > 0 && place < firstSeq ? [place] : [])),
    excluded: excludedFrom(input, firstSeq),
    tokens: needed.reduce((sum, { tokens }) => sum + tokens, 0),
    count: needed.filter(({ hidden }) => !hidden).length,
  };
}

/**
 * The start of the live part for which the least must be listed: kept messages before it, and those after it that are not kept. Up
 * to PINNED_INSTEAD messages before a long range are listed instead of it: messages in front of the live part can be trimmed.
 */
function bestFirstSeq(input: DescribeInput): number {
  const { items, units, lastSeq, spanMax } = input;
  const inLog = items.filter(({ place }) => place > 0);
  let best = lastSeq + 1;
  let listed = inLog.filter((item) => units.needs(item)).length;
  let fewest = listed;
  let next = lastSeq + 1;
  for (let i = inLog.length - 1; i >= 0 && inLog.length - i <= spanMax; i--) {
    const item = inLog[i];
    if (item === undefined || mustExclude(input, item)) continue;
    listed += Math.min(next - item.place - 1, PINNED_INSTEAD);
    next = item.place;
    if (!units.needs(item)) continue;
    listed--;
    if (listed >= fewest) continue;
    best = next;
    fewest = listed;
  }
  return best;
}

/** Ranges from `firstSeq` on that are not in the window, hidden messages aside. */
function excludedFrom(input: DescribeInput, firstSeq: number): SeqRanges {
  const excluded: number[] = [];
  let next = firstSeq;
  for (const item of input.items) {
    if (item.place < firstSeq || mustExclude(input, item)) continue;
    if (next < item.place) excluded.push(next, item.place);
    next = item.place + 1;
  }
  if (next <= input.lastSeq) excluded.push(next, input.lastSeq + 1);
  return excluded;
}

/**
 * Whether the live part must list the item as excluded. Units that skip_parts hides whole need no listing: reading finds that out
 * again. A message that is hidden for its call's sake must be listed, because it would be shown again once that call is gone.
 */
function mustExclude({ units, runs }: DescribeInput, item: WindowItem): boolean {
  return item.gone || units.isDropped(item.unit) || (item.hidden && !units.needs(item) && !isHiddenAlone(item, runs));
}

type ReplacementPart = Pick<WindowState, 'replacementVersion' | 'replacementCount' | 'replacementFirst' | 'replacementExcluded'>;

/** `kept`: positions of the replacement that stay. */
function describeReplacement(window: WindowState, kept: readonly number[]): ReplacementPart {
  const { replacementVersion, replacementCount } = kept.length === 0 ? EMPTY_WINDOW : window;
  const replacementFirst = kept[0] ?? 0;
  const staying = new Set(kept);
  const replacementExcluded: number[] = [];
  for (let position = replacementFirst; position < replacementCount; position++) if (!staying.has(position)) replacementExcluded.push(position);
  return { replacementVersion, replacementCount, replacementFirst, replacementExcluded };
}
