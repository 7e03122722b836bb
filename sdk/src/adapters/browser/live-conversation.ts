/**
 * A page's copy of one conversation. It reads the version first, then messages, then the frames
 * after that version. Frames that the messages already reflect do no harm, as no seq is used twice.
 */
import type { Client } from '../../client/client.ts';
import { contextPath, type Context } from '../../client/context.ts';
import { FastpacaError, hasCode } from '../../client/errors.ts';
import { pause } from '../../client/transport.ts';
import type { ContextInfo, Frame, Message } from '../../client/types.ts';
import { ifExists } from '../history.ts';
import { framesOf } from './socket.ts';
import type { TokenCache } from './token-client.ts';

/** An answer that is being written. */
export interface LiveDraft {
  readonly id: string;
  readonly chunks: readonly unknown[];
  /** The chunks that are strings or text deltas of the AI SDK, joined. */
  readonly text: string;
}

export interface ConversationState {
  /** `missing`: not created yet, or erased. `deleted`: tombstoned. `failed`: refused, until `retry`. */
  readonly status: 'loading' | 'live' | 'reconnecting' | 'missing' | 'deleted' | 'failed';
  /** The newest messages, oldest first. Unchanged messages keep their identity. */
  readonly messages: readonly Message[];
  readonly drafts: readonly LiveDraft[];
  readonly version: number;
  readonly hasOlder: boolean;
  /** The cause of `reconnecting` or `failed`. */
  readonly error: Error | null;
}

export const LOADING: ConversationState = {
  status: 'loading',
  messages: [],
  drafts: [],
  version: 0,
  hasOlder: false,
  error: null,
};

/** Changes within this time are one render, so that a rewind and its messages appear together. */
const BATCH_MS = 30;
const RETRY_MS = 250;
const RETRY_MS_MAX = 10_000;
/** A context without a stream is polled: first often, then less so. */
const POLL_MS = 500;
const POLL_MS_MAX = 5000;
const FILE_LINK = /\/attachments\/[0-9a-f]{64}/;

interface LiveOptions {
  readonly id: string;
  readonly urls: readonly string[];
  readonly tokens: TokenCache;
  readonly pageSize: number;
}

export class LiveConversation {
  readonly context: Context;
  readonly listeners = new Set<() => void>();
  /** The state that listeners were told of. */
  snapshot = LOADING;
  readonly #options: LiveOptions;
  readonly #client: Client;
  #state = LOADING;
  /** Tells a context from a later one with the same id; null while no copy is valid. */
  #createdAt: string | null = null;
  /** The copy has all current messages from this seq on. */
  #fromSeq = 1;
  #wanted: number;
  #attempt = new AbortController();
  /** Attempts since the last one that connected. */
  #misses = 0;
  #connections = 0;
  #isStopped = false;
  #isBatching = false;

  constructor(options: LiveOptions) {
    this.#options = options;
    this.#client = options.tokens.createClient(options.urls, 0);
    this.context = this.#client.context(options.id);
    this.#wanted = options.pageSize;
  }

