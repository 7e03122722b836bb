/** The stored window of a context: positions of its messages, not the messages themselves. */
import { ASCENDING, BOOL, STRING, UINT, list, record, withOptional } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import { replacementKey } from './message.ts';
import type { Place } from './message.ts';
import { addRange, gaps, holds, join, rangesOf } from '../../base/seq-ranges.ts';
import type { SeqRanges } from '../../base/seq-ranges.ts';
import { SHOWN_SUMMARY, summaryKey, type ShownSummary } from './summary.ts';
import { firstWhere } from '../../base/binary-search.ts';

/** One run of skip_parts: log messages below `before` are shown without parts whose kind starts with one of `kinds`. */
const BY_KINDS = record({
  before: UINT,
  /**
   * The last seq when it ran. A result up to there saves its call, because a pair goes only whole; a later one arrives for
   * a call that has left, and goes too.
   */
  through: UINT,
  kinds: list(STRING),
});
/**
 * `allTools`: and without any call or result, whatever its kind. `spared`: seqs that the run leaves whole, because cuts had to
 * keep them when it ran. Both need CHOICE_FORMAT.
 */
const STRIPPED = withOptional(withOptional(BY_KINDS, 'allTools', BOOL), 'spared', ASCENDING, 1);
export interface Stripped extends ValueOf<typeof STRIPPED> {}

/** Whether the run applies to the message at `place`. */
export function reaches({ before, spared }: Stripped, place: Place): boolean {
  return place < before && (spared === undefined || !includes(spared, place));
}

/** The run with other seqs spared. */
export function withSpared({ spared: _, ...run }: Stripped, seqs: readonly number[] = []): Stripped {
  const spared = seqs.filter((seq) => seq < run.before);
  return spared.length === 0 ? run : { ...run, spared };
}

/** Tool results that are shown shorter (shrink-results.ts). */
const SHRINK = record({
  /** 0: no limit. */
  resultTokensMax: UINT,
  /** Results in log messages below it are masked, except those of `keepTools`. */
  maskedBefore: UINT,
  keepTools: list(STRING),
});
export interface Shrink extends ValueOf<typeof SHRINK> {}
const NO_SHRINK: Shrink = { resultTokensMax: 0, maskedBefore: 0, keepTools: [] };

const BASE_STATE = record({
  /** Version of the compaction whose replacement leads the window; 0 for none. */
  replacementVersion: UINT,
  /** Messages of that replacement: positions 0 to replacementCount - 1. */
  replacementCount: UINT,
  /** Positions still in the window are those from replacementFirst on, less replacementExcluded. */
  replacementFirst: UINT,
  replacementExcluded: ASCENDING,
  /** Log messages in the window are those from firstSeq on, less the ranges (seq-ranges.ts) of `excluded`, plus the `pinned` ones below it. */
  firstSeq: UINT,
  pinned: ASCENDING,
  excluded: ASCENDING,
  /** The oldest run first. */
  stripped: list(STRIPPED),
  /** Counted tokens and messages, replacement included. */
  tokens: UINT,
  count: UINT,
  /** Version of the last change other than an append: the window's beginning is the same since. */
  stableSinceVersion: UINT,
});
/** A message that a cut has reduced instead of dropping it. */
const REDUCED = record({
  seq: UINT,
  /** First steps that have left (floor.ts). */
  stepsLeft: UINT,
  /** Limit of each of its results, because no cut could keep them whole. 0: none. */
  resultTokensMax: UINT,
});
export interface Reduced extends ValueOf<typeof REDUCED> {}
const LIFE_STATE = withOptional(withOptional(withOptional(BASE_STATE, 'shrink', SHRINK), 'reduced', list(REDUCED), 1), 'summary', SHOWN_SUMMARY, 2);
/** `firstMessagesEnd`: the log has no answer before this seq. Only cuts that pin the first messages write it (first-messages.ts). */
export const WINDOW_STATE = withOptional(LIFE_STATE, 'firstMessagesEnd', UINT, 3);
export interface WindowState extends ValueOf<typeof WINDOW_STATE> {}

/** The window with other results shrunk. Its sums stay. */
export function withShrink({ shrink: before = NO_SHRINK, ...window }: WindowState, change: Partial<Shrink>): WindowState {
  const shrink = { ...before, ...change };
  return shrink.resultTokensMax + shrink.maskedBefore === 0 ? window : { ...window, shrink };
}

/** The same messages with all their parts whole. Its sums stay. */
export function withWholeParts(window: WindowState): WindowState {
  return { ...withReduced(withShrink(window, NO_SHRINK), []), stripped: [] };
}

/** The window with other messages reduced. Its sums stay. */
export function withReduced({ reduced: _, ...window }: WindowState, reduced: readonly Reduced[]): WindowState {
  return reduced.length === 0 ? window : { ...window, reduced };
}

