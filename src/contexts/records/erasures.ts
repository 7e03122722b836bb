/** A context's erasures of messages: pending ones in the table `purging`, and complete ones in `erased`. */
import {
  ASCENDING,
  list,
  oneOf,
  record,
  row,
  UINT,
  withOptional,
  type ValueOf,
} from '../../base/codec.ts';
import { withRange, type SeqRanges } from '../../base/seq-ranges.ts';
import type { Rows, Write } from './tables.ts';

const RANGE = record({
  /** Of the context after the command that asked for it. */
  version: UINT,
  /** Messages from `fromSeq` up to, not including, `endSeq`. */
  fromSeq: UINT,
  endSeq: UINT,
  /** Replacements of compactions from this version on: they may summarise the messages. 0: also keys and open drafts. */
  sinceVersion: UINT,
});
/** `person`: the hash of the person whose erasure waits for this one. Needs POSITION_FORMAT. */
const PERSONS_RANGE = withOptional(RANGE, 'person', UINT);
/** The skeleton of erased messages (commands/people/skeletons.ts). `author` includes the kind. */
export const KEEPS = oneOf('kind', 'author');
export type Keeps = ValueOf<typeof KEEPS>;
/** `keeps`: needs TURN_FORMAT. */
const ERASURE = withOptional(PERSONS_RANGE, 'keeps', KEEPS, 1);
export interface ErasedRange extends ValueOf<typeof ERASURE> {}
export const { encode: encodeErasures, decode: decodeErasures } = row(list(ERASURE));

/** Erasures of one context that are under way; further ones are refused. */
export const ERASURES_MAX = 1000;

/** The context's erasures that are under way. */
export function erasuresOf(rows: Rows, context: string): readonly ErasedRange[] {
  return decodeErasures(rows.get('purging', context, '')) ?? [];
}

/** What a message keeps once the erasures under way are done. Undefined if none of them says. */
export function pendingKeeps(pending: readonly ErasedRange[], seq: number): Keeps | undefined {
  const covering = pending.filter(({ fromSeq, endSeq }) => fromSeq <= seq && seq < endSeq);
  return covering.some(({ keeps }) => keeps === 'kind') ? 'kind' : covering[0]?.keeps;
}

const ERASED = row(ASCENDING);

/**
 * The messages that are erased, or being erased. The nodes have no row of a trimmed one, and need
 * this to erase it again in an archive that went back.
 */
export function erasedSeqs(rows: Rows, context: string): SeqRanges {
  const header = rows.header(context);
  if (header === undefined || header.erasedVersion === 0) return [];
  let seqs: SeqRanges = ERASED.decode(rows.get('erased', context, '')) ?? [];
  for (const { fromSeq, endSeq } of header.erasing ? erasuresOf(rows, context) : []) {
    if (fromSeq < endSeq) seqs = withRange(seqs, fromSeq, endSeq);
  }
  return seqs;
}

/** Needs POSITION_FORMAT. */
export function erasedWrite(context: string, seqs: SeqRanges | null): Write {
  return { table: 'erased', context, key: '', value: seqs && ERASED.encode(seqs) };
}
