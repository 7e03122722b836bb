/** Finds the messages that a turn stores a second time, so that an erasure of one reaches both. */
import type { ItemMessage } from '../../providers/index.ts';
import type { StoredMessage, TurnWrite } from '../../service/index.ts';
import { itemsOf } from './history.ts';

/** A stored message to append again. Appends ignore its seq, and resolve the links to its files. */
export function copyOf({
  id,
  role,
  parts,
  metadata,
  seq,
  inserted_at,
}: StoredMessage): ItemMessage {
  return { id, role, parts, metadata, seq, inserted_at } as StoredMessage;
}

/** Pairs each of `added` with the stored message that it was made of, or with those of `removed` that it repeats. */
export function copiesAmong(
  removed: readonly StoredMessage[],
  added: readonly ItemMessage[],
): TurnWrite['copies'] {
  const copies = added.flatMap((message, index) =>
    'seq' in message ? [{ index, seq: Number(message.seq) }] : [],
  );
  if (removed.length === 0) return copies;
  const copied = new Set(copies.map(({ seq }) => seq));
  const others = removed.filter(({ seq }) => !copied.has(seq));
  // The last first, so that `pop` pairs equal texts in their order.
  const originals = Map.groupBy(keysOf(others).toReversed(), ({ key }) => key);
  for (const { key, owner: index } of keysOf(added)) {
    if ('seq' in (added[index] ?? {})) continue;
    const seq = others[originals.get(key)?.pop()?.owner ?? -1]?.seq;
    if (seq !== undefined) copies.push({ index, seq });
  }
  return copies.toSorted((a, b) => a.index - b.index);
}

/** Reasoning is no item of a history, so such a message is compared as it is written. */
function keysOf(messages: readonly ItemMessage[]): { key: string; owner: number }[] {
  return messages.flatMap((message, owner) => {
    const keys = itemsOf([message]).map(({ key }) => key);
    return (keys.length > 0 ? keys : [JSON.stringify(message.parts)]).map((key) => ({
      key,
      owner,
    }));
  });
}
