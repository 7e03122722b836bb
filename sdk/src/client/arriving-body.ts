/** The body of an answer while it arrives, to be read once: whole, or chunk by chunk. */
import { Buffer, type Controller } from './node-modules.ts';
import type { BodyReader } from './send.ts';

/** With more unread bytes, the sender is asked to pause. */
const UNREAD_BYTES_MAX = 64 * 1024;
const UTF_8 = new TextDecoder();

export class ArrivingBody implements BodyReader {
  readonly #source: Controller;
  readonly #chunks: Uint8Array[] = [];
  #unreadBytes = 0;
  #hasEnded = false;
  #failure: { readonly reason: unknown } | null = null;
  #wake: (() => void) | null = null;

  constructor(source: Controller) {
    this.#source = source;
  }

  push(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#unreadBytes += chunk.length;
    this.#wake?.();
    if (this.#unreadBytes > UNREAD_BYTES_MAX) this.#source.pause();
  }

  end(): void {
    this.#hasEnded = true;
    this.#wake?.();
  }

  fail(reason: unknown): void {
    if (!this.#hasEnded) this.#failure = { reason };
    this.end();
  }

  async text(): Promise<string> {
    while (!this.#hasEnded) await this.#more();
    if (this.#failure !== null) throw this.#failure.reason;
    const chunks = this.#chunks;
    return UTF_8.decode(chunks.length === 1 ? chunks[0] : Buffer.concat(chunks));
  }

  getReader(): BodyReader {
    return this;
  }

  async read(): Promise<{ value: Uint8Array | undefined }> {
    while (this.#chunks.length === 0 && !this.#hasEnded) await this.#more();
    if (this.#chunks.length === 0 && this.#failure !== null) throw this.#failure.reason;
    return { value: this.#chunks.shift() };
  }

  async cancel(): Promise<void> {
    this.end();
    this.#source.abort(new Error('cancelled'));
  }

  #more(): Promise<void> {
    return new Promise((resolve) => {
      const wasPaused = this.#unreadBytes > UNREAD_BYTES_MAX;
      this.#wake = resolve;
      this.#unreadBytes = 0;
      if (wasPaused) this.#source.resume();
    });
  }
}
