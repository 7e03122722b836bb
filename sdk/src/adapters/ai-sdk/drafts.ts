/**
 * The drafts of a chat's answers. A writer adds a heartbeat every second, and its draft
 * outlives it by a day. The next reader saves the chunks of a dead writer as an unfinished message.
 */
import type { UIMessageChunk } from 'ai';
import type { Client } from '../../client/client.ts';
import { contextPath, randomId, type Context } from '../../client/context.ts';
import type { Draft } from '../../client/draft.ts';
import { endsDraft, FastpacaError, hasCode, isErased } from '../../client/errors.ts';
import { ifExists } from '../history.ts';
import { isTooLarge, REQUEST_CHARS_MAX, withNote } from '../oversize.ts';
import { pause } from '../../client/transport.ts';
import type { DraftOptions } from '../../client/types.ts';
import { readFrom, readLog } from './log.ts';
import { NO_WINDOW } from './messages.ts';
import { HEARTBEAT_MS, respond, toChunks, type Send } from './response.ts';
import { anchorOf, placementOf, saveAnswer, type Placement } from './save-answer.ts';

/** Changes nothing in a page, so any reader may pass it on. */
const HEARTBEAT = { type: 'message-metadata', messageMetadata: null } as const;
export const BROKE_OFF = { type: 'error', errorText: 'The answer broke off.' } as const;
/** Size of the chunks that a full draft still takes as they are. */
const CHUNK_CHARS_MAX = 4096;
const TTL_SECONDS = 86_400;
const TTL_SECONDS_MIN = 60;
/** Difference between this clock and the store's that does no harm. */
const SKEW_MS = 60_000;

export interface OpenDraft {
  readonly draft: string;
  readonly offset: number;
  readonly updated_at: string;
  /** Drafts of other writers, such as the `streamFor` of earlier releases, have no placement. */
  readonly metadata: { readonly fastpaca_answer?: Placement };
}

export function unfinished(reason: 'stopped' | 'failed' | 'interrupted'): UIMessageChunk {
  return { type: 'message-metadata', messageMetadata: { unfinished: reason } };
}

export type Writer = ReturnType<typeof startWriter>;

/** Adds heartbeats until `end`, or until `leave` gives the draft up to recovery. Never throws. */
export function startWriter(draft: Draft, caller?: AbortSignal) {
  const writeRefused = draft.endedByNode;
  const signal = AbortSignal.any([draft.signal, writeRefused.signal, caller ?? []].flat());
  // After other errors, the answer only cannot be resumed.
  const check = (error: unknown) => void (endsDraft(error) && writeRefused.abort());
  const add = (chunk: UIMessageChunk) => draft.add(chunk).catch(check);
  const flush = () => draft.open().catch(check);
  const heartbeat = setInterval(add, HEARTBEAT_MS, HEARTBEAT);
  // A stream that never ends must not keep a process alive. Edge runtimes return a number.
  (heartbeat as { unref?: () => void }).unref?.();
  const leave = () => clearInterval(heartbeat);
  /** A draft that cannot be deleted is left to the next reader. */
  async function end(last: UIMessageChunk): Promise<void> {
    leave();
    await add(last).then(flush);
    await draft.delete().catch(() => undefined);
  }
  return { stop: draft.signal, signal, writeRefused, add, flush, leave, end };
}

/**
 * A full draft gets notes in place of large chunks. Otherwise its heartbeats would end, and a reader
 * would save the answer as interrupted. The writer saves the answer from its own chunks.
 */
