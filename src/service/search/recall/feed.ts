/**
 * Sends the slices of one recall to the thread in batches. The scan reads the next batch while the
 * thread searches one, and a message for each small context would cost more than its search.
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

  /** Waits while the thread is more than a batch behind. */
  async add(context: string, lines: Uint8Array): Promise<void> {
    this.#slices.push({ context, lines });
    this.bytes += lines.length;
    if (this.bytes - this.#sentBytes >= BATCH_BYTES) await this.#send();
  }

  async end(): Promise<void> {
    await this.#send();
    await this.#searching;
  }

  /** Resolves once the batch before is searched. */
  #send(): Promise<unknown> {
    const before = this.#searching;
    this.#searching = this.#scanner.ask('add', { ...this.#task, slices: this.#slices });
    // After a failed read, nothing awaits it.
    this.#searching.catch(() => undefined);
    this.#slices = [];
    this.#sentBytes = this.bytes;
    return before;
  }
}
