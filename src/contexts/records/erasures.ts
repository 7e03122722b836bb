/** A context's erasures of messages: pending in the table `purging`, complete in `erased`. */
import {
  ASCENDING,
  list,
  oneOf,
  Reader,
  record,
  row,
  UINT,
  withOptional,
  type ValueOf,
} from '../../base/codec.ts';
import { addRange, type SeqRanges } from '../../base/seq-ranges.ts';
import type { Rows, Write } from './tables.ts';

const RANGE = record({
  /** The context's version after the command that requested the erasure. */
  version: UINT,
  /** Messages from `fromSeq` up to, not including, `endSeq`. */
  fromSeq: UINT,
  endSeq: UINT,
  /**
   * The replacements of compactions from this version on are erased too, because they may summarise
   * the messages. 0 marks a `clear`, which also erases idempotency keys, calls and open drafts.
   */
  sinceVersion: UINT,
});
/** `person`: the hash of the person whose erasure waits for this one. Needs POSITION_FORMAT. */
const PERSONS_RANGE = withOptional(RANGE, 'person', UINT);
/**
 * The skeleton that an erased message keeps (commands/people/skeletons.ts): only its kind, or with
 * 'author' both its kind and its author.
 */
export const KEEPS = oneOf('kind', 'author');
export type Keeps = ValueOf<typeof KEEPS>;
/** `keeps`: needs TURN_FORMAT. */
const ERASURE = withOptional(PERSONS_RANGE, 'keeps', KEEPS, 1);
export interface ErasedRange extends ValueOf<typeof ERASURE> {}
export const { encode: encodeErasures, decode: decodeErasures } = row(list(ERASURE));

/** Limit of pending erasures per context. Further ones are refused. */
export const ERASURES_MAX = 1000;

/** The context's erasures that are under way. */
export function erasuresOf(rows: Rows, context: string): readonly ErasedRange[] {
  return decodeErasures(rows.get('purging', context, '')) ?? [];
}

/** The skeleton that a message keeps after its pending erasures; undefined if they name none. */
export function pendingKeeps(pending: readonly ErasedRange[], seq: number): Keeps | undefined {
  const covering = pending.filter(({ fromSeq, endSeq }) => fromSeq <= seq && seq < endSeq);
  return covering.some(({ keeps }) => keeps === 'kind') ? 'kind' : covering[0]?.keeps;
}

const ERASED = row(ASCENDING);

/**
 * The messages that are erased, or being erased. A trimmed message has no row on the nodes, so only
 * this list tells that it must be erased again if Postgres loses the erasure, as in a failover.
 */
export function erasedSeqs(rows: Rows, context: string): SeqRanges {
  const header = rows.header(context);
  if (header === undefined || header.erasedVersion === 0) return [];
  const seqs = [...(ERASED.decode(rows.get('erased', context, '')) ?? [])];
  for (const { fromSeq, endSeq } of header.erasing ? erasuresOf(rows, context) : []) {
    addRange(seqs, fromSeq, endSeq);
  }
  return seqs;
}

/** Stores the seqs of complete erasures, or deletes the row for null. Needs POSITION_FORMAT. */
export function erasedWrite(context: string, seqs: SeqRanges | null): Write {
  return { table: 'erased', context, key: '', value: seqs && ERASED.encode(seqs) };
}

/** The pending erasures during one command, which may list many. Each state is decoded once. */
export class PendingErasures {
  #last: { readonly value: Uint8Array; readonly erasures: readonly ErasedRange[] } | undefined;

  in(rows: Pick<Rows, 'get'>, context: string): readonly ErasedRange[] {
    const value = rows.get('purging', context, '');
    if (value === undefined) return [];
    if (this.#last?.value !== value) this.#last = { value, erasures: decodeErasures(value) ?? [] };
    return this.#last.erasures;
  }

  write(context: string, erasures: readonly ErasedRange[]): Write {
    this.#last = { value: encodeErasures(erasures), erasures };
    return { table: 'purging', context, key: '', value: this.#last.value };
  }
}

/** The number of pending erasures, without decoding them. */
export function countErasures(rows: Pick<Rows, 'get'>, context: string): number {
  const value = rows.get('purging', context, '');
  return value === undefined ? 0 : new Reader(value, 1).uint();
}
