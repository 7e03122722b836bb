/**
 * Finds the messages of a request in the log, by the checksums in its answer's receipt. They
 * name contents, not places, so they hold after a fork, an edit or a removal.
 */
import { hmac } from '@noble/hashes/hmac.js';
import { sha256 } from '@noble/hashes/sha2.js';
import { fromBase64 } from '../../../sdk/src/client/blobs.ts';
import type { Client } from '../../../sdk/src/client/client.ts';
import { hasCode } from '../../../sdk/src/client/errors.ts';
import type { ContextInfo, Message } from '../../../sdk/src/client/types.ts';
import type { JsonObject } from '../../../src/base/json.ts';
import { SUM_BYTES, type ItemSums } from '../../../src/messages/item-keys.ts';
import { keyedSum, type KeyedSum } from '../../../src/messages/keyed-sums.ts';
import { NOTES } from '../../../src/messages/notes.ts';
import { xteaSum } from '../../../src/messages/xtea-sums.ts';
import { ItemLog, sumOf, type ShownMessage, type StoredItem } from './item-log.ts';
import type { OwnRequest } from './own-requests.ts';

/** A record's key is looked for in so many sources of a fork. */
const SOURCES_MAX = 16;

/** A message that the model got. */
export interface HeldMessage {
  readonly context: string;
  readonly message: ShownMessage;
  /** Those that are known to have been sent. Programs may drop reasoning. */
  readonly parts: readonly object[];
  /** The request lacked some of its texts, calls or results. */
  readonly isPartial: boolean;
}

/** In the order of the request. Null: a message that the log lacks in this form. */
export type HeldMessages = readonly (HeldMessage | null)[];

/** The first message of an answer, and the version before it. */
type Place = Pick<Message, 'seq' | 'version' | 'inserted_at'>;

interface KeyedRecord extends ItemSums {
  readonly encrypt: KeyedSum;
}

interface Options {
  readonly info: ContextInfo;
  /** No later answer is asked for. */
  readonly toSeq: number;
  readonly signal?: AbortSignal | undefined;
}

/** Reads as much of the log as its requests need, once. All methods throw FastpacaError. */
export class RequestReader {
  readonly #client: Client;
  readonly #options: Options;
  readonly #log: ItemLog;
  readonly #infos = new Map<string, ContextInfo | null>();
  /** Checksum functions by their keys. */
  readonly #keyedSums = new Map<string, KeyedSum[]>();
  /** Of the conversation that has the history, if this one has only an exchange. */
  #continued: ItemLog | null | undefined;

  constructor(client: Client, options: Options) {
    this.#client = client;
    this.#options = options;
    this.#log = new ItemLog(client, { ...options, id: options.info.id });
  }

  /** Null if the answer has no record, as those of earlier releases, or its key was erased. */
  async messagesOf({ held, kept }: OwnRequest, answer: Place): Promise<HeldMessages | null> {
    if (held === undefined) return null;
    if (held === 'all') return this.#all(kept, answer);
    const encrypt = await this.#cipherOf(held);
    if (encrypt === null) return null;
    const record = { ...held, encrypt };
    let items = this.#match(record, answer);
    while (items.includes(null) && (await this.#readOlder())) items = this.#match(record, answer);
    if (items.includes(null)) items = this.#match(record, answer, await this.#added(answer));
    return byMessage(items);
  }

  /** A fork has the records of its source, but not the key. */
  async #cipherOf({ key }: ItemSums): Promise<KeyedSum | null> {
    let info: ContextInfo | null = this.#options.info;
    for (let i = 0; info !== null && i <= SOURCES_MAX; i++) {
      const own = info.checksum_key ?? '';
      const continued = await this.#infoOf(info.metadata['continues']);
      const ciphers = [[own], [own, continued?.checksum_key ?? '']].flatMap((keys) =>
        this.#keyedSumsOf(keys),
      );
      const cipher = ciphers.find((encrypt) => encrypt(0) === key);
      if (cipher !== undefined) return cipher;
      info = await this.#infoOf(info.forked_from?.id);
    }
    return null;
  }

  #keyedSumsOf(keys: readonly string[]): KeyedSum[] {
    const sums = this.#keyedSums.get(keys.join()) ?? [cachedSum(keys), xteaSum(keys)];
    this.#keyedSums.set(keys.join(), sums);
    return sums;
  }

  async #infoOf(id: unknown): Promise<ContextInfo | null> {
    if (typeof id !== 'string' || id === '') return null;
    const { signal } = this.#options;
    if (!this.#infos.has(id))
      this.#infos.set(id, await this.#client.context(id).info({ signal }).catch(orNone));
    return this.#infos.get(id) ?? null;
  }

