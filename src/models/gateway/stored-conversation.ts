/** Brings a context's log in line with a request of the gateway, and reads what it has stored. */
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { ApiError, nullOn } from '../../base/errors.ts';
import type { ClientName } from '../../base/fair-queue.ts';
import type { JsonObject } from '../../base/json.ts';
import { MESSAGES_MAX } from '../../base/message-limits.ts';
import { placeOfResponse } from '../../base/response-ids.ts';
import { speakerNamed } from '../../base/roles.ts';
import { invalid } from '../../base/validation.ts';
import { plainId } from '../../contexts/index.ts';
import type { ItemMessage } from '../../providers/index.ts';
import { splitWindow, type ContextService } from '../../service/index.ts';
import type { Turn } from './call.ts';
import * as history from './history.ts';
import type { Answer, Protocol } from './protocol.ts';

/** Member of the metadata of the last message of an answer. */
export const RECEIPT = 'fastpaca_answer';
/** Messages that are read beyond the number of those in the request. */
const SLACK = 16;
/** A history that begins further back is not found. */
const SEARCHED_MAX = 50_000;
const PROMPT_MAX = 64;

export interface Receipt {
  /** Digest of the request. */
  readonly request: string;
  /** Of its Idempotency-Key. */
  readonly key?: string | undefined;
  /** Messages of the request, if it had the whole history. */
  readonly history?: number | undefined;
  /** Messages of the answer. */
  readonly count: number;
  readonly isComplete: boolean;
  readonly head: JsonObject;
}

export interface Stored extends ItemMessage {
  readonly seq: number;
  readonly inserted_at: string;
}

export function receiptOf(message: Stored | undefined): Receipt | undefined {
  return message?.metadata?.[RECEIPT] as Receipt | undefined;
}

export class StoredConversation {
  readonly context: string;
  /** The newest messages that were read, without the system prompt. */
  log: Stored[] = [];
  /** The log's last seq before the request's new messages, and its version after them. */
  keptSeq = 0;
  version = 0;
  /** The request has all that the log has. */
  isSentWhole = false;
  /** Messages of the log then. They may be more than the request's, which may lack reasoning. */
  count = 0;
  readonly #store: ContextService;
  readonly #client: ClientName;
  #prompt: Stored[] = [];
  #isAllRead = false;
  /** Messages that the request has stored. */
  readonly #added: { readonly seq: number }[] = [];

  constructor(store: ContextService, context: string, client: ClientName) {
    this.#store = store;
    this.context = context;
    this.#client = client;
  }

