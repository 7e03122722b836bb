/**
 * Reads for this node's own use. A replica answers with the API's JSON, here or on another node,
 * and only this file parses it.
 */
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { parseExact } from '../base/exact-json.ts';
import type { ClientName } from '../base/fair-queue.ts';
import type { JsonObject } from '../base/json.ts';
import { DEFAULT_CONFIG, type Strategy } from '../contexts/index.ts';
import type { ItemMessage } from '../providers/index.ts';
import type { AttachmentForm, Attachments } from './attachments.ts';
import type { Freshness } from '../queries/index.ts';
import { type ContextReads, decodeSettings } from '../reads/index.ts';

export interface ContextInfo {
  readonly version: number;
  readonly config_revision: number;
  readonly last_seq: number;
  readonly checksum_key?: string;
  readonly erasing?: true;
  readonly forked_from?: { readonly seq: number };
  readonly model?: string | null;
  readonly token_budget: number;
  /** The budget is the default, and nobody is known to have chosen it. */
  readonly hasDefaultBudget?: boolean;
  readonly trigger_ratio?: number;
  readonly ttl_seconds?: number | null;
  readonly app?: { readonly name: string; readonly follows: readonly string[] };
  readonly fixed_tokens: number;
  readonly metadata: JsonObject;
  readonly model_fit?: {
    readonly model: string;
    readonly size: number | null;
    readonly learnt_at: string | null;
    readonly budget: number;
    readonly is_budget_set: boolean;
  };
  readonly policy: { readonly strategy: Strategy; readonly config?: JsonObject };
}

export interface OpenDraft {
  readonly draft: string;
  readonly metadata: JsonObject;
}

export interface StoredMessage extends ItemMessage {
  readonly seq: number;
  readonly version: number;
  readonly inserted_at: string;
  /** Only in a page with `all`: the message is no longer current. */
  readonly replaced_at_version?: number;
}

export interface WindowFields {
  readonly version: number;
  readonly instructions?: string | null;
  /** Blocks of text, in the format of Anthropic. */
  readonly system?: readonly JsonObject[] | null;
  readonly dialect?: string;
  /** Indexes of the messages that are not as they were spelt. */
  readonly changed?: readonly number[];
  /** It lacks some of the conversation. */
  readonly cut?: true;
  /** `text`: of its recalled passages. */
  readonly recalled?: { readonly text?: string };
  readonly used_tokens: number;
  readonly token_budget: number;
}

export interface WindowParts {
  readonly fields: WindowFields;
  /** The JSON of its list of messages, unparsed. */
  readonly messages: Buffer;
}

/** The member that has the messages, by the format of a window. */
const MEMBERS = { openai: 'messages', 'openai-responses': 'input', anthropic: 'messages' } as const;
export type WindowFormat = keyof typeof MEMBERS;

interface WindowChoice {
  readonly format: WindowFormat;
  /** Null: the context's budget. */
  readonly budgetTokens: number | null;
  /** Null: the present one. */
  readonly atVersion: number | null;
}

export interface Reading {
  readonly freshness: Freshness;
  readonly client: ClientName;
}

const NO_CLIENT: ClientName = () => '';

/** All methods throw ApiError, also context_not_found. */
export class TypedReads {
  readonly #reads: ContextReads;
  readonly #attachments: Attachments;

  constructor(reads: ContextReads, attachments: Attachments) {
    this.#reads = reads;
    this.#attachments = attachments;
  }

  async info(id: string, freshness: Freshness): Promise<ContextInfo> {
    const { body } = await this.#reads.read(id, { verb: 'get' }, freshness, NO_CLIENT);
    const info: ContextInfo = JSON.parse(String(body));
    if (info.token_budget !== DEFAULT_CONFIG.tokenBudget) return info;
    const stored = await this.#reads.read(id, { verb: 'settings' }, freshness, NO_CLIENT);
    const { config } = decodeSettings(stored.body);
    return { ...info, hasDefaultBudget: config.givenBudget === undefined };
  }

  async openDrafts(id: string, freshness: Freshness): Promise<readonly OpenDraft[]> {
    const { body } = await this.#reads.read(id, { verb: 'drafts' }, freshness, NO_CLIENT);
    return JSON.parse(String(body)).drafts;
  }

  /** Messages from `fromSeq` on. `nextSeq` is null after the last. */
  async page(
    id: string,
    { files, ...range }: { fromSeq: number; limit: number; files: AttachmentForm; all?: boolean },
    { freshness, client }: Reading,
  ) {
    const query = { ...range, toSeq: null, afterVersion: null };
    const answer = await this.#reads.read(id, { verb: 'messages', query }, freshness, client);
    const page: { messages: StoredMessage[]; next_seq: number | null } = parseExact(
      String(await bytesOf(this.#attachments.render(id, answer, files))),
    );
    return { messages: page.messages, nextSeq: page.next_seq };
  }

  /** The last `limit` messages up to `toSeq`. Throws ApiError payload_too_large. */
  async tail(
    id: string,
    { files, ...range }: { toSeq: number; limit: number; files: AttachmentForm },
    { freshness, client }: Reading,
  ) {
    const answer = await this.#reads.read(
      id,
      { verb: 'tail', offset: 0, ...range },
      freshness,
      client,
    );
    const { messages }: { messages: StoredMessage[] } = parseExact(
      String(await bytesOf(this.#attachments.renderTail(id, answer, files))),
    );
    return { messages, mayHaveFiles: answer.mayHaveAttachments === true };
  }

  /** The window with its messages as they were spelt. */
  async windowParts(
    id: string,
    { format, budgetTokens, atVersion }: WindowChoice,
    { freshness, client }: Reading,
  ): Promise<WindowParts> {
    const present = { full: false, ifVersion: null, atVersion, ifNoneMatch: null };
    const query = { provider: format, budgetTokens, asSpelt: true, ...present };
    const answer = await this.#reads.read(id, { verb: 'window', query }, freshness, client);
    const body = await bytesOf(this.#attachments.render(id, answer, 'inline'));
    // A quotation mark within a string has a backslash, and no later field has this name.
    const name = `,"${MEMBERS[format]}":`;
    const start = body.indexOf(name);
    const end = body.lastIndexOf(',"used_tokens":');
    const fields = JSON.parse(body.toString('utf8', 0, start) + body.toString('utf8', end));
    return { fields, messages: body.subarray(start + name.length, end) };
  }
}

function bytesOf(body: Buffer | Readable): Buffer | Promise<Buffer> {
  return Buffer.isBuffer(body) ? body : buffer(body);
}
