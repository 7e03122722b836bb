/**
 * Sets of seqs as ranges: ascending bounds, of which every other one begins a range and the next one is the first seq after it.
 * [3, 5, 9, 10] holds 3, 4 and 9.
 */
import { firstWhere } from './binary-search.ts';

export type SeqRanges = readonly number[];

/** Number of bounds up to `seq`; odd within a range. */
function boundsUpTo(ranges: SeqRanges, seq: number): number {
  return firstWhere(0, ranges.length, (i) => (ranges[i] ?? 0) > seq);
}

export function holds(ranges: SeqRanges, seq: number): boolean {
  return boundsUpTo(ranges, seq) % 2 === 1;
}

/** First seq of the range that holds `seq`; 0 if none does. */
export function startOf(ranges: SeqRanges, seq: number): number {
  const bounds = boundsUpTo(ranges, seq);
  return bounds % 2 === 1 ? (ranges[bounds - 1] ?? 0) : 0;
}

/** The ranges with [from, end) added. */
export function withRange(ranges: SeqRanges, from: number, end: number): SeqRanges {
  if (from >= end) return ranges;
  const copy = ranges.slice();
  addRange(copy, from, end);
  return copy;
}

/** Adds [from, end) in place. A loop over `withRange` would copy all ranges for each one that it adds. */
export function addRange(ranges: number[], from: number, end: number): void {
  if (from >= end) return;
  if (from > (ranges.at(-1) ?? -1)) return void ranges.push(from, end);
  const first = boundsUpTo(ranges, from - 1);
  const last = boundsUpTo(ranges, end);
  ranges.splice(first, last - first, ...(first % 2 === 0 ? [from] : []), ...(last % 2 === 0 ? [end] : []));
}

/** The part of the ranges within [from, end). */
export function within(ranges: SeqRanges, from: number, end: number): SeqRanges {
  if (from >= end) return [];
  const first = boundsUpTo(ranges, from);
  const last = boundsUpTo(ranges, end - 1);
  return [...(first % 2 === 1 ? [from] : []), ...ranges.slice(first, last), ...(last % 2 === 1 ? [end] : [])];
}

/** The ranges of [from, end) that `ranges` leaves out. */
export function gaps(ranges: SeqRanges, from: number, end: number): SeqRanges {
  if (from >= end) return [];
  const inner = within(ranges, from, end);
  const bounds = [from, ...inner, end];
  // A range at either end leaves an empty gap there.
  return bounds.slice(inner[0] === from ? 2 : 0, inner.at(-1) === end ? -2 : undefined);
}

/** The part of `ranges` that `others` lacks. */
export function minus(ranges: SeqRanges, others: SeqRanges): SeqRanges {
  const left: number[] = [];
  // Not by a spread, which overflows the stack with a long list.
  for (let i = 0; i < ranges.length; i += 2) for (const bound of gaps(others, ranges[i] ?? 0, ranges[i + 1] ?? 0)) left.push(bound);
  return left;
}

/** The seqs that either set has. */
export function union(a: SeqRanges, b: SeqRanges): SeqRanges {
  const end = Math.max(a.at(-1) ?? 0, b.at(-1) ?? 0);
  return gaps(minus(gaps(a, 0, end), b), 0, end);
}

/** Ranges of ascending seqs. */
export function rangesOf(seqs: Iterable<number>): SeqRanges {
  const ranges: number[] = [];
  for (const seq of seqs) {
    if (ranges.at(-1) === seq) ranges[ranges.length - 1] = seq + 1;
    else ranges.push(seq, seq + 1);
  }
  return ranges;
}

/** Number of seqs in the ranges. */
export function countOf(ranges: SeqRanges): number {
  let count = 0;
  for (let i = 0; i < ranges.length; i += 2) count += (ranges[i + 1] ?? 0) - (ranges[i] ?? 0);
  return count;
}

/** Calls `visit` with each seq, ascending. */
export function forEachSeq(ranges: SeqRanges, visit: (seq: number) => void): void {
  for (let i = 0; i < ranges.length; i += 2) for (let seq = ranges[i] ?? 0; seq < (ranges[i + 1] ?? 0); seq++) visit(seq);
}

/** The seqs, ascending. */
export function seqsOf(ranges: SeqRanges): number[] {
  const seqs: number[] = [];
  forEachSeq(ranges, (seq) => seqs.push(seq));
  return seqs;
}

/** The first `count` seqs of the ranges. */
export function firstOf(ranges: SeqRanges, count: number): SeqRanges {
  let left = count;
  for (let i = 0; i < ranges.length; i += 2) {
    const first = ranges[i] ?? 0;
    const length = (ranges[i + 1] ?? 0) - first;
    if (length >= left) return left === 0 ? ranges.slice(0, i) : [...ranges.slice(0, i), first, first + left];
    left -= length;
  }
  return ranges;
}

/** Two sets as one, all of `before` in front of `after`. */
export function join(before: SeqRanges, after: SeqRanges): SeqRanges {
  return before.length > 0 && before.at(-1) === after[0] ? [...before.slice(0, -1), ...after.slice(1)] : [...before, ...after];
}

/** The smallest seq such that the ranges hold at most `count` from there on; 0 if they hold no more in all. */
export function lastOf(ranges: SeqRanges, count: number): number {
  let left = count;
  for (let i = ranges.length - 2; i >= 0; i -= 2) {
    const length = (ranges[i + 1] ?? 0) - (ranges[i] ?? 0);
    if (length > left) return (ranges[i + 1] ?? 0) - left;
    left -= length;
  }
  return 0;
}