  /** Follows the conversation until `stop`. Never rejects. */
  async run(): Promise<void> {
    while (!this.#isStopped) {
      const { signal } = (this.#attempt = new AbortController());
      const waitMs = await this.#follow(signal).catch((error: unknown) =>
        signal.aborted ? 0 : this.#fail(error),
      );
      if (waitMs === null && !signal.aborted) {
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
      } else await pause(waitMs ?? 0, signal).catch(() => undefined);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#attempt.abort();
  }

  /** Connects again at once. */
  retry(): void {
    this.#misses = 0;
    this.#attempt.abort();
  }

  loadOlder(): void {
    const wanted = this.#state.messages.length + this.#options.pageSize;
    if (!this.#state.hasOlder || wanted === this.#wanted) return;
    this.#wanted = wanted;
    this.retry();
  }

  /** Resolves when the snapshot has every write that was acknowledged before the call. */
  async catchUp(signal: AbortSignal): Promise<void> {
    const info = await this.#info(signal);
    if (info === null) return;
    if (this.#state.status !== 'live') this.retry();
    while (this.snapshot.version < info.version) await pause(BATCH_MS, signal);
  }

  /** One connection. Returns the time until the next one. */
  async #follow(signal: AbortSignal): Promise<number> {
    const info = await this.#info(signal);
    if (info === null) {
      this.#createdAt = null;
      this.#set({ ...LOADING, status: 'missing' });
      return this.#pollMs();
    }
    const isDeleted = info.status === 'tombstoned';
    // Without a stream, a newer version can only be read.
    const isBehind = info.version > this.#state.version && (isDeleted || this.#misses > 1);
    const isOther = info.created_at !== this.#createdAt || info.version < this.#state.version;
    await this.#load(isBehind || isOther ? info : null, signal);
    if (isDeleted) {
      this.#set({ status: 'deleted', drafts: [], error: null });
      return this.#pollMs();
    }
    await this.#listDrafts(signal);
    let isOpen = false;
    for await (const frame of framesOf(await this.#streamUrl(), signal, this.#misses > 0)) {
      if (frame.type === 'open') {
        isOpen = true;
        this.#misses = 0;
        this.#set({ status: 'live', error: null });
      } else if (!this.#apply(await this.#withFiles(frame, signal))) break;
    }
    if (isOpen) return RETRY_MS * (0.5 + Math.random());
    const problem = 'The store refused the WebSocket. Check its limits for streams, and the proxy.';
    throw new FastpacaError(problem, { code: 'unreachable' });
  }

  #info(signal: AbortSignal): Promise<ContextInfo | null> {
    return this.context.info({ signal }).catch((error: unknown) => {
      if (isGone(error)) return null;
      throw error;
    });
  }

  /** Reads backwards until the copy has the wanted number. With `fresh`, it replaces the copy. */
  async #load(fresh: ContextInfo | null, signal: AbortSignal): Promise<void> {
    let messages = fresh === null ? this.#state.messages : [];
    let fromSeq = fresh === null ? this.#fromSeq : fresh.last_seq + 1;
    // Removed messages leave holes, so the ranges grow.
    for (let factor = 1; fromSeq > 1 && messages.length < this.#wanted; factor *= 2) {
      const to_seq = fromSeq - 1;
      fromSeq = Math.max(1, fromSeq - factor * (this.#wanted - messages.length));
      const older = await Array.fromAsync(
        this.context.messages({ from_seq: fromSeq, to_seq, signal }),
      );
      messages = [...older, ...messages];
    }
    this.#fromSeq = fromSeq;
    this.#createdAt = fresh?.created_at ?? this.#createdAt;
    this.#set({ messages, hasOlder: fromSeq > 1, version: (fresh ?? this.#state).version });
  }

  /**
   * Refreshes the open drafts. The stream reports neither long-ended ones nor those without chunks.
   */
  async #listDrafts(signal: AbortSignal): Promise<void> {
    const path = `${contextPath(this.context.id)}/drafts`;
    const { drafts } = await this.#client.request<{ drafts: { draft: string }[] }>({
      path,
      signal,
    });
    this.#set({ drafts: drafts.map(({ draft }) => this.#draft(draft)) });
  }

  async #streamUrl(): Promise<string> {
    const { urls, tokens, id } = this.#options;
    const base = urls[this.#connections++ % urls.length];
    const query = `cursor=${this.#state.version}&drafts=true&access_token=${await tokens.get()}`;
    return `${base}/v1${contextPath(id)}/stream?${query}`;
  }

  /** Loads the files of a frame's message: frames have only links in place of large files. */
  async #withFiles(frame: Frame, signal: AbortSignal): Promise<Frame> {
    if (!('message' in frame) || !FILE_LINK.test(JSON.stringify(frame.message))) return frame;
    const message = await ifExists(() => this.context.get(frame.seq, { signal }), frame.message);
    return { ...frame, message };
  }

