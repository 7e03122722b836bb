/** One turn of the load: a model's tokens at a fixed pace, and the check of what readers get. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Latencies } from '../load/latencies.ts';

export const QUESTION = 'Tell me more.';
export const TOKENS_A_SECOND = 50;
/** The turns of a load start within this time. */
export const SPREAD_MS = 1000;
/** Longest wait of a complete answer for its reader to connect. */
const CONNECT_MS = 10_000;

export interface Chunk {
  readonly type: 'text-delta';
  readonly id: string;
  readonly delta: string;
}

/** Tokens are numbered, so a reader notices each loss, repetition and swap. */
const tokenAt = (index: number): string => `${index} `;

class Reader {
  count = 0;
  readonly #started = Promise.withResolvers<void>();
  readonly #writtenAt: readonly number[];
  readonly #waits: Latencies;
  #fault: string | null = null;

  constructor(writtenAt: readonly number[], waits: Latencies) {
    this.#writtenAt = writtenAt;
    this.#waits = waits;
  }

  get started(): Promise<void> {
    return this.#started.promise;
  }

  /** Takes one or more tokens. Never throws, because it runs in callbacks of other packages. */
  read(text: string): void {
    if (this.count === 0) this.#started.resolve();
    const now = performance.now();
    for (let at = 0; at < text.length && this.#fault === null;) {
      const [token, writtenAt] = [tokenAt(this.count), this.#writtenAt[this.count]];
      if (writtenAt === undefined || !text.startsWith(token, at)) {
        this.#fault = `read "${text.slice(at, at + 20)}" in place of token ${this.count}`;
        return;
      }
      this.#waits.add(now - writtenAt);
      this.count++;
      at += token.length;
    }
  }

  check(tokens: number): void {
    if (this.#fault !== null) throw new Error(this.#fault);
    if (this.count !== tokens) throw new Error(`read ${this.count} of ${tokens} tokens`);
  }
}

export class Turn {
  readonly id: string;
  readonly tokens: number;
  /** Reads through the store. */
  readonly reader: Reader;
  /** Reads the response to the question, if the application has one. */
  readonly page: Reader;
  readonly #writtenAt: number[] = [];

  constructor(id: string, tokens: number, waits: Record<'reader' | 'page', Latencies>) {
    this.id = id;
    this.tokens = tokens;
    this.reader = new Reader(this.#writtenAt, waits.reader);
    this.page = new Reader(this.#writtenAt, waits.page);
  }

  /** Calls `write` at a model's pace, whether or not the store keeps up. Returns the whole text. */
  async generate(write: (chunk: Chunk) => void): Promise<string> {
    const start = performance.now();
    let text = '';
    for (let i = 0; i < this.tokens; i++) {
      await sleep(Math.max(0, start + (i * 1000) / TOKENS_A_SECOND - performance.now()));
      const delta = tokenAt(i);
      text += delta;
      this.#writtenAt.push(performance.now());
      write({ type: 'text-delta', id: 't', delta });
    }
    // A short answer could end before its reader connects, and then has nothing to stream.
    if (this.reader.count === 0) {
      await Promise.race([this.reader.started, sleep(CONNECT_MS, null, { ref: false })]);
    }
    return text;
  }
}
