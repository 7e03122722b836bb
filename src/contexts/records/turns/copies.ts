/**
 * The table `copies`. The log only grows at its end, so a turn that changes an early message, or
 * puts a system prompt before the first, stores the later ones again. This row links each copy to
 * its original, so that the erasure of one reaches the other.
 */
import { list, record, row, UINT } from '../../../base/codec.ts';
import { addRange, minus, within, type SeqRanges } from '../../../base/seq-ranges.ts';
import type { Rows, Write } from '../tables.ts';

/** `count` messages from `copy` on repeat those from `original` on. */
const RUNS = row(list(record({ original: UINT, copy: UINT, count: UINT })));

/** Limit of runs per context, as one erasure command follows them all. The oldest are dropped. */
const RUNS_MAX = 4096;

export interface Copy {
  readonly original: number;
  readonly copy: number;
}

/** The row with these copies added. */
export function copiesWrite(rows: Rows, context: string, copies: readonly Copy[]): Write {
  const runs = [...(RUNS.decode(rows.get('copies', context, '')) ?? [])];
  for (const { original, copy } of copies) {
    const last = runs.at(-1);
    const goesOn =
      last && original === last.original + last.count && copy === last.copy + last.count;
    if (goesOn) runs[runs.length - 1] = { ...last, count: last.count + 1 };
    else runs.push({ original, copy, count: 1 });
  }
  return { table: 'copies', context, key: '', value: RUNS.encode(runs.slice(-RUNS_MAX)) };
}

/** The other messages that have the content of those in `seqs`: their originals, and all copies. */
export function copiesOf(rows: Rows, context: string, seqs: SeqRanges): SeqRanges {
  const runs = RUNS.decode(rows.get('copies', context, '')) ?? [];
  const found = [...seqs];
  const follow = (from: number, to: number, count: number): void => {
    const met = within(found, from, from + count).map((seq) => seq - from + to);
    for (let i = 0; i < met.length; i += 2) addRange(found, met[i] ?? 0, met[i + 1] ?? 0);
  };
  // Runs are sorted by the seq of the copy. So a backward pass finds the first original, even
  // through copies of copies, and a forward pass then finds all its copies.
  for (const { original, copy, count } of runs.toReversed()) follow(copy, original, count);
  for (const { original, copy, count } of runs) follow(original, copy, count);
  return minus(found, seqs);
}