  /** Returns false if the copy needs a read before more frames. */
  #apply(frame: Frame): boolean {
    const { messages, drafts } = this.#state;
    switch (frame.type) {
      case 'message':
      case 'message_replaced': {
        const { seq, version, message } = frame;
        const before = messages.filter((each) => each.seq < seq);
        const after = messages.filter((each) => each.seq > seq);
        const changed = seq < this.#fromSeq ? messages : [...before, message, ...after];
        this.#set({ version, messages: changed });
        return true;
      }
      case 'message_removed':
      case 'rewound': {
        const left = messages.filter(({ seq }) =>
          frame.type === 'rewound' ? seq <= frame.to_seq : seq !== frame.seq,
        );
        this.#set({ version: frame.version, messages: left });
        return left.length > 0 || this.#fromSeq === 1;
      }
      case 'draft': {
        const old = this.#draft(frame.draft);
        // Every connection sends open drafts from their beginning.
        const added = frame.chunks.slice(old.chunks.length - frame.offset);
        const text = old.text + added.map(textOf).join('');
        const draft = { id: old.id, chunks: [...old.chunks, ...added], text };
        const others = drafts.map((each) => (each === old ? draft : each));
        this.#set({ drafts: drafts.includes(old) ? others : [...drafts, draft] });
        return true;
      }
      case 'draft_ended':
        this.#set({ drafts: drafts.filter(({ id }) => id !== frame.draft) });
        return true;
      case 'compaction':
      case 'context':
        this.#set({ version: frame.version });
        return true;
      case 'tombstoned':
        return false;
      case 'purged':
        this.#createdAt = null;
        this.#set({ ...LOADING, status: 'missing' });
        return false;
      case 'reset':
      case 'gap':
        this.#createdAt = null;
        return false;
      default:
        // A newer node may send other frames.
        frame satisfies never;
        return true;
    }
  }

  #draft(id: string): LiveDraft {
    return this.#state.drafts.find((each) => each.id === id) ?? { id, chunks: [], text: '' };
  }

  /** Returns the time until the next attempt; null if another one would be refused too. */
  #fail(cause: unknown): number | null {
    if (isGone(cause)) return this.#pollMs();
    const error = cause instanceof Error ? cause : new Error(String(cause));
    const status = error instanceof FastpacaError ? error.status : 0;
    const isFinal = status >= 400 && status < 500 && status !== 429;
    this.#set({ status: isFinal ? 'failed' : 'reconnecting', error });
    if (isFinal) {
      // The next token may have other rights.
      this.#options.tokens.clear();
      return null;
    }
    return Math.min(RETRY_MS_MAX, RETRY_MS * 2 ** this.#misses++) * (0.5 + Math.random() / 2);
  }

  #pollMs(): number {
    return Math.min(POLL_MS_MAX, POLL_MS * 1.1 ** this.#misses++);
  }

  #set(change: Partial<ConversationState>): void {
    const names = Object.keys(change) as (keyof ConversationState)[];
    if (names.every((name) => change[name] === this.#state[name])) return;
    this.#state = { ...this.#state, ...change };
    if (this.#isBatching) return;
    this.#isBatching = true;
    setTimeout(() => {
      this.#isBatching = false;
      this.snapshot = this.#state;
      for (const listener of this.listeners) listener();
    }, BATCH_MS);
  }
}

function isGone(error: unknown): boolean {
  return hasCode(error, 'context_not_found') || hasCode(error, 'context_purged');
}

function textOf(chunk: unknown): string {
  if (typeof chunk === 'string') return chunk;
  const { type, delta } = (chunk ?? {}) as { type?: unknown; delta?: unknown };
  return type === 'text-delta' && typeof delta === 'string' ? delta : '';
}
