/**
 * Reads for this node's own use. A replica answers with values; only messages arrive as JSON, which
 * is how they are stored.
 */
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { parseExact } from '../base/exact-json.ts';
import { ByteSlices } from '../base/pause.ts';
import type { ClientName } from '../base/fair-queue.ts';
import { splitList, type MessageList } from '../ingest/index.ts';
import type { ItemMessage } from '../providers/index.ts';
import type { AttachmentForm, Attachments } from './attachments.ts';
import {
  type ChangeTimes,
  type ContextInfo,
  type Freshness,
  type MessagesQuery,
  type OpenDraft,
  type WindowFields,
} from '../queries/index.ts';
import { type Reads } from '../reads/index.ts';

export interface StoredMessage extends ItemMessage {
  readonly seq: number;
  readonly version: number;
  readonly inserted_at: string;
  readonly edited_at?: string;
  readonly token_count?: number;
  readonly author?: string;
  /** Only in a page with `all`: the message is no longer current. */
  readonly replaced_at_version?: number;
  readonly erased?: true;
}

export interface WindowParts {
  readonly fields: WindowFields;
  readonly messages: MessageList;
}

/** The member that has the messages, by the format of a window. */
const MEMBERS = { openai: 'messages', 'openai-responses': 'input', anthropic: 'messages' } as const;
export type WindowFormat = keyof typeof MEMBERS;

interface WindowChoice {
  readonly format: WindowFormat;
  /** The window's budget; null for the context's own. */
  readonly budgetTokens: number | null;
  /** The version to read; null for the present one. */
  readonly atVersion: number | null;
  /** Asks for `cache_due`. */
  readonly autoCache?: boolean | undefined;
}

interface PageRange extends Pick<MessagesQuery, 'fromSeq' | 'limit' | 'all' | 'only' | 'bytesMax'> {
  readonly toSeq?: number;
  readonly files: AttachmentForm;
}

export interface Reading {
  readonly freshness: Freshness;
  readonly client: ClientName;
  /** Reads a window in place of the store, to recall by meaning. */
  readonly windows?: Reads | undefined;
}

/** All methods throw ApiError, also context_not_found. */
export class TypedReads {
  readonly #reads: Reads;
  readonly #attachments: Attachments;

  constructor(reads: Reads, attachments: Attachments) {
    this.#reads = reads;
    this.#attachments = attachments;
  }

  async info(id: string, freshness: Freshness): Promise<ContextInfo> {
    const answer = await this.#reads.read(id, { verb: 'get', asValue: true }, freshness);
    return valueOf(answer.info);
  }

  async changeTimes(id: string, freshness: Freshness): Promise<ChangeTimes> {
    const verb = { verb: 'get', asValue: true, withTimes: true } as const;
    return valueOf((await this.#reads.read(id, verb, freshness)).times);
  }

  /** Whether `writer` has written in the context. */
  async hasWritten(id: string, writer: string, freshness: Freshness): Promise<boolean> {
    const verb = { verb: 'get', asValue: true, writer } as const;
    return (await this.#reads.read(id, verb, freshness)).hasWritten === true;
  }

  async openDrafts(id: string, freshness: Freshness): Promise<readonly OpenDraft[]> {
    const verb = { verb: 'drafts', asValue: true } as const;
    return valueOf((await this.#reads.read(id, verb, freshness)).drafts);
  }

  /** Messages from `fromSeq` on. `nextSeq` is null after the last. */
  async page(id: string, { files, ...range }: PageRange, { freshness, client }: Reading) {
    const query = { toSeq: null, afterVersion: null, ...range };
    const answer = await this.#reads.read(id, { verb: 'messages', query }, freshness, client);
    const page: { messages: StoredMessage[]; next_seq: number | null } = await parsePage(
      this.#attachments.render(id, answer, files),
    );
    return { messages: page.messages, nextSeq: page.next_seq, bytes: answer.body.length };
  }

  /**
   * The last `limit` messages up to `toSeq`. `isShort`: the page lacks older ones because of
   * `bytesMax`. Throws ApiError payload_too_large.
   */
  async tail(
    id: string,
    { files, ...range }: { toSeq: number; limit: number; files: AttachmentForm; bytesMax?: number },
    { freshness, client }: Reading,
  ) {
    const answer = await this.#reads.read(
      id,
      { verb: 'tail', offset: 0, ...range },
      freshness,
      client,
    );
    const { messages, is_short }: { messages: StoredMessage[]; is_short?: boolean } =
      await parsePage(this.#attachments.renderTail(id, answer, files));
    const mayHaveFiles = answer.mayHaveAttachments === true;
    return { messages, isShort: is_short === true, bytes: answer.body.length, mayHaveFiles };
  }

  /** The window, with its messages in the form in which their clients sent them. */
  async windowParts(
    id: string,
    { format, budgetTokens, atVersion, autoCache }: WindowChoice,
    { freshness, client, windows = this.#reads }: Reading,
  ): Promise<WindowParts> {
    const present = { full: false, ifVersion: null, atVersion, ifNoneMatch: null, autoCache };
    const query = { provider: format, budgetTokens, asSpelt: true, asValue: true, ...present };
    const answer = await windows.read(id, { verb: 'window', query }, freshness, client);
    const body = await bytesOf(this.#attachments.render(id, answer, 'inline'));
    const slices = new ByteSlices();
    await slices.spend(body.length);
    const { messages, others } = splitList(body, MEMBERS[format]);
    await slices.spend(body.length);
    return { fields: { ...answer.fields, ...others } as WindowFields, messages };
  }
}

/** A large page is parsed message by message, in slices. */
async function parsePage<Page>(rendered: Buffer | Readable): Promise<Page> {
  const body = await bytesOf(rendered);
  if (body.length < ByteSlices.BYTES) return parseExact(String(body));
  const slices = new ByteSlices();
  await slices.spend(body.length);
  const { messages, others } = splitList(body, 'messages');
  const values: unknown[] = [];
  for (const message of messages) {
    await slices.spend(message.json.length);
    values.push(message.value);
  }
  await slices.spend(body.length);
  return { ...others, messages: values } as Page;
}

function bytesOf(body: Buffer | Readable): Buffer | Promise<Buffer> {
  return Buffer.isBuffer(body) ? body : buffer(body);
}

function valueOf<T>(value: T | undefined): T {
  if (value === undefined) throw new Error('a read of values answered something else');
  return value;
}
