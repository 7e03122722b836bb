/**
 * The drafts of a chat's answers. A writer adds a heartbeat every second, and its draft
 * outlives it by a day. The next reader saves the chunks of a dead writer as an unfinished message.
 */
import type { UIMessageChunk } from 'ai';
import type { Client } from '../../client/client.ts';
import { contextPath, type Context } from '../../client/context.ts';
import type { Draft } from '../../client/draft.ts';
import { FastpacaError, hasCode } from '../../client/errors.ts';
import { ifExists } from '../history.ts';
import { isTooLarge, REQUEST_CHARS_MAX, withNote } from '../oversize.ts';
import { pause } from '../../client/transport.ts';
import { indexOf, readLog } from './log.ts';
import { NO_WINDOW } from './messages.ts';
import { toChunks, type Send } from './response.ts';
import { anchorOf, placementOf, saveAnswer, type Placement } from './save-answer.ts';

/** Changes nothing in a page, so any reader may pass it on. */
export const HEARTBEAT = { type: 'message-metadata', messageMetadata: null } as const;
export const HEARTBEAT_MS = 1000;
export const BROKE_OFF = { type: 'error', errorText: 'The answer broke off.' } as const;
/** Size of the chunks that a full draft still takes as they are. */
const CHUNK_CHARS_MAX = 4096;
const TTL_SECONDS = 86_400;
/** Difference between this clock and the store's that does no harm. */
const SKEW_MS = 60_000;

export interface OpenDraft {
  readonly draft: string;
  readonly offset: number;
  /** Drafts of `streamFor` have no placement. */
  readonly metadata: { readonly fastpaca_answer?: Placement };
}

type ListedDraft = OpenDraft & { readonly updated_at: string };

export function idOf({ version }: Placement): string {
  return `fastpaca-answer-${version}`;
}

export function unfinished(reason: 'stopped' | 'failed' | 'interrupted'): UIMessageChunk {
  return { type: 'message-metadata', messageMetadata: { unfinished: reason } };
}

/**
 * A full draft gets notes in place of large chunks. Otherwise its heartbeats would end, and a reader
 * would save the answer as interrupted. The writer saves the answer from its own chunks.
 */
export function withShortChunks(draft: Draft): Draft {
  draft.deliver = async (chunks, send) => {
    try {
      const chars = chunks.reduce((sum, { length }) => sum + length, 0);
      if (chars <= REQUEST_CHARS_MAX) return await send(chunks);
    } catch (error) {
      if (!isTooLarge(error)) throw error;
    }
    return send(chunks.map(shortChunk)).catch((error: unknown) => {
      // Nested too deeply, or the draft is nearly full.
      if (!isTooLarge(error)) throw error;
      return send([JSON.stringify(HEARTBEAT)]);
    });
  };
  return draft;
}

function shortChunk(chunk: string): string {
  if (chunk.length <= CHUNK_CHARS_MAX) return chunk;
  const { type, ...fields } = JSON.parse(chunk) as UIMessageChunk;
  return JSON.stringify(type.endsWith('file') ? HEARTBEAT : { type, ...withNote(fields) });
}

export class AnswerDrafts {
  readonly #client: Client;
  readonly #chat: Context;
  readonly #path: string;
  readonly #timeoutMs: number;

  constructor(client: Client, id: string, timeoutMs: number) {
    this.#client = client;
    this.#chat = client.context(id);
    this.#path = `${contextPath(id)}/drafts`;
    this.#timeoutMs = timeoutMs;
  }