  async #all(count: number, answer: Place): Promise<HeldMessages> {
    await this.#log.readAll();
    const context = this.#options.info.id;
    const found = this.#log.contents
      .filter((message) => wasCurrent(message, answer))
      .filter(({ seq }, i, all) => all[i - 1]?.seq !== seq)
      .map((message) => {
        // A fork has only the last content of an edited message.
        const isLater = (message.edited_at ?? '') > answer.inserted_at;
        return isLater ? null : { context, message, parts: message.parts, isPartial: false };
      });
    return [...Array.from({ length: count - found.length }, () => null), ...found];
  }

  async #readOlder(): Promise<boolean> {
    if (await this.#log.readOlder()) return true;
    const { info, signal } = this.#options;
    const id = info.metadata['continues'];
    if (typeof id === 'string' && this.#continued === undefined) {
      const other = await this.#infoOf(id);
      this.#continued = other && new ItemLog(this.#client, { id, toSeq: other.last_seq, signal });
    }
    return this.#continued?.readOlder() ?? false;
  }

  /** Of equal texts, it takes the nearest one before the request's next message. */
  #match(held: KeyedRecord, answer: Place, added: readonly StoredItem[] = []) {
    const own = this.#log.items.filter(({ message }) => (message.seq ?? 0) < answer.seq);
    const all = [...added, ...(this.#continued?.items ?? []), ...own];
    const places = new Map<number | null, number[]>();
    for (const [place, item] of all.entries()) {
      const sum = held.encrypt(item.sum);
      if (!places.has(sum)) places.set(sum, []);
      places.get(sum)?.push(place);
    }
    let next = all.length;
    const found = this.#sumsOf(held)
      .toReversed()
      .map((sum) => {
        const equal = places.get(sum) ?? [];
        const before = equal.filter((place) => place < next);
        const current = before.findLast((place) => wasCurrent(all[place]?.message ?? {}, answer));
        next = current ?? next;
        return all[current ?? before.at(-1) ?? equal[0] ?? -1] ?? null;
      });
    return found.toReversed();
  }

  /** Null for an item whose record is gone. */
  #sumsOf({ count, sums, after = -1 }: ItemSums): (number | null)[] {
    const view = new DataView(Uint8Array.from(fromBase64(sums)).buffer);
    const length = view.byteLength / SUM_BYTES;
    const own = Array.from({ length }, (_, i) => view.getUint32(SUM_BYTES * i));
    const record = this.#log.records.get(after) ?? this.#continued?.records.get(after);
    const earlier = record !== undefined && record.count < count ? this.#sumsOf(record) : [];
    return [...Array.from({ length: count - own.length }, (_, i) => earlier[i] ?? null), ...own];
  }

  /** All that a cut may add to a request: the stored window's summary and passages, and notes. */
  async #added({ version }: Place): Promise<StoredItem[]> {
    const { info, signal } = this.#options;
    const query = { at_version: version, attachments: 'links', signal } as const;
    const window = await this.#client.context(info.id).window(query).catch(orNone);
    const messages = window?.messages.filter(({ seq }) => seq === undefined) ?? [];
    const itemOf = (message: ShownMessage, item: JsonObject): StoredItem => {
      return { context: info.id, message, sum: sumOf(item), parts: message.parts, count: 1 };
    };
    const notes = Object.values(NOTES).map((text) => ({ parts: [{ type: 'text', text }] }));
    const texts = ['user', 'assistant', 'system'].flatMap((role) =>
      [...messages, ...notes].map((one) => itemOf({ ...one, role }, { role, content: one.parts })),
    );
    const mask = { role: 'tool', parts: [{ type: 'text', text: NOTES.mask }] };
    const masks = [...this.#log.callIds].map((call_id) =>
      itemOf(mask, { call_id, output: NOTES.mask }),
    );
    return [...texts, ...masks];
  }
}

/** Cached, because the log is matched again for each page and each answer. */
function cachedSum(keys: readonly string[]): KeyedSum {
  const sumOf = keyedSum(keys, (key, data) => hmac(sha256, new TextEncoder().encode(key), data));
  const sums = new Map<number, number>();
  return (crc) => {
    const sum = sums.get(crc) ?? sumOf(crc);
    sums.set(crc, sum);
    return sum;
  };
}

function wasCurrent({ seq, replaced_at_version: until }: Partial<Message>, answer: Place): boolean {
  return seq !== undefined && seq < answer.seq && (until === undefined || until > answer.version);
}

function byMessage(items: readonly (StoredItem | null)[]): HeldMessages {
  const messages: (HeldMessage | null)[] = [];
  let run: StoredItem[] = [];
  for (const [i, item] of items.entries()) {
    if (item === null) {
      messages.push(null);
      continue;
    }
    const { context, message, count } = item;
    run.push(item);
    if (run.length < count && items[i + 1]?.message === message) continue;
    const parts = run.flatMap((one) => one.parts);
    messages.push({ context, message, parts, isPartial: run.length < count });
    run = [];
  }
  return messages;
}

/** A conversation may be gone or beyond the key's rights, and a window may have erased messages. */
function orNone(error: unknown): null {
  const codes = ['context_not_found', 'context_purged', 'forbidden', 'invalid_request'] as const;
  if (codes.some((code) => hasCode(error, code))) return null;
  throw error;
}
