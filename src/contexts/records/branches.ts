/**
 * Branches: exchanges that were displaced when an application sent a different continuation of the
 * same history. Their messages are removed as by any rewind, so no window or summary has them.
 * `header.branches` lists their seqs, so that readers can tell them from other removed messages.
 *
 *   request                       current        branches
 *   "Hi", "Hello", "Book it"      1 2 3 4
 *   "Hi", "Hello", "A title?"     1 2 5 6        3 4
 *   goes on after "Book it"       1 2 7 8 9 10   5 6          7 and 8 are copies of 3 and 4
 *
 * A message leaves the list when a copy of it returns (turn-branches.ts), when it is erased, and
 * when a rewind takes back a message before it.
 */
import { minus, union, type SeqRanges } from '../../base/seq-ranges.ts';
import type { ContextHeader } from './context-record.ts';

/**
 * Limit of the seq ranges in `header.branches`; adjacent branches share a range. Beyond it the
 * oldest ranges are dropped, and their messages become ordinary removed messages.
 */
const RANGES_MAX = 4096;

export function withBranches(header: ContextHeader, seqs: SeqRanges): ContextHeader {
  return { ...header, branches: union(header.branches ?? [], seqs).slice(-2 * RANGES_MAX) };
}

/**
 * Unlists `seqs`. Adds no empty list to a header without one, as that would change its encoding.
 */
export function withoutBranches(header: ContextHeader, seqs: SeqRanges): ContextHeader {
  if (header.branches === undefined) return header;
  return { ...header, branches: minus(header.branches, seqs) };
}
