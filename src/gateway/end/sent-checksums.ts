/** Checksums of the messages sent to the model. Readers match them against the log. */
import { crc32 } from 'node:zlib';
import { idKey, SUM_BYTES, type SentChecksums } from '../../messages/item-keys.ts';
import { keyedSum, type KeyedSum } from '../../messages/keyed-sums.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemKeysOf } from '../plan/history.ts';
import { itemId, namedId } from '../plan/item-references.ts';
import { hmac } from './hmac.ts';

/** Most checksums in one record. Older items of a longer history get none. */
const SUMS_MAX = 4096;
/**
 * A record usually lists only the items added since the previous record. At each multiple of this
 * many items it lists all again, because earlier records can be erased.
 */
const WHOLE_EVERY = 64;

export interface Recording {
  /** The `checksum_key` of each context that has messages of the request. */
  readonly keys: readonly string[];
  /** The checksums in the receipt of the answer that the request continues. */
  readonly before?: SentChecksums | undefined;
}

/**
 * Builds the record of checksums for an answer's receipt. An HMAC costs far more than a CRC, so
 * each item gets a CRC, and one HMAC over all CRCs is the history's digest. An item gets its own
 * HMAC only if the record lists it: usually just the items that `before` lacks.
 */
export function checksumsOf(messages: readonly ItemMessage[], { keys, before = 'all' }: Recording) {
  const crcs = crcsOf(messages);
  const count = crcs.length / SUM_BYTES;
  const sumOf = keyedSum(keys, hmac);
  const digestOf = (items: number) =>
    hmac(keys.join(''), crcs.subarray(0, SUM_BYTES * items)).readUInt32BE();
  const isExtension =
    before !== 'all' &&
    before.count < count &&
    before.count >= count - (count % WHOLE_EVERY) &&
    before.digest === digestOf(before.count);
  const first = Math.max(isExtension ? before.count : 0, count - SUMS_MAX);
  let listed: string | undefined;
  return {
    count,
    key: sumOf(0),
    digest: digestOf(count),
    // Computed lazily, because a cut or another attempt may replace this record before it is
    // stored.
    get sums(): string {
      return (listed ??= keyedList(crcs.subarray(SUM_BYTES * first), sumOf));
    },
    ...(isExtension && { after: before.digest }),
  };
}

function keyedList(crcs: Buffer, sumOf: KeyedSum): string {
  const sums = Buffer.alloc(crcs.length);
  for (let at = 0; at < sums.length; at += SUM_BYTES)
    sums.writeUInt32BE(sumOf(crcs.readUInt32BE(at)), at);
  return sums.toString('base64');
}

function crcsOf(messages: readonly ItemMessage[]): Buffer {
  const items = messages.flatMap(keysOf);
  const crcs = Buffer.alloc(SUM_BYTES * items.length);
  for (const [i, item] of items.entries()) crcs.writeUInt32BE(crc32(item), SUM_BYTES * i);
  return crcs;
}

function keysOf(message: ItemMessage): string[] {
  const keys = namedId(message) === undefined ? itemKeysOf([message]) : [];
  const id = itemId(message);
  return keys.length === 0 && id !== undefined ? [idKey(id)] : keys;
}
