/**
 * Idempotency: the first answer to each keyed append, kept for 24 hours or the context's newest 10,000 keyed writes,
 * whichever is shorter. A ring of the keys in order of writing tells which ones to delete, a few with each keyed write.
 */
import { BYTES, STRING, UINT, list, record, row } from '../../base/codec.ts';
import type { ValueOf } from '../../base/codec.ts';
import type { Target } from './outcome.ts';
import type { Write } from './tables.ts';

export const KEYED_MAX = 10_000;
export const KEYED_AGE_MS_MAX = 24 * 3600 * 1000;
/** Expired entries removed by one keyed write; more than one, so that a backlog shrinks. */
const EXPIRED_PER_WRITE = 4;

const KEYED_ANSWER = record({
  /** Position in the ring; the context's keyed writes are numbered from 1. */
  position: UINT,
  stampMs: UINT,
  digest: BYTES,
  firstSeq: UINT,
  firstVersion: UINT,
  tokens: list(UINT),
  /** Empty where the messages follow firstSeq. */
  seqs: list(UINT),
  versions: list(UINT),
});
export interface KeyedAnswer extends ValueOf<typeof KEYED_ANSWER> {}
export const { encode: encodeKeyed, decode: decodeKeyed } = row(KEYED_ANSWER);
const { encode: encodeRing, decode: decodeRing } = row(record({ stampMs: UINT, key: STRING }));

export function keyOfRingRow(value: Uint8Array): string | undefined {
  return decodeRing(value)?.key;
}

/** The first answer under this key, if it has not expired. */
export function findAnswer(target: Target, key: string): KeyedAnswer | null {
  const { keyedNewest, keyedOldest } = target.header;
  if (keyedNewest < keyedOldest) return null;
  const found = storedAnswer(target, key);
  return found === null || found.position < keyedOldest || isExpired(target, found, keyedNewest) ? null : found;
}

/** The writes that store the answer under its key and delete a few expired ones, and the new bounds of the ring. */
export function rememberAnswer(target: Target, key: string, given: Omit<KeyedAnswer, 'position' | 'stampMs'>): { writes: Write[]; ring: { keyedNewest: number; keyedOldest: number } } {
  const { rows, context, stampMs, header } = target;
  const position = header.keyedNewest + 1;
  const writes: Write[] = [];
  writes.push({ table: 'keyed', context, key, value: encodeKeyed({ ...given, position, stampMs }) });
  writes.push({ table: 'keyedRing', context, key: position, value: encodeRing({ stampMs, key }) });
  let oldest = header.keyedOldest;
  for (let i = 0; i < EXPIRED_PER_WRITE && oldest < position; i++, oldest++) {
    const entry = decodeRing(rows.get('keyedRing', context, oldest));
    if (entry !== null && !isExpired(target, { position: oldest, stampMs: entry.stampMs }, position)) break;
    writes.push({ table: 'keyedRing', context, key: oldest, value: null });
    if (entry === null || entry.key === key) continue;
    // A key that was used again since has a newer position, and its answer stays.
    const newest = storedAnswer(target, entry.key)?.position;
    if (newest === oldest) writes.push({ table: 'keyed', context, key: entry.key, value: null });
  }
  return { writes, ring: { keyedNewest: position, keyedOldest: oldest } };
}

function isExpired({ stampMs }: Target, entry: { readonly position: number; readonly stampMs: number }, newest: number): boolean {
  return newest - entry.position >= KEYED_MAX || stampMs - entry.stampMs > KEYED_AGE_MS_MAX;
}

function storedAnswer({ rows, context }: Target, key: string): KeyedAnswer | null {
  return decodeKeyed(rows.get('keyed', context, key));
}
