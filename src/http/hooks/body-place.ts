/** The memory that one request's body counts with: in the queue of bodies, then among those that wait for a model. */
import type { ServerResponse } from 'node:http';
import type { ClientName, FairQueue } from '../../base/fair-queue.ts';
import type { WaitingBody } from '../../ingest/index.ts';
import type { WaitingBodies } from './waiting-bodies.ts';

export const SMALL_BYTES = 64 * 1024;

interface Room {
  readonly queue: FairQueue;
  readonly waiting: WaitingBodies;
  readonly client: ClientName;
  /** Longest wait in the queue. */
  readonly waitMs: number;
}

export class BodyPlace {
  readonly #room: Room;
  readonly #answer: ServerResponse;
  #bytes = 0;
  #leave: (() => void) | null = null;

  constructor(room: Room, answer: ServerResponse) {
    this.#room = room;
    this.#answer = answer;
  }

  /** Leaves the queue first, or two bodies could wait for each other. Throws ApiError overloaded. */
  async grow(bytes: number): Promise<void> {
    if (bytes <= Math.max(SMALL_BYTES, this.#bytes)) return;
    const { queue, waitMs, client } = this.#room;
    this.shrink(0);
    this.#leave = await queue.enterWithin(waitMs, client, bytes);
    this.#bytes = bytes;
    if (this.#answer.closed) this.release();
  }

  shrink(bytes: number): void {
    if (bytes >= this.#bytes) return;
    const { queue, client } = this.#room;
    const leaveLarger = this.#leave;
    this.#leave = bytes > SMALL_BYTES ? queue.enterNow(client, bytes) : null;
    this.#bytes = bytes;
    leaveLarger?.();
  }

  /** Moves the body to those that wait for a model, if they leave space. */
  wait(body: WaitingBody): void {
    const { waiting, client } = this.#room;
    if (body.bytes <= SMALL_BYTES || this.#answer.closed) this.release();
    else if (waiting.keep(this, { ...body, client: client() })) this.shrink(0);
  }

  release(): void {
    this.#room.waiting.delete(this);
    this.shrink(0);
  }
}
