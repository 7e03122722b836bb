/**
 * Caches of one context that apply reads. MessageHeads has message rows without their texts: a cut looks at every message of the
 * window, and at no text.
 */
import { decodeMessageRow } from './message.ts';

/** Rows with a larger part table are read from storage. */
const HEAD_BYTES_MAX = 1024;
const CAPACITY_MIN = 256;
const OFFSET_BYTES = 8;
/** A longer gap, as between a pinned message and the rest of the window, starts the cache over. */
const GAP_MAX = 4096;

/** Message rows of one context without their texts. */
export class MessageHeads {
  /** Seq of the first head. */
  #first = 0;
  /** Start of each head in #bytes; it ends where the next one starts. Messages that are not cached take no bytes. */
  #starts: number[] = [];
  #bytes = new Uint8Array(0);
  #used = 0;

  /** In bytes. */
  get size(): number {
    return this.#bytes.length + this.#starts.length * OFFSET_BYTES;
  }

  get isEmpty(): boolean {
    return this.#starts.length === 0;
  }

  /** The head of message `seq` (see decodeMessageHead), if it is cached. */
  get(seq: number): Uint8Array | undefined {
    const i = seq - this.#first;
    const start = this.#starts[i];
    const end = this.#starts[i + 1] ?? this.#used;
    return start === undefined || end === start ? undefined : this.#bytes.subarray(start, end);
  }

  /** Caches the head of `row`, message `seq`, unless a later message is cached already. `headBytes` spares decoding it. */
  add(seq: number, row: Uint8Array, headBytes?: number): void {
    const next = this.#first + this.#starts.length;
    if (this.isEmpty || seq > next + GAP_MAX) {
      this.#first = seq;
      this.#starts = [];
      this.#move(0, this.#used);
    } else if (seq < next) {
      return;
    }
    while (this.#first + this.#starts.length <= seq) this.#starts.push(this.#used);
    const length = headBytes ?? decodeMessageRow(row)?.roleStart ?? 0;
    if (length > HEAD_BYTES_MAX) return;
    if (this.#used + length > this.#bytes.length) this.#move(Math.max(CAPACITY_MIN, 2 * (this.#used + length)), 0);
    this.#bytes.set(row.subarray(0, length), this.#used);
    this.#used += length;
  }

  /** Drops the messages before `seq`, once they are half of all: the others are moved. */
  dropBefore(seq: number): void {
    const count = Math.min(seq - this.#first, this.#starts.length);
    if (count < 1 || count * 2 < this.#starts.length) return;
    const from = this.#starts[count] ?? this.#used;
    this.#starts = this.#starts.slice(count).map((start) => start - from);
    this.#first += count;
    this.#move(2 * (this.#used - from), from);
  }

  /** Drops the messages after `seq`: a command may read its own, and then be refused. */
  dropAfter(seq: number): void {
    const count = Math.max(0, seq + 1 - this.#first);
    this.#used = this.#starts[count] ?? this.#used;
    this.#starts.length = Math.min(count, this.#starts.length);
  }

  /** To a new array: heads that were handed out are views of the old one. */
  #move(capacity: number, from: number): void {
    const bytes = new Uint8Array(capacity);
    bytes.set(this.#bytes.subarray(from, this.#used));
    this.#bytes = bytes;
    this.#used -= from;
  }
}
