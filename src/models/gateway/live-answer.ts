/**
 * The draft of one answer. It is also the context's lock: it opens only while no other draft is
 * open, on whichever node, and an answer is stored only by finishing it.
 */
import { randomUUID } from 'node:crypto';
import { ApiError } from '../../base/errors.ts';
import { pause } from '../../base/pause.ts';
import type { DraftRequest } from '../../ingest/index.ts';
import type { ContextService } from '../../service/index.ts';
import { persist } from '../persist.ts';
import type { ModelCall } from './call.ts';

/** The draft of a node that has died expires after this time. A live one is renewed before. */
const TTL_SECONDS = 10;
const RENEW_MS = 3000;
const FLUSH_MS = 100;
/** A turn waits so long for the answer before it. */
const WAIT_MS_MAX = 60_000;
const POLL_MS = 100;

interface Answering extends ModelCall {
  readonly store: ContextService;
  /** Of the request, to recognise its retries. */
  readonly digest: string;
  readonly abort: AbortController;
}

export class LiveAnswer {
  readonly #turn: Answering;
  readonly #draft: DraftRequest;
  readonly #timers: NodeJS.Timeout[] = [];
  readonly #chunks: string[] = [];
  /** Chunks of a write whose fate is unknown. They must be repeated as they were. */
  #batch: string[] = [];
  #offset = 0;
  #writing: Promise<void> | null = null;
  #isFull = false;
  #isOpen = false;

  constructor(turn: Answering) {
    this.#turn = turn;
    const metadataText = Buffer.from(JSON.stringify({ request: turn.digest }));
    this.#draft = { draft: randomUUID(), metadataText, ttlSeconds: TTL_SECONDS };
  }

  /** Waits for other answers. Throws ApiError, also context_not_found. */
  async open(): Promise<void> {
    const { store, context, digest, isRetry, abort } = this.#turn;
    const deadline = performance.now() + WAIT_MS_MAX;
    this.#isOpen = true;
    while (!(await store.drafts.openAlone(context, this.#draft))) {
      for (;;) {
        const [other] = JSON.parse(
          String((await store.drafts.list(context, 'linearizable')).body),
        ).drafts;
        if (other === undefined) break;
        if (isRetry && other.metadata.request === digest)
          await store.drafts.remove(context, other.draft);
        else if (!(await pause(POLL_MS, abort.signal))) throw abort.signal.reason;
        if (performance.now() < deadline) continue;
        throw new ApiError(
          'conflict',
          'Another answer is being written in this conversation. Retry when it has ended.',
        );
      }
    }
    const renew = () =>
      store.drafts.openAlone(context, this.#draft).catch((error) => this.#failed(error));
    this.#timers.push(
      setInterval(renew, RENEW_MS),
      setInterval(() => this.#flush(), FLUSH_MS),
    );
  }

  /** `json` has no line break. The program does not wait for these writes. */
  add(json: string): void {
    if (!this.#isFull) this.#chunks.push(json);
  }

  /** Stores the answer, and frees the context. Throws ApiError. */
  async finish(messages: readonly object[]): Promise<void> {
    const { store, context, client } = this.#turn;
    const { draft } = this.#draft;
    await this.#writing;
    await this.#flush();
    const body = Buffer.from(JSON.stringify({ messages }));
    await persist(() =>
      store.drafts.finish(context, draft, body, { idempotencyKey: draft, client }),
    );
    this.#isOpen = false;
  }

  /** Frees the context, if `finish` has not. Never rejects: the draft would expire. */
  async close(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    const { store, context } = this.#turn;
    if (this.#isOpen) await store.drafts.remove(context, this.#draft.draft).catch(() => undefined);
    this.#isOpen = false;
  }

  #flush(): Promise<void> | null {
    if (this.#writing !== null) return null;
    if (this.#batch.length === 0) this.#batch = this.#chunks.splice(0);
    if (this.#batch.length === 0 || this.#isFull) return null;
    const { store, context, client, abort } = this.#turn;
    const request = { offset: this.#offset, lines: Buffer.from(this.#batch.join('\n')) };
    const written = store.drafts.add(context, this.#draft.draft, request, client).then(
      ({ offset, stop }) => {
        [this.#offset, this.#batch] = [offset, []];
        if (stop) abort.abort(new ApiError('draft_ended', 'Somebody has stopped this answer.'));
      },
      (error: unknown) => this.#failed(error),
    );
    return (this.#writing = written.finally(() => (this.#writing = null)));
  }

  #failed(error: unknown): void {
    if (!(error instanceof ApiError) || error.status >= 429) return;
    if (error.code === 'payload_too_large') this.#isFull = true;
    else this.#turn.abort.abort(error);
  }
}