/** The window with another summary or none, and with its sums. */
export function withSummary({ summary: before, ...window }: WindowState, summary: ShownSummary | undefined): WindowState {
  const tokens = window.tokens - (before?.tokens ?? 0) + (summary?.tokens ?? 0);
  const count = window.count - Number(before !== undefined) + Number(summary !== undefined);
  return { ...window, tokens, count, ...(summary && { summary }) };
}

/** 0 if the window has no summary. */
export function summaryPlace({ summary }: WindowState): Place {
  return summary === undefined ? 0 : -summaryKey(summary);
}

/** The window with these messages whole again. Its sums stay. */
export function withoutReduced(window: WindowState, isWhole: (seq: number) => boolean): WindowState {
  return window.reduced === undefined ? window : withReduced(window, window.reduced.filter(({ seq }) => !isWhole(seq)));
}

/** The window without some seqs. Its sums stay. */
export function withoutSeqs(window: WindowState, seqs: readonly number[]): WindowState {
  if (seqs.length === 0) return window;
  const excluded = [...window.excluded];
  for (const seq of seqs) if (seq >= window.firstSeq) addRange(excluded, seq, seq + 1);
  const leaving = new Set(seqs);
  return { ...window, excluded, pinned: window.pinned.filter((seq) => !leaving.has(seq)) };
}

/** Most log messages between the first of a window that has a policy and the newest one: a cut reads them all. */
export const SPAN_MAX = 16_384;

export const EMPTY_WINDOW: WindowState = {
  replacementVersion: 0,
  replacementCount: 0,
  replacementFirst: 0,
  replacementExcluded: [],
  firstSeq: 1,
  pinned: [],
  excluded: [],
  stripped: [],
  tokens: 0,
  count: 0,
  stableSinceVersion: 0,
};

/** Whether the window holds the message at `place` (skip_parts aside). */
export function inWindow(window: WindowState, place: Place): boolean {
  if (place > 0) return place >= window.firstSeq ? !holds(window.excluded, place) : includes(window.pinned, place);
  if (place < 0 && place === summaryPlace(window)) return true;
  const position = -place - replacementKey(window.replacementVersion, 0);
  if (window.replacementVersion === 0 || position < window.replacementFirst || position >= window.replacementCount) return false;
  return !includes(window.replacementExcluded, position);
}

/** Ranges of the log messages in the window from firstSeq up to `lastSeq`. */
export function liveRanges({ firstSeq, excluded }: WindowState, lastSeq: number): SeqRanges {
  return gaps(excluded, firstSeq, lastSeq + 1);
}

/** Ranges of all log messages in the window up to `lastSeq`. */
export function logRanges(window: WindowState, lastSeq: number): SeqRanges {
  return join(rangesOf(window.pinned.filter((seq) => seq <= lastSeq)), liveRanges(window, lastSeq));
}

/** Places of the replacement messages in the window, in order, then that of its summary. */
export function replacementPlaces(window: WindowState): Place[] {
  const places: Place[] = [];
  for (let position = window.replacementFirst; position < window.replacementCount; position++) {
    if (!includes(window.replacementExcluded, position)) places.push(-replacementKey(window.replacementVersion, position));
  }
  if (window.summary !== undefined) places.push(summaryPlace(window));
  return places;
}

/** Binary search. */
function includes(ascending: readonly number[], value: number): boolean {
  return ascending[firstWhere(0, ascending.length, (i) => (ascending[i] ?? 0) >= value)] === value;
}

function sameNumbers(a: readonly number[], b: readonly number[]): boolean {
  return a === b || (a.length === b.length && a.every((value, i) => value === b[i]));
}

/** Whether the two leave out the same messages and steps, and shrink the same results. */
export function sameSelection(a: WindowState, b: WindowState): boolean {
  return (
    a.firstSeq === b.firstSeq &&
    a.summary?.version === b.summary?.version &&
    (a.shrink === b.shrink || JSON.stringify(a.shrink) === JSON.stringify(b.shrink)) &&
    (a.reduced === b.reduced || JSON.stringify(a.reduced) === JSON.stringify(b.reduced)) &&
    a.replacementCount === b.replacementCount &&
    a.replacementFirst === b.replacementFirst &&
    sameNumbers(a.replacementExcluded, b.replacementExcluded) &&
    sameNumbers(a.pinned, b.pinned) &&
    sameNumbers(a.excluded, b.excluded)
  );
}

/** Whether the two differ in nothing that a cut changes. */
export function sameWindow(a: WindowState, b: WindowState): boolean {
  return a.tokens === b.tokens && a.count === b.count && a.stableSinceVersion === b.stableSinceVersion && a.stripped === b.stripped && sameSelection(a, b);
}
