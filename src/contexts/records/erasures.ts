/** The row of the table `purging` that lists a context's pending erasures of messages. */
import { list, record, row, UINT, type ValueOf } from '../../base/codec.ts';
import type { Rows } from './tables.ts';

const ERASURE = record({
  /** Of the context after the command that asked for it. */
  version: UINT,
  /** Messages from `fromSeq` up to, not including, `endSeq`. */
  fromSeq: UINT,
  endSeq: UINT,
  /** Replacements of compactions from this version on: they may summarise the messages. 0: also keys and open drafts. */
  sinceVersion: UINT,
});
export interface ErasedRange extends ValueOf<typeof ERASURE> {}
export const { encode: encodeErasures, decode: decodeErasures } = row(list(ERASURE));

/** Erasures of one context that are under way; further ones are refused. */
export const ERASURES_MAX = 1000;

/** The context's erasures that are under way. */
export function erasuresOf(rows: Rows, context: string): readonly ErasedRange[] {
  return decodeErasures(rows.get('purging', context, '')) ?? [];
}
