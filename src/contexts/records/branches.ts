/**
 * Branches: exchanges that another request has displaced at an application's URL. Their messages
 * are removed like those of any rewind, so no window or summary has them. `header.branches` lists
 * their seqs for the readers that still find them.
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

/** Adjacent branches share a range. Beyond this number, the oldest are merely removed messages. */
const RANGES_MAX = 4096;

export function withBranches(header: ContextHeader, seqs: SeqRanges): ContextHeader {
  return { ...header, branches: union(header.branches ?? [], seqs).slice(-2 * RANGES_MAX) };
}

/** A header that never had branches keeps its bytes. */
export function withoutBranches(header: ContextHeader, seqs: SeqRanges): ContextHeader {
  if (header.branches === undefined) return header;
  return { ...header, branches: minus(header.branches, seqs) };
}
