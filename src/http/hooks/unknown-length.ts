/**
 * Reads a body without `Content-Length`, as Java's clients send it, and reserves memory only as its
 * bytes arrive:
 *
 *   the body is                     it holds                          and waits
 *   within SMALL_BYTES              nothing                           never
 *   larger, and still arriving      its bytes, in the pool `growing`  only for its tenant's share
 *   larger, and has ended           a place of its size               as one with a length does
 *   too large for what is left      a place of the largest size       for that place, unread
 *
 * A body with a place needs no more memory, so it can always finish. Bodies that wait hold only
 * bytes of the pool, for which nobody waits. So no two bodies wait for each other.
 */
import { Transform, type TransformCallback } from 'node:stream';
import type { ClientName, FairQueue } from '../../base/fair-queue.ts';
import { SMALL_BYTES, type BodyPlace } from './body-place.ts';

interface Options {
  readonly place: BodyPlace;
  readonly growing: FairQueue;
  readonly client: ClientName;
  /** The limit of the call. fastify refuses a body that exceeds it. */
  readonly bytesMax: number;
  /** Awaited before the first reservation, so that a tenant beyond its share holds no memory. */
  readonly waitAsLarge: () => Promise<void> | null | undefined;
}

/** Fails with ApiError: overloaded, rate_limited. Destroy it when its request has ended. */
export class UnknownLength extends Transform {
  readonly #options: Options;
  #bytes = 0;
  /** The bytes that may arrive without a further reservation. */
  #allowed = SMALL_BYTES;
  readonly #leaves: (() => void)[] = [];

  constructor(options: Options) {
    super({ highWaterMark: 0 });
    this.#options = options;
  }

  override _transform(chunk: Buffer, _encoding: BufferEncoding, done: TransformCallback): void {
    this.#bytes += chunk.length;
    const needsNothing = this.#bytes <= this.#allowed || this.#bytes > this.#options.bytesMax;
    if (needsNothing) done(null, chunk);
    else this.#grow().then(() => done(null, chunk), done);
  }

  override _flush(done: TransformCallback): void {
    if (this.#bytes <= SMALL_BYTES) return done();
    this.#options.place.shrink(this.#bytes);
    this.#takePlace(this.#bytes).then(() => done(), done);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#leavePool();
    done(error);
  }

  /** In steps, so that tiny chunks cost no reservation each. */
  async #grow(): Promise<void> {
    const { growing, client, bytesMax, waitAsLarge } = this.#options;
    if (this.#allowed === SMALL_BYTES) await waitAsLarge();
    if (this.destroyed) return;
    const step = Math.max(SMALL_BYTES, this.#bytes - this.#allowed);
    const leave = growing.tryEnter(client, step);
    if (leave === null) return this.#takePlace(bytesMax);
    this.#leaves.push(leave);
    this.#allowed += step;
  }

  async #takePlace(bytes: number): Promise<void> {
    await this.#options.place.grow(bytes);
    this.#allowed = bytes;
    this.#leavePool();
  }

  #leavePool(): void {
    for (const leave of this.#leaves.splice(0)) leave();
  }
}