const deliver: Draft['deliver'] = async (chunks, send) => {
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

function shortChunk(chunk: string): string {
  if (chunk.length <= CHUNK_CHARS_MAX) return chunk;
  const { type, ...fields } = JSON.parse(chunk) as UIMessageChunk;
  return JSON.stringify(type.endsWith('file') ? HEARTBEAT : { type, ...withNote(fields) });
}

export class AnswerDrafts {
  readonly #client: Client;
  readonly #chat: Context;
  readonly #timeoutMs: number;

  constructor(client: Client, id: string, timeoutMs: number) {
    this.#client = client;
    this.#chat = client.context(id);
    this.#timeoutMs = timeoutMs;
  }

  /** Throws `conflict` if another writer has the id. */
  open(placement: Placement, id?: string, options: DraftOptions = {}): Promise<Draft> {
    // An open draft refuses other metadata, so only one writer gets an id.
    const metadata = { writer: randomId(), ...options.metadata, fastpaca_answer: placement };
    // The chunks of a dead writer must last until a reader has missed its heartbeats.
    const ttl_seconds = Math.max(TTL_SECONDS_MIN, options.ttl_seconds ?? TTL_SECONDS);
    const draft = this.#chat.draft(id, { ...options, ttl_seconds, metadata });
    const opening = Object.assign(draft, { deliver }).open();
    return opening.catch((error: unknown) =>
      id && hasCode(error, 'draft_ended') && !isErased(error)
        ? this.open(placement)
        : Promise.reject(error),
    );
  }

  async list(signal?: AbortSignal): Promise<readonly OpenDraft[]> {
    const call = { path: `${contextPath(this.#chat.id)}/drafts`, signal };
    const read = () => this.#client.request<{ drafts: OpenDraft[] }>(call);
    return (await ifExists(read, { drafts: [] })).drafts;
  }

  async stop(): Promise<void> {
    await Promise.all((await this.list()).map(({ draft }) => this.#chat.draft(draft).stop()));
  }

  /** Saves the answers whose writers are long gone. */
  async recoverAbandoned(): Promise<void> {
    for (const open of await this.list()) {
      const isAbandoned = Date.now() - Date.parse(open.updated_at) > this.#timeoutMs + SKEW_MS;
      // A deleted chat or a full disk refuses writes, and can still be read. The draft stays.
      if (isAbandoned) await this.#recover(open).catch(() => undefined);
    }
  }

  /** A response with the answer from its beginning, until it ends or breaks off. */
  follow(id: string, placement: Placement | undefined): Response {
    const draft = this.#chat.draft(id);
    return respond((send, left) =>
      placement ? this.#relay(draft, placement, send, left) : this.#relayPlain(draft, send, left),
    );
  }

  /** A draft without a placement has no heartbeats either. It expires when its writer dies. */
  async #relayPlain(draft: Draft, send: Send, signal: AbortSignal): Promise<void> {
    const question = (await readLog(this.#chat, [])).entries.at(-1)?.message;
    const chunks: UIMessageChunk[] = [];
    for await (const chunk of draft.stream({ signal }) as AsyncIterable<UIMessageChunk>) {
      chunks.push(chunk);
      send(chunk);
    }
    if (isWhole(chunks)) return;
    // Only a refused call tells why a draft has ended.
    const path = `${contextPath(this.#chat.id)}/drafts/${draft.id}/stop`;
    const refusal = await this.#client.request({ method: 'POST', path }).catch((error) => error);
    if (!(refusal instanceof FastpacaError) || refusal.details['reason'] !== 'expired') return;
    const mark = unfinished('interrupted');
    const placement =
      question?.role === 'user' && (await placementOf(question, { version: NO_WINDOW }));
    if (placement) await saveAnswer(this.#chat, placement, [...chunks, mark]);
    [mark, BROKE_OFF].forEach(send);
  }

  async #relay(draft: Draft, placement: Placement, send: Send, left: AbortSignal): Promise<void> {
    const [entry] = await readFrom(this.#chat, placement.anchor);
    const anchor = await anchorOf(entry, placement);
    const isContinued = entry?.message.role === 'assistant';
    if (isContinued && anchor === undefined) {
      toChunks(entry.message).forEach(send);
      return draft.delete();
    }
    // A page that resumes empties the message, so a continued answer begins with its stored parts.
    const stored = anchor === undefined ? [] : toChunks(anchor);
    const ended = new AbortController();
    const signal = AbortSignal.any([left, ended.signal]);
    const watching = this.#watch(draft.id, signal).catch((error: unknown) => ended.abort(error));
    const chunks: UIMessageChunk[] = [];
    try {
      for await (const chunk of draft.stream({ signal }) as AsyncIterable<UIMessageChunk>) {
        if (chunk.type === 'start' && chunk.messageId === placement.anchor)
          stored.splice(0).forEach(send);
        chunks.push(chunk);
        send(chunk);
      }
    } finally {
      ended.abort();
    }
    await watching;
    if (isWhole(chunks)) return;
    if (chunks.length > 0) return [unfinished('interrupted'), BROKE_OFF].forEach(send);
    // The draft ended before its first chunk was read.
    const answer = (await readFrom(this.#chat, placement.anchor))[isContinued ? 0 : 1]?.message;
    (answer?.role === 'assistant' ? toChunks(answer) : [BROKE_OFF]).forEach(send);
  }

  /** Counts reads, not time: while the store is unavailable, a living writer cannot write either. */
  async #watch(id: string, signal: AbortSignal): Promise<void> {
    for (let [offset, silentMs] = [0, 0]; ;) {
      await pause(HEARTBEAT_MS, signal);
      const now = (await this.list(signal)).find(({ draft }) => draft === id);
      if (now === undefined) return;
      [offset, silentMs] = [now.offset, now.offset === offset ? silentMs + HEARTBEAT_MS : 0];
      if (silentMs >= this.#timeoutMs) return this.#recover(now);
    }
  }

  /** Several readers may do this at once: an answer is saved only once. */
  async #recover({ draft: id, offset, metadata }: OpenDraft): Promise<void> {
    if (metadata.fastpaca_answer === undefined) return;
    const draft = this.#chat.draft(id);
    const chunks: UIMessageChunk[] = [];
    for await (const chunk of offset === 0 ? [] : draft.stream()) {
      if (chunks.push(chunk as UIMessageChunk) === offset) break;
    }
    if (chunks.length < offset) return;
    if (!isWhole(chunks)) chunks.push(unfinished('interrupted'));
    await saveAnswer(this.#chat, metadata.fastpaca_answer, chunks);
    await draft.delete();
  }
}

export function isEnd({ type }: UIMessageChunk): boolean {
  return type === 'finish' || type === 'abort' || type === 'error';
}

/** Only the last chunk counts, because each of several merged streams has an end. */
function isWhole(chunks: readonly UIMessageChunk[]): boolean {
  return isEnd(chunks.findLast(({ type }) => type !== HEARTBEAT.type) ?? HEARTBEAT);
}
