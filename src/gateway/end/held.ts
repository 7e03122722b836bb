/** Checksums of the messages sent to the model. Readers match them against the log. */
import { crc32 } from 'node:zlib';
import { idKey, SUM_BYTES, type Held } from '../../messages/item-keys.ts';
import { keyedSum } from '../../messages/keyed-sums.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from '../plan/history.ts';
import { itemId, namedId } from '../plan/item-references.ts';

/** Checksums in one record. Older items are unknown. */
const SUMS_MAX = 4096;
/** A growing history is recorded whole after so many items, because earlier records can be erased. */
const WHOLE_EVERY = 64;

export interface Recording {
  /** The `checksum_key` of each context that has messages of the request. */
  readonly keys: readonly string[];
  /** Of the answer that the request goes on from. */
  readonly before?: Held | undefined;
}

export function heldOf(messages: readonly ItemMessage[], { keys, before = 'all' }: Recording) {
  const encrypt = keyedSum(keys);
  const items = messages.flatMap(keysOf);
  const all = Buffer.alloc(SUM_BYTES * items.length);
  for (const [i, item] of items.entries()) all.writeUInt32BE(encrypt(crc32(item)), SUM_BYTES * i);
  const from = (index: number) => {
    const start = SUM_BYTES * Math.max(index, items.length - SUMS_MAX);
    const sums = all.toString('base64', start);
    return { count: items.length, key: encrypt(0), digest: crc32(all), sums };
  };
  if (before === 'all' || before.count >= items.length) return from(0);
  if (before.count < items.length - (items.length % WHOLE_EVERY)) return from(0);
  if (before.digest !== crc32(all.subarray(0, SUM_BYTES * before.count))) return from(0);
  return { ...from(before.count), after: before.digest };
}

function keysOf(message: ItemMessage): string[] {
  const items = namedId(message) === undefined ? itemsOf([message]) : [];
  const id = itemId(message);
  return items.length === 0 && id !== undefined ? [idKey(id)] : items.map(({ key }) => key);
}
