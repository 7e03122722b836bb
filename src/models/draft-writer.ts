/**
 * Keeps the draft of an open call alive, and writes its chunks. Each write also tells whether the
 * call was stopped or has been ended. Without a reader, an answer of a moment writes nothing.
 */
import { ApiError } from '../base/errors.ts';
import type { ChunkWrite } from '../service/index.ts';
import { joinChunks } from './joined-chunks.ts';

/** Time between writes while nobody follows the draft. A crash can lose that much text. */
const UNFOLLOWED_MS = 2000;
/** Heartbeats are aligned to this grid of the wall clock, so that many drafts share one sync. */
const GRID_MS = 500;
const FOLLOWED_MS = 100;
const NO_LINES = Buffer.alloc(0);

interface DraftWriterOptions {
  /** Limit of the draft. Chunks beyond it are dropped, but the answer is still stored. */
  readonly bytesMax: number;
  /** Resolves to whether somebody has asked for a stop. */
  readonly write: (chunks: ChunkWrite) => Promise<boolean>;
  readonly onEnded: (reason: ApiError) => void;
}

export class DraftWriter {
  readonly #options: DraftWriterOptions;
  #heartbeat: NodeJS.Timeout;
  /** Set while a reader waits for a write. */
  #soon: NodeJS.Timeout | undefined;
  #isFollowed = false;
  #isWriting = false;
  #bytesLeft: number;
  /** Chunks that no write has had yet, and the offset of the first. */
  #chunks: string[] = [];
  #offset = 0;
  /** A write whose outcome is unknown. It must be repeated unchanged. */
  #unconfirmed: ChunkWrite | null = null;

  constructor(options: DraftWriterOptions) {
    this.#options = options;
    this.#bytesLeft = options.bytesMax;
    this.#heartbeat = this.#nextHeartbeat();
  }

  /** `json` has no line break. The program does not wait for its write. */
  add(json: string): void {
    this.#bytesLeft -= json.length;
    if (this.#bytesLeft < 0) return;
    this.#chunks.push(json);
    if (this.#isFollowed) this.#writeIn(FOLLOWED_MS);
  }

  /** Somebody follows the draft, or has stopped it. */
  attend(): void {
    this.#isFollowed = true;
    this.#writeIn(0);
  }

  /** Returns the writes that complete the draft; none if it has had neither a reader nor a chunk. Renewals go on. */
  lastWrites(): ChunkWrite[] {
    const unconfirmed = this.#unconfirmed === null ? [] : [this.#unconfirmed];
    const hasReaders = this.#isFollowed || this.#offset > 0;
    const writes = hasReaders ? [...unconfirmed, this.#take()] : [];
    this.#dropChunks();
    return writes;
  }

  close(): void {
    clearTimeout(this.#heartbeat);
    clearTimeout(this.#soon);
  }

  #nextHeartbeat(): NodeJS.Timeout {
    const beat = (): void => {
      this.#heartbeat = this.#nextHeartbeat();
      void this.#write();
    };
    return setTimeout(beat, UNFOLLOWED_MS - (Date.now() % GRID_MS));
  }

  #writeIn(ms: number): void {
    this.#soon ??= setTimeout(() => {
      this.#soon = undefined;
      if (this.#isWriting) this.#writeIn(FOLLOWED_MS);
      else void this.#write();
    }, ms);
  }

  async #write(): Promise<void> {
    if (this.#isWriting) return;
    const { write, onEnded } = this.#options;
    this.#isWriting = true;
    this.#unconfirmed ??= this.#take();
    try {
      const isStopped = await write(this.#unconfirmed);
      this.#unconfirmed = null;
      if (isStopped)
        onEnded(
          new ApiError('draft_ended', 'Somebody has stopped this answer.', { reason: 'stopped' }),
        );
    } catch (error) {
      this.#failed(error);
    } finally {
      this.#isWriting = false;
    }
  }

  #take(): ChunkWrite {
    const given = this.#chunks.splice(0);
    const chunks = this.#isFollowed ? given : joinChunks(given);
    const offset = this.#offset;
    this.#offset += chunks.length;
    return { offset, lines: chunks.length === 0 ? NO_LINES : Buffer.from(chunks.join('\n')) };
  }

  #failed(error: unknown): void {
    if (!(error instanceof ApiError) || error.status >= 429) return;
    if (error.code !== 'payload_too_large') return this.#options.onEnded(error);
    this.#dropChunks();
  }

  #dropChunks(): void {
    this.#bytesLeft = 0;
    this.#chunks = [];
    this.#unconfirmed = null;
  }
}
