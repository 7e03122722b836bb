/**
 * The node's bound on frames that wait for their readers. Beyond it, the readers that have taken
 * nothing for longest are evicted.
 *
 * It counts allocations, not lengths: the readers of a room share one batch, and a small frame
 * keeps a whole slab of Buffer's pool alive.
 */

export const UNREAD_BYTES_MAX = 128 * 1024 * 1024;
/** A Buffer object and its slot in a queue. */
const REFERENCE_BYTES = 128;
/** One allocation counts as at most this part of the bound, so that any message can be sent. */
const ALLOCATION_SHARE_MAX = 1 / 4;

export interface Reader {
  /** Closes the connection, releases all its frames and calls `forget`, before it returns. */
  evict(): void;
}

export class UnreadFrames {
  /** Streams that were closed for the bound. */
  evicted = 0;
  readonly #bytesMax: number;
  readonly #references = new Map<ArrayBufferLike, number>();
  /** Readers with unread frames, in the order of their last progress. */
  readonly #readers = new Set<Reader>();
  #bytes = 0;

  constructor(bytesMax = UNREAD_BYTES_MAX) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  retain({ buffer }: Buffer): void {
    const references = this.#references.get(buffer) ?? 0;
    this.#references.set(buffer, references + 1);
    this.#bytes += REFERENCE_BYTES + (references === 0 ? this.#costOf(buffer) : 0);
  }

  release({ buffer }: Buffer): void {
    const references = (this.#references.get(buffer) ?? 0) - 1;
    if (references === 0) this.#references.delete(buffer);
    else this.#references.set(buffer, references);
    this.#bytes -= REFERENCE_BYTES + (references === 0 ? this.#costOf(buffer) : 0);
  }

  /** Puts the reader last in the order of eviction, unless it waits already. Enforces the bound. */
  wait(reader: Reader): void {
    this.#readers.add(reader);
    if (this.#bytes <= this.#bytesMax) return;
    for (const slowest of this.#readers) {
      slowest.evict();
      if (this.#bytes <= this.#bytesMax) return;
    }
  }

  /** The reader has made progress, or is closed. */
  forget(reader: Reader): void {
    this.#readers.delete(reader);
  }

  #costOf({ byteLength }: ArrayBufferLike): number {
    return Math.min(byteLength, this.#bytesMax * ALLOCATION_SHARE_MAX);
  }
}