  /** Null if another request is answering the same window. */
  async open(placement: Placement): Promise<Draft | null> {
    // An open draft refuses other metadata, so only one writer gets this id.
    const metadata = { fastpaca_answer: placement, writer: crypto.randomUUID() };
    const open = (id?: string) =>
      withShortChunks(this.#chat.draft(id, { ttl_seconds: TTL_SECONDS, metadata })).open();
    return open(idOf(placement)).catch((error: unknown) => {
      if (hasCode(error, 'conflict')) return null;
      if (hasCode(error, 'draft_ended')) return open();
      throw error;
    });
  }

  async list(signal?: AbortSignal): Promise<readonly ListedDraft[]> {
    const read = () =>
      this.#client.request<{ drafts: ListedDraft[] }>({ path: this.#path, signal });
    return (await ifExists(read, { drafts: [] })).drafts;
  }

  async stop(): Promise<void> {
    await Promise.all((await this.list()).map(({ draft }) => this.#chat.draft(draft).stop()));
  }

  /** Saves the answers whose writers are long gone. */
  async recoverAbandoned(): Promise<void> {
    for (const open of await this.list()) {
      const placement = open.metadata.fastpaca_answer;
      const isAbandoned = Date.now() - Date.parse(open.updated_at) > this.#timeoutMs + SKEW_MS;
      if (placement === undefined || !isAbandoned) continue;
      // A deleted chat or a full disk refuses writes, and can still be read. The draft stays.
      await this.#recover(open, placement).catch(() => undefined);
    }
  }

  /** Sends the answer from its beginning, until it ends or breaks off. */
  async follow(open: OpenDraft, send: Send, left: AbortSignal): Promise<void> {
    const placement = open.metadata.fastpaca_answer;
    if (placement === undefined) return this.#followPlain(open, send, left);
    const log = await readLog(this.#chat, [placement.anchor]);
    const entry = log.entries[indexOf(log, placement.anchor)];
    const anchor = await anchorOf(entry, placement);
    // A page that resumes empties the message, so a continued answer begins with its stored parts.
    const isContinued = entry?.message.role === 'assistant';
    if (isContinued) toChunks(anchor ?? entry.message).forEach(send);
    const isSaved = isContinued && anchor === undefined;
    if (isSaved) return this.#chat.draft(open.draft).delete();
    const ended = new AbortController();
    const signal = AbortSignal.any([left, ended.signal]);
    const watching = this.#watch(open, placement, signal).catch((error: unknown) =>
      ended.abort(error),
    );
    const chunks = await this.#relay(open, send, signal).finally(() => ended.abort());
    await watching;
    if (chunks.length === 0) await this.#sendStored(placement, send, isContinued);
    else if (!chunks.some(isEnd)) [unfinished('interrupted'), BROKE_OFF].forEach(send);
  }

  /** For a draft that ended before its first chunk was read. */
  async #sendStored({ anchor }: Placement, send: Send, isContinued: boolean): Promise<void> {
    const log = await readLog(this.#chat, [anchor]);
    const at = indexOf(log, anchor);
    const answer = at === -1 ? undefined : log.entries[isContinued ? at : at + 1]?.message;
    if (answer?.role !== 'assistant') send(BROKE_OFF);
    else if (isContinued)
      send({ type: 'error', errorText: 'The answer has just ended. Load the chat again.' });
    else toChunks(answer).forEach(send);
  }

  async #relay({ draft }: OpenDraft, send: Send, signal: AbortSignal): Promise<UIMessageChunk[]> {
    const chunks: UIMessageChunk[] = [];
    for await (const chunk of this.#chat.draft(draft).stream({ signal })) {
      chunks.push(chunk as UIMessageChunk);
      send(chunk as UIMessageChunk);
    }
    return chunks;
  }

  /** Counts reads, not time: while the store is unavailable, a living writer cannot write either. */
  async #watch(first: OpenDraft, placement: Placement, signal: AbortSignal): Promise<void> {
    let last = first;
    for (let silentMs = 0; silentMs < this.#timeoutMs;) {
      await pause(HEARTBEAT_MS, signal);
      const now = (await this.list(signal)).find(({ draft }) => draft === first.draft);
      if (now === undefined) return;
      silentMs = now.offset === last.offset ? silentMs + HEARTBEAT_MS : 0;
      last = now;
    }
    await this.#recover(last, placement);
  }

  /** Several readers may do this at once: an answer is saved only once. */
  async #recover({ draft: id, offset }: OpenDraft, placement: Placement): Promise<void> {
    const draft = this.#chat.draft(id);
    const chunks: UIMessageChunk[] = [];
    for await (const chunk of offset === 0 ? [] : draft.stream()) {
      if (chunks.push(chunk as UIMessageChunk) === offset) break;
    }
    if (chunks.length < offset) return;
    if (!chunks.some(isEnd)) chunks.push(unfinished('interrupted'));
    await saveAnswer(this.#chat, placement, chunks);
    await draft.delete();
  }

  /** A draft of `streamFor` expires when its writer dies. */
  async #followPlain(open: OpenDraft, send: Send, signal: AbortSignal): Promise<void> {
    const question = (await readLog(this.#chat, [])).entries.at(-1)?.message;
    const chunks = await this.#relay(open, send, signal);
    if (chunks.some(isEnd)) return;
    // Only a refused call tells why a draft has ended.
    const stop = { method: 'POST', path: `${this.#path}/${open.draft}/stop` } as const;
    const refusal = await this.#client.request(stop).catch((error: unknown) => error);
    if (!(refusal instanceof FastpacaError) || refusal.details['reason'] !== 'expired') return;
    const mark = unfinished('interrupted');
    if (question?.role === 'user') {
      await saveAnswer(this.#chat, await placementOf(question, { version: NO_WINDOW }), [
        ...chunks,
        mark,
      ]);
    }
    [mark, BROKE_OFF].forEach(send);
  }
}

function isEnd({ type }: UIMessageChunk): boolean {
  return type === 'finish' || type === 'abort' || type === 'error';
}
