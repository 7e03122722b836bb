/** Names, creation, writes and erasure of contexts, for adapters that store many conversations. */
import type { Context } from '../client/context.ts';
import { ifExists } from './history.ts';
import type { AppendedList, ContextInfo, NewMessage, Settings } from '../client/types.ts';
import { jsonBytes } from './packing.ts';

/** Limits of one append, below those of the server. */
const BATCH = { messages: 500, parts: 4000, bytes: 8 * 1024 * 1024 };
const PARALLEL_CALLS = 16;

/** The first 32 hexadecimal digits of the SHA-256. */
export async function hashOf(text: string): Promise<string> {
  const hash = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(text));
  const digits = (byte: number): string => byte.toString(16).padStart(2, '0');
  return Array.from(new Uint8Array(hash, 0, 16), digits).join('');
}

/** A key as part of an id: short, without a colon, and readable if possible. */
export async function nameOf(key: string): Promise<string> {
  if (typeof key !== 'string') throw new TypeError(`An id must be a string, but is ${key}.`);
  return /^[\w.-]{1,64}$/.test(key) ? key : `~${await hashOf(key)}`;
}

/** The server refuses `.` and `..` as ids of messages. */
export async function messageIdOf(key: string): Promise<string> {
  return key === '.' || key === '..' ? `~${await hashOf(key)}` : nameOf(key);
}

/** Applies the settings to a context that is new, or whose id is used again after `erase`. */
export async function prepare(
  context: Context,
  settings: () => Settings | Promise<Settings>,
): Promise<ContextInfo> {
  const info = await ifExists(() => context.info(), undefined);
  return info !== undefined && info.message_count > 0 ? info : context.update(await settings());
}

/** Erases all messages, then removes all metadata but the `kept` fields. The id stays usable. */
export async function erase(context: Context, kept: readonly string[] = []): Promise<void> {
  await ifExists(async () => {
    await context.rewind(0, [], { erase: true });
    const { message_count, metadata } = await context.info();
    // Another writer may use the id again already.
    if (message_count > 0) return;
    const fields = Object.entries(metadata).filter(([field]) => kept.includes(field));
    await context.update({ metadata: Object.fromEntries(fields) });
  }, undefined);
}

/** Writes any number of messages. An id that is repeated keeps its place and gets the new content. */
export async function upsert(context: Context, messages: readonly NewMessage[]) {
  const places = new Map<NewMessage, AppendedList['messages'][number] | undefined>();
  const write = async (list: NewMessage[]): Promise<void> => {
    const answer = await context.append(list, { upsert: true });
    for (const [i, message] of list.entries()) places.set(message, answer.messages[i]);
  };
  let batch = { messages: [] as NewMessage[], parts: 0, bytes: 0 };
  for (const message of new Map(messages.map((each, i) => [each.id ?? i, each])).values()) {
    const [parts, bytes] = [message.parts?.length ?? 0, jsonBytes(message)];
    const fits =
      batch.messages.length < BATCH.messages &&
      batch.parts + parts <= BATCH.parts &&
      batch.bytes + bytes <= BATCH.bytes;
    if (!fits && batch.messages.length > 0) {
      await write(batch.messages);
      batch = { messages: [], parts: 0, bytes: 0 };
    }
    batch.messages.push(message);
    batch.parts += parts;
    batch.bytes += bytes;
  }
  if (batch.messages.length > 0) await write(batch.messages);
  return places;
}

/** Maps with a bounded number of calls at a time, and leaves out results that are null. */
export async function gather<T, R>(
  items: Iterable<T>,
  call: (item: T) => Promise<R | null>,
): Promise<R[]> {
  const all = [...items];
  const results: (R | null)[] = [];
  for (let at = 0; at < all.length; at += PARALLEL_CALLS) {
    results.push(...(await Promise.all(all.slice(at, at + PARALLEL_CALLS).map(call))));
  }
  return results.filter((result) => result !== null);
}
