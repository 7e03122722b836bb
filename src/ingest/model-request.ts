/**
 * The body of a request for a model. Its members go to the upstream as they were written. A call
 * may then wait for minutes, so a large body is dropped once it has been sent.
 */
import { hash } from 'node:crypto';
import type { JsonObject } from '../base/json.ts';
import { parseFields } from './scanner.ts';

/** Schemas of tools nest deeply. Messages that are stored have the node's own limit. */
const DEPTH_MAX = 512;

export interface ModelRequestOptions {
  /** A body up to this size is kept. */
  readonly smallBytes: number;
  /** Called with the bytes that are left, when others have been dropped. */
  readonly onShrink: (bytes: number) => void;
}

/** A body as the gateway sends it. ModelRequest describes the members. */
export interface ModelBody {
  /** Its Content-Type. */
  readonly type: string;
  readonly fields: JsonObject;
  readonly isWhole: boolean;
  pieces(changes: JsonObject): Buffer[];
  shrink(isNeeded: (name: string) => boolean): void;
}

export class ModelRequest implements ModelBody {
  readonly type = 'application/json';
  /** Equal for a request and its retries. */
  readonly digest: string;
  readonly #options: ModelRequestOptions;
  #fields: JsonObject;
  #texts: Map<string, Buffer>;
  /** The JSON of the members as the program wrote it. Empty once some are dropped. */
  #originals: ReadonlyMap<string, Buffer>;
  readonly #sizes: ReadonlyMap<string, number>;
  #isWhole = true;

  /** Throws ApiError unless the body is a JSON object. */
  constructor(bytes: Buffer, options: ModelRequestOptions) {
    this.digest = hash('sha256', bytes).slice(0, 32);
    this.#options = options;
    const { fields, texts } = parseFields(bytes, { type: 'object' }, DEPTH_MAX);
    this.#fields = fields;
    this.#texts = new Map(texts);
    this.#originals = texts;
    this.#sizes = new Map([...texts].map(([name, { length }]) => [name, length]));
  }

  /** Undefined once a large body has been dropped. */
  originalOf(name: string): Buffer | undefined {
    return this.#originals.get(name);
  }

  /** Of a member as the program wrote it. */
  bytesOf(name: string): number {
    return this.#sizes.get(name) ?? 0;
  }

  /** The members as the program sent them, but for those that were dropped. */
  get fields(): JsonObject {
    return this.#fields;
  }

  /** Whether it can be sent again as it is. */
  get isWhole(): boolean {
    return this.#isWhole;
  }

  /** Sets the JSON of members for the upstream, such as a window in place of the messages. */
  replace(texts: Readonly<Record<string, Buffer>>): void {
    for (const [name, text] of Object.entries(texts)) this.#texts.set(name, text);
    this.#isWhole = true;
  }

  /** The body for the upstream. A change to undefined removes its member. */
  pieces(changes: JsonObject): Buffer[] {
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
    this.#originals = new Map();
    this.#isWhole = false;
    onShrink(this.#size);
  }

  get #size(): number {
    const replaced = [...this.#originals].filter(([name, text]) => this.#texts.get(name) !== text);
    return [...this.#texts, ...replaced].reduce((sum, [, { length }]) => sum + length, 0);
  }
}
