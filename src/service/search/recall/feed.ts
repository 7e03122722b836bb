/**
 * Sends the slices of one recall to the thread in batches, because a message for each small context
 * would cost more than its search.
 */
import type { TimeRange } from '../../queries.ts';
import type { Scanner } from '../scan.ts';

const BATCH_BYTES = 128 * 1024;

export class Feed {
  /** Of all slices so far. */
  bytes = 0;
  readonly #scanner: Scanner;
  readonly #task: { readonly recall: number; readonly range: TimeRange };
  #slices: { context: string; lines: Uint8Array }[] = [];
  #sentBytes = 0;
  #searching: Promise<unknown> = Promise.resolve();

  constructor(scanner: Scanner, recall: number, range: TimeRange) {
    this.#scanner = scanner;
    this.#task = { recall, range };
  }

  /** Waits while the thread searches a batch, so that a recall takes one core at a time. */
  async add(context: string, lines: Uint8Array): Promise<void> {
    this.#slices.push({ context, lines });
    this.bytes += lines.length;
    if (this.bytes - this.#sentBytes >= BATCH_BYTES) this.#send();
    await this.#searching;
  }

  async end(): Promise<void> {
    this.#send();
    await this.#searching;
  }

  #send(): void {
    this.#searching = this.#scanner.ask('add', { ...this.#task, slices: this.#slices });
    this.#slices = [];
    this.#sentBytes = this.bytes;
  }
}
