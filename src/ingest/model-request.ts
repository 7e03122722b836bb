/**
 * The body of a request for a model. Its members go to the upstream as they were written. A call
 * may then wait for minutes, so a large body is dropped once it has been sent.
 */
import { hash } from 'node:crypto';
import { ApiError } from '../base/errors.ts';
import type { JsonObject } from '../base/json.ts';
import { parseFields } from './scanner.ts';

export interface ModelRequestOptions {
  readonly depthMax: number;
  /** A body up to this size is kept. */
  readonly smallBytes: number;
  /** Called with the bytes that are left, when others have been dropped. */
  readonly onShrink: (bytes: number) => void;
}

export class ModelRequest {
  /** Equal for a request and its retries. */
  readonly digest: string;
  readonly #options: ModelRequestOptions;
  #fields: JsonObject = {};
  #texts = new Map<string, Buffer>();
  /** A body that is no JSON object, and its error. */
  #unreadable: { bytes: Buffer; readonly error: ApiError } | null = null;
  #isWhole = true;

  constructor(bytes: Buffer, options: ModelRequestOptions) {
    this.digest = hash('sha256', bytes).slice(0, 32);
    this.#options = options;
    try {
      const { fields, texts } = parseFields(bytes, { type: 'object' }, options.depthMax);
      this.#fields = fields;
      this.#texts = new Map(texts);
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      this.#unreadable = { bytes, error };
    }
  }

  /** The members as the program sent them, but for those that were dropped. */
  get fields(): JsonObject {
    return this.#fields;
  }

  /** Whether it can be sent again as it is. */
  get isWhole(): boolean {
    return this.#isWhole;
  }

  /** Throws ApiError unless the body is a JSON object. Any other can only be passed on. */
  assertReadable(): void {
    if (this.#unreadable !== null) throw this.#unreadable.error;
  }

  /** Sets the JSON of members for the upstream, such as a window in place of the messages. */
  replace(texts: Readonly<Record<string, Buffer>>): void {
    for (const [name, text] of Object.entries(texts)) this.#texts.set(name, text);
    this.#isWhole = true;
  }

  /** The body for the upstream. A change to undefined removes its member. */
  pieces(changes: JsonObject): Buffer[] {
    if (this.#unreadable !== null) return [this.#unreadable.bytes];
    const texts = new Map(this.#texts);
    for (const [name, value] of Object.entries(changes)) {
      if (value === undefined) texts.delete(name);
      else texts.set(name, Buffer.from(JSON.stringify(value)));
    }
    const members = [...texts].flatMap(([name, text], i) => [
      Buffer.from(`${i === 0 ? '' : ','}${JSON.stringify(name)}:`),
      text,
    ]);
    return [Buffer.from('{'), ...members, Buffer.from('}')];
  }

  /** Drops all members of a large body but those that are still needed. */
  shrink(isNeeded: (name: string) => boolean): void {
    const { smallBytes, onShrink } = this.#options;
    if (this.#size <= smallBytes) return;
    // Copies, because a view would keep the whole body in memory.
    const texts = [...this.#texts].filter(([name]) => isNeeded(name));
    this.#texts = new Map(texts.map(([name, text]) => [name, Buffer.from(text)]));
    this.#fields = Object.fromEntries(
      Object.entries(this.#fields).filter(([name]) => isNeeded(name)),
    );
    if (this.#unreadable !== null) this.#unreadable.bytes = Buffer.alloc(0);
    this.#isWhole = false;
    onShrink(this.#size);
  }

  get #size(): number {
    const unreadable = this.#unreadable?.bytes.length ?? 0;
    return [...this.#texts.values()].reduce((sum, { length }) => sum + length, unreadable);
  }
}
