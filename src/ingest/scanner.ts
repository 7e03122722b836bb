/**
 * JSON request bodies: a scanner that finds the bytes of each value, so that client text is stored as it was sent. It
 * follows structure and bounds nesting; JSON.parse, which always runs after it, decides whether the text is valid.
 */
import { isUtf8 } from 'node:buffer';
import { ApiError } from '../base/errors.ts';

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

export type JsonObject = Readonly<Record<string, unknown>>;

/** Strings are read byte by byte up to this length; beyond it the native search is faster. */
const STRING_LOOP_BYTES = 32;

function invalidJson(reason: string): ApiError {
  return new ApiError('invalid_json', `The body is not valid JSON: ${reason}. Send one JSON object encoded as UTF-8.`);
}

/** Parses a body. `scan` runs first, to bound the nesting before JSON.parse allocates for it. Throws ApiError invalid_json. */
export function parseJson(body: Buffer, scan: () => void): unknown {
  if (body.length === 0) throw invalidJson('it is empty');
  if (!isUtf8(body)) throw invalidJson('it is not UTF-8');
  if (body[0] === 0xef) throw invalidJson('it starts with a byte order mark');
  scan();
  try {
    return JSON.parse(body.toString());
  } catch (error) {
    throw invalidJson(error instanceof Error ? error.message : String(error));
  }
}

export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Not recursive: hostile nesting costs neither stack nor memory. */
export class JsonScanner {
  /** Next byte to read. */
  position = 0;
  readonly bytes: Buffer;
  private readonly depthMax: number;
  /** Open objects and arrays around `position`. */
  private depth = 0;
  /** Last key, including its quotes. */
  private keyStart = 0;
  private keyEnd = 0;
  /** Directly after an opening bracket, where no comma follows. */
  private isFirst = true;

  constructor(bytes: Buffer, depthMax: number) {
    this.bytes = bytes;
    this.depthMax = depthMax;
  }

  peekIsObject(): boolean {
    return this.peek() === OPEN_OBJECT;
  }

  peekIsArray(): boolean {
    return this.peek() === OPEN_ARRAY;
  }

  /** Enters the object or array at `position`. Throws ApiError payload_too_large. */
  open(): void {
    this.position += 1;
    this.deepen();
    this.isFirst = true;
  }

  /** Moves to the value of the next member, which the caller must consume. At the end, leaves the object and returns false. */
  nextMember(): boolean {
    if (!this.separate(CLOSE_OBJECT)) return false;
    if (this.peek() !== QUOTE) throw this.malformed();
    this.keyStart = this.position;
    this.skipString();
    this.keyEnd = this.position;
    if (this.peek() !== COLON) throw this.malformed();
    this.position += 1;
    this.peek();
    return true;
  }

  /** Moves to the next element. At the end, leaves the array and returns false. */
  nextElement(): boolean {
    if (!this.separate(CLOSE_ARRAY)) return false;
    this.peek();
    return true;
  }

  /** Moves past the next value. */
  skipValue(): void {
    this.isFirst = false;
    const first = this.peek();
    if (first === QUOTE) return this.skipString();
    if (first === OPEN_OBJECT || first === OPEN_ARRAY) return this.skipNested();
    this.skipScalar();
  }

  /** Throws unless only white space is left. */
  end(): void {
    if (this.peek() !== -1) throw this.malformed();
  }

  /** Index of the last key in `names`, or -1. */
  keyIn(names: readonly string[]): number {
    for (let i = 0; i < names.length; i++) if (this.keyIs(names[i] as string)) return i;
    return this.bytes.subarray(this.keyStart, this.keyEnd).includes(BACKSLASH) ? names.indexOf(this.key()) : -1;
  }

  /** The last key, unescaped. Slow. */
  key(): string {
    const text = this.bytes.toString('utf8', this.keyStart, this.keyEnd);
    try {
      return String(JSON.parse(text));
    } catch {
      throw this.malformed();
    }
  }

  private keyIs(name: string): boolean {
    const start = this.keyStart + 1;
    if (this.keyEnd - this.keyStart - 2 !== name.length) return false;
    for (let i = 0; i < name.length; i++) if (this.bytes[start + i] !== name.charCodeAt(i)) return false;
    return true;
  }

  /** Skips white space and returns the byte at `position`; -1 at the end. */
  peek(): number {
    const { bytes } = this;
    let at = this.position;
    while (at < bytes.length) {
      const byte = bytes[at] as number;
      if (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) {
        this.position = at;
        return byte;
      }
      at += 1;
    }
    this.position = at;
    return -1;
  }

  private separate(close: number): boolean {
    const byte = this.peek();
    if (byte === close) {
      this.position += 1;
      this.depth -= 1;
      this.isFirst = false;
      return false;
    }
    if (this.isFirst) {
      this.isFirst = false;
      return true;
    }
    if (byte !== COMMA) throw this.malformed();
    this.position += 1;
    return true;
  }

  private skipString(): void {
    const { bytes } = this;
    let at = this.position + 1;
    const loopEnd = Math.min(bytes.length, at + STRING_LOOP_BYTES);
    while (at < loopEnd) {
      const byte = bytes[at] as number;
      if (byte === QUOTE) {
        this.position = at + 1;
        return;
      }
      at += byte === BACKSLASH ? 2 : 1;
    }
    // A quote ends the string unless an odd number of backslashes precedes it. The loop may have skipped an escaped
    // backslash just before `at`, so none is counted before it.
    for (let from = at; ; ) {
      const quote = bytes.indexOf(QUOTE, from);
      if (quote === -1) throw invalidJson('a string does not end');
      let backslashes = 0;
      while (quote - 1 - backslashes >= at && bytes[quote - 1 - backslashes] === BACKSLASH) backslashes += 1;
      from = quote + 1;
      if (backslashes % 2 === 1) continue;
      this.position = from;
      return;
    }
  }

  private skipNested(): void {
    const { bytes } = this;
    const outside = this.depth;
    for (;;) {
      if (this.position >= bytes.length) throw invalidJson('it ends inside an object or array');
      const byte = bytes[this.position] as number;
      if (byte === QUOTE) {
        this.skipString();
        continue;
      }
      this.position += 1;
      if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
        this.deepen();
      } else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) {
        this.depth -= 1;
        if (this.depth === outside) return;
      }
    }
  }

  private skipScalar(): void {
    const { bytes } = this;
    const start = this.position;
    let at = start;
    while (at < bytes.length) {
      const byte = bytes[at] as number;
      if (byte === COMMA || byte === CLOSE_OBJECT || byte === CLOSE_ARRAY || byte <= 0x20) break;
      at += 1;
    }
    if (at === start) throw this.malformed();
    this.position = at;
  }

  private deepen(): void {
    this.depth += 1;
    if (this.depth <= this.depthMax) return;
    throw new ApiError('payload_too_large', `The body nests objects and arrays deeper than ${this.depthMax} levels. Flatten it, or send the deep value as a string.`);
  }

  private malformed(): ApiError {
    const at = this.position;
    return invalidJson(at >= this.bytes.length ? 'it ends too early' : `unexpected character at byte ${at}`);
  }
}