  /** Reads the system prompt, and enough of the newest messages for a request of `count`. */
  async read(count: number): Promise<void> {
    [this.log, this.#isAllRead] = [[], false];
    const [first] = await Promise.all([this.#page(1, 4), this.#readBack(count + SLACK)]);
    this.#prompt = promptOf(
      first.every(isSystem) && first.length === 4 ? await this.#page(1, PROMPT_MAX) : first,
    );
    this.log = this.log.filter(({ seq }) => seq > (this.#prompt.at(-1)?.seq ?? 0));
  }

  /** The stored answer that ends with this message of `messages`. */
  async answerAt(messages: readonly Stored[], index: number): Promise<Answer> {
    const { count = 1, head = {} } = receiptOf(messages[index]) ?? {};
    const query = { offset: 0, limit: count, toSeq: messages[index]?.seq ?? 0 };
    const answer = await this.#store.tail(this.context, query, 'linearizable', this.#client);
    const own = await messagesIn(
      this.#store.attachments.renderTail(this.context, answer, 'inline'),
    );
    return { head, messages: own.filter(({ parts }) => parts.length > 0) };
  }

  /** The messages of a response, and those of its input before them. Throws ApiError not_found. */
  async response(id: string): Promise<Stored[]> {
    const place = placeOfResponse(id);
    for (let limit = SLACK; place?.context === plainId(this.context) && limit <= 4096; limit *= 4) {
      const page = (await this.#page(place.seq, limit).catch(nullOn('context_not_found'))) ?? [];
      // Copies of older answers may come first: a new system prompt moves them.
      const last = page.findIndex((message) => receiptOf(message)?.head['id'] === id);
      if (last !== -1)
        return page.slice(page.slice(0, last).findLastIndex(receiptOf) + 1, last + 1);
      if (page.length < limit) break;
    }
    throw new ApiError(
      'not_found',
      'There is no such response. It was deleted or rewound, or is of another conversation.',
    );
  }

  /** Replaces each `item_reference` by its item. Throws ApiError invalid_request. */
  async resolve(sent: readonly ItemMessage[]): Promise<ItemMessage[]> {
    if (!sent.some(isReference)) return [...sent];
    const find = (): Map<unknown, Stored> =>
      new Map(this.log.map((message) => [message.id, message]));
    let known = find();
    if (sent.some((message) => isReference(message) && !known.has(message.id))) {
      await this.#readBack(SEARCHED_MAX);
      known = find();
    }
    return sent.map((message, i) => {
      const found = isReference(message) ? known.get(message.id) : message;
      if (found !== undefined) return found === message ? message : copyOf(found as Stored);
      throw invalid(
        `input[${i}]`,
        `The item_reference input[${i}] names no item of this conversation.`,
      );
    });
  }

  /** Stores what is new in a request. `afterSeq`: the request goes on from this message. */
  async store(sent: readonly ItemMessage[], turn: Turn, afterSeq?: number): Promise<void> {
    const { mode } = turn;
    const prompt = mode === 'new' && this.log.length > 0 ? [] : promptOf(sent);
    const messages = sent.slice(prompt.length);
    const items = history.itemsOf(messages);
    const { kept, known, log } = await this.#overlap(items, mode, afterSeq);
    const keptCount = kept === log.length ? this.log.length : (log[kept - 1]?.owner ?? -1) + 1;
    const added = messages.slice((items[known - 1]?.owner ?? -1) + 1);
    const lastKept = this.log[keptCount - 1] ?? this.#prompt.at(-1);
    this.isSentWhole =
      this.#isAllRead && kept === known && (prompt.length > 0 || this.#prompt.length === 0);
    this.count = prompt.length + keptCount + added.length;
    this.keptSeq =
      keptCount > 0 || this.#isAllRead ? (lastKept?.seq ?? 0) : (this.log[0]?.seq ?? 1) - 1;
    if (prompt.length > this.#prompt.length) {
      await this.#readBack(MESSAGES_MAX + 1);
      const older = this.log.filter(({ seq }) => seq <= this.keptSeq).map(copyOf);
      if (!this.isSentWhole && (!this.#isAllRead || older.length + prompt.length > MESSAGES_MAX)) {
        throw invalid(
          'messages',
          `A system prompt cannot be added to a conversation of more than ${MESSAGES_MAX} messages.`,
        );
      }
      const isEmpty = this.log.length + this.#prompt.length === 0;
      if (!isEmpty) assertMayChange(turn);
      await this.#write(
        [...prompt, ...(this.isSentWhole ? messages : [...older, ...added])],
        isEmpty ? null : 0,
      );
      if (this.isSentWhole) this.count = sent.length;
      this.keptSeq = older.length === 0 ? 0 : Infinity;
      return;
    }
    for (const [i, { seq, role, parts }] of (prompt.length === 0 ? [] : this.#prompt).entries()) {
      const [message, name] = [prompt[i], { seq, id: '' }];
      if (JSON.stringify([role, parts]) === JSON.stringify([message?.role, message?.parts]))
        continue;
      assertMayChange(turn);
      if (message === undefined) await this.remove([name]);
      else await this.#store.replaceMessage(this.context, name, json({ message }), this.#client);
    }
    if (keptCount < this.log.length) assertMayChange(turn);
    await this.#write(added, keptCount < this.log.length ? this.keptSeq : null);
  }

  /** Takes back the new messages. Else a message that the upstream refuses would spoil all later turns. */
  async takeBack(): Promise<void> {
    const [first] = this.#added;
    if (first === undefined || this.keptSeq === Infinity) return;
    const rewound = this.#rewind({ to_seq: first.seq - 1, if_version: this.version });
    if ((await rewound.catch(nullOn('conflict'))) !== null) return;
    // Others have written meanwhile, and their messages stay.
    await this.remove(this.#added);
  }

  /** Oldest first, so that a repeated call still finds an answer's receipt. */
  async remove(messages: readonly { readonly seq: number }[]): Promise<void> {
    const options = { ifVersion: -1, erase: false };
    for (const { seq } of messages)
      await this.#store.removeMessage(this.context, { seq, id: '' }, options);
  }

  /** The window's members as JSON texts, and its other fields. */
  async window({ format, member }: Protocol, budgetTokens: number | null = null) {
    const query = {
      provider: format,
      budgetTokens,
      full: false,
      ifVersion: null,
      atVersion: null,
      ifNoneMatch: null,
    };
    const freshness =
      this.version > 0 && budgetTokens === null ? { afterVersion: this.version } : 'linearizable';
    const answer = await this.#store.window(this.context, query, freshness, this.#client);
    return splitWindow(
      await bytesOf(this.#store.attachments.render(this.context, answer, 'inline')),
      member,
    );
  }

  async #overlap(sent: readonly history.Item[], mode: Turn['mode'], afterSeq: number | undefined) {
    let log = history.itemsOf(this.log);
    if (afterSeq !== undefined) {
      while (!this.#isAllRead && (this.log[0]?.seq ?? 0) > afterSeq)
        await this.#readBack(4 * this.log.length);
      log = history.itemsOf(this.log);
      const from = log.findLastIndex(({ owner }) => (this.log[owner]?.seq ?? 0) <= afterSeq) + 1;
      return { log, ...history.overlapFrom(log, sent, from) };
    }
    const hasAnswer = sent.some(({ isAnswer }) => isAnswer);
    if (mode === 'new' || (mode === 'any' && !hasAnswer))
      return { log, ...history.overlapOfNew(log, sent) };
    // A program that has sent its whole history, and now sends no more, has gone back in it.
    const before = receiptOf(this.log.findLast(receiptOf))?.history ?? 0;
    const isBack = (sent.at(-1)?.owner ?? 0) + 1 <= before;
    const tail = mode === 'whole' || isBack ? null : history.overlapOfTail(log, sent);
    if (tail !== null) return { log, ...tail };
    if (await this.#readBack(SEARCHED_MAX)) log = history.itemsOf(this.log);
    if (mode === 'whole' || (isBack && history.opensLog(log, sent)))
      return { log, ...history.overlapFrom(log, sent, 0) };
    return { log, ...(history.overlapOfTail(log, sent) ?? history.overlapOfChanged(log, sent)) };
  }

  /** Reads older messages until there are `count`. False if there were none to read. */
  async #readBack(count: number): Promise<boolean> {
    const before = this.log.length;
    for (let limit = MESSAGES_MAX; !this.#isAllRead && this.log.length < count;) {
      limit = Math.min(limit, count - this.log.length);
      const query = { offset: 0, limit, toSeq: (this.log[0]?.seq ?? Number.MAX_SAFE_INTEGER) - 1 };
      const tail = this.#store.tail(this.context, query, 'linearizable', this.#client);
      const answer = await (limit > 1 ? tail.catch(nullOn('payload_too_large')) : tail);
      if (answer === null) {
        limit >>= 1;
        continue;
      }
      const page = await messagesIn(
        this.#store.attachments.renderTail(this.context, answer, 'links'),
      );
      this.log = page.filter(({ seq }) => seq > (this.#prompt.at(-1)?.seq ?? 0)).concat(this.log);
      this.#isAllRead =
        page.length < limit || (page[0]?.seq ?? 0) <= (this.#prompt.at(-1)?.seq ?? 1);
    }
    return this.log.length > before;
  }

  async #page(fromSeq: number, limit: number): Promise<Stored[]> {
    const query = { fromSeq, toSeq: null, afterVersion: null, limit };
    const answer = await this.#store.messages(this.context, query, 'linearizable', this.#client);
    return messagesIn(this.#store.attachments.render(this.context, answer, 'inline'));
  }

  #rewind(request: object) {
    const options = { idempotencyKey: null, erase: false };
    return this.#store.rewind(this.context, json(request), options, this.#client);
  }

  /** `toSeq`: first takes back all after it. */
  async #write(all: readonly ItemMessage[], toSeq: number | null): Promise<void> {
    for (let at = 0; at < all.length || (at === 0 && toSeq !== null); at += MESSAGES_MAX) {
      const { body } = await withFreeIds(all.slice(at, at + MESSAGES_MAX), (messages) =>
        at === 0 && toSeq !== null
          ? this.#rewind({ to_seq: toSeq, messages })
          : this.#store.append(this.context, json({ messages }), null, this.#client),
      );
      const { version, messages } = JSON.parse(body);
      this.version = version;
      this.#added.push(...messages);
    }
  }
}

/** Some servers repeat the ids of their items. Such messages are stored without theirs. */
export async function withFreeIds<T>(
  messages: readonly ItemMessage[],
  write: (messages: readonly ItemMessage[]) => Promise<T>,
): Promise<T> {
  const unnamed = () => messages.map(({ id: _, ...message }) => message);
  return write(messages).catch((error: unknown) => {
    const isTaken =
      error instanceof ApiError &&
      (error.code === 'message_exists' || String(error.fields['path']).endsWith('.id'));
    return isTaken ? write(unnamed()) : Promise.reject(error);
  });
}

export function assertMayChange({ rights }: Turn): void {
  if (rights.includes('write')) return;
  throw new ApiError('forbidden', 'Changing stored messages needs the right "write".');
}

export function isSystem({ role }: ItemMessage): boolean {
  return speakerNamed(role) === 'system';
}

function promptOf<T extends ItemMessage>(messages: readonly T[]): T[] {
  const end = messages.findIndex((message) => !isSystem(message));
  return messages.slice(0, Math.min(PROMPT_MAX, end === -1 ? messages.length : end));
}

export function isReference({ parts }: ItemMessage): boolean {
  return parts[0]?.['type'] === 'item_reference';
}

/** A stored message as an append takes it. Its files are links, which appends resolve. */
function copyOf({ id, role, parts, metadata, inserted_at }: Stored): ItemMessage {
  return { id, role, parts, metadata, inserted_at } as ItemMessage;
}

async function bytesOf(body: Buffer | Readable): Promise<Buffer> {
  return Buffer.isBuffer(body) ? body : buffer(body);
}

async function messagesIn(page: Buffer | Readable): Promise<Stored[]> {
  return JSON.parse(String(await bytesOf(page))).messages;
}

function json(value: unknown): Buffer {
  return Buffer.from(JSON.stringify(value));
}
