/** Records which messages the model got. It reads nothing: whoever asks finds them in the log. */
import { crc32 } from 'node:zlib';
import { idKey, SUM_BYTES, type Held } from '../../base/parts/item-keys.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { itemsOf } from '../plan/history.ts';
import { itemId, namedId } from '../plan/item-references.ts';

/** Checksums in one record. Older items are unknown. */
const SUMS_MAX = 4096;
/** A growing history is recorded whole after so many items, because earlier records can be erased. */
const WHOLE_EVERY = 64;

/** `before`: of the answer that the request goes on from. */
export function heldOf(messages: readonly ItemMessage[], before: Held = 'all'): Held {
  const keys = messages.flatMap(keysOf);
  const all = Buffer.alloc(SUM_BYTES * keys.length);
  for (const [i, key] of keys.entries()) all.writeUInt32BE(crc32(key), SUM_BYTES * i);
  const from = (index: number) => {
    const start = SUM_BYTES * Math.max(index, keys.length - SUMS_MAX);
    return { count: keys.length, digest: crc32(all), sums: all.toString('base64', start) };
  };
  if (before === 'all' || before.count >= keys.length) return from(0);
  if (before.count < keys.length - (keys.length % WHOLE_EVERY)) return from(0);
  if (before.digest !== crc32(all.subarray(0, SUM_BYTES * before.count))) return from(0);
  return { ...from(before.count), after: before.digest };
}

function keysOf(message: ItemMessage): string[] {
  const items = namedId(message) === undefined ? itemsOf([message]) : [];
  const id = itemId(message);
  return items.length === 0 && id !== undefined ? [idKey(id)] : items.map(({ key }) => key);
}
