/** A log that is read from its end, with the checksums by which records name its texts, calls and results. */
import type { Client } from '../../../sdk/src/client/client.ts';
import type { Message } from '../../../sdk/src/client/types.ts';
import type { JsonObject } from '../../../src/base/json.ts';
import { idKey, itemKey, type ItemSums } from '../../../src/messages/item-keys.ts';
import { keepSpelling } from '../../../src/messages/message-texts.ts';
import { speakerNamed } from '../../../src/messages/roles.ts';
import { requestNoteOf } from './own-requests.ts';

const PAGE = 500;
/** Beyond so many messages only the first page is read, which has the system prompt and the task. */
const READ_MAX = 10_000;

/** A summary, recalled passages and a note have no seq. */
export type ShownMessage = Pick<Message, 'role' | 'parts'> & Partial<Message>;

export interface StoredItem {
  readonly context: string;
  readonly message: ShownMessage;
  readonly sum: number;
  readonly parts: readonly object[];
  /** So many items make its message. */
  readonly count: number;
}

interface Query {
  readonly id: string;
  readonly toSeq: number;
  readonly signal?: AbortSignal | undefined;
}

interface Page {
  readonly messages: Message[];
  readonly next_seq: number | null;
}

export class ItemLog {
  /** Oldest first, with removed messages and the contents before edits. */
  contents: readonly Message[] = [];
  items: readonly StoredItem[] = [];
  /** By digest. */
  readonly records = new Map<number, ItemSums>();
  readonly callIds = new Set<unknown>();
  readonly #client: Client;
  readonly #query: Query;
  /** The newest message that is not read yet. */
  #unread: number;

  constructor(client: Client, query: Query) {
    this.#client = client;
    this.#query = query;
    this.#unread = query.toSeq;
  }

  async readAll(): Promise<void> {
    while (this.#unread > 0) await this.readOlder();
  }

  /** False if all was read before. */
  async readOlder(): Promise<boolean> {
    if (this.#unread < 1) return false;
    const { id, toSeq } = this.#query;
    const to = toSeq - this.#unread < READ_MAX ? this.#unread : Math.min(PAGE, this.#unread);
    const from = Math.max(1, to - PAGE + 1);
    const stored = await this.#read(from, to, 'stored');
    const converted = await this.#read(from, to, 'items');
    const plain = new Map(converted.map((message) => [nameOf(message), message.parts]));
    const items = stored.flatMap((one) => itemsOf(id, one, plain.get(nameOf(one)) ?? []));
    for (const message of stored) {
      const held = requestNoteOf(message)?.request.held;
      if (typeof held === 'object') this.records.set(held.digest, held);
    }
    for (const item of converted.flatMap(({ parts }) => parts)) {
      if ('call_id' in item) this.callIds.add(item['call_id']);
    }
    this.contents = [...stored, ...this.contents];
    this.items = [...items, ...this.items];
    this.#unread = from - 1;
    return true;
  }

  async #read(from: number, to: number, parts: 'stored' | 'items'): Promise<Message[]> {
    const { id, signal } = this.#query;
    const path = `/contexts/${encodeURIComponent(id)}/messages`;
    const form = { limit: PAGE, include: 'all', attachments: 'links', parts };
    const messages: Message[] = [];
    for (let next: number | null = from; next !== null && next <= to;) {
      const query = { ...form, from_seq: next, to_seq: to };
      const page: Page = await this.#client.request({ path, query, signal, reviver: keepSpelling });
      messages.push(...page.messages);
      next = page.next_seq;
    }
    return messages;
  }
}

/** Tells the contents of one message apart. */
function nameOf({ seq, replaced_at_version: until }: Message): string {
  return `${seq} ${until}`;
}

function itemsOf(context: string, message: Message, plain: readonly JsonObject[]): StoredItem[] {
  const { role, parts } = message;
  // Only the provider has its content.
  if (parts[0]?.type === 'item_reference') return [];
  const keyed = plain.filter((item) => itemKey(item) !== '');
  const id = message.id ?? parts[0]?.['id'];
  const wholeKeys = typeof id === 'string' ? [idKey(id)] : [];
  if (keyed.length === 0 && parts.every(({ type }) => type.includes('text')))
    wholeKeys.push(speakerNamed(role));
  return [
    ...wholeKeys.map((key) => ({ context, message, sum: crc32(key), parts, count: 1 })),
    ...keyed.map((item) => {
      const own = item['type'] === 'message' ? (item['content'] as object[]) : [item];
      return { context, message, sum: sumOf(item), parts: own, count: keyed.length };
    }),
  ];
}

export function sumOf(item: JsonObject): number {
  return crc32(itemKey(item));
}

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  return crc;
});

/** As zlib's, which browsers lack. */
function crc32(text: string): number {
  let crc = ~0;
  for (const byte of new TextEncoder().encode(text))
    crc = (CRC_TABLE[(crc ^ byte) & 0xff] ?? 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}
