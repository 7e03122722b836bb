/**
 * JSON request bodies: a cursor over the scanner of src/base, so that client text is stored as it was sent. It refuses
 * broken structure and deep nesting; JSON.parse, which always runs after it, decides whether the text is valid.
 */
import { isUtf8 } from 'node:buffer';
import { ApiError, messageOf } from '../base/errors.ts';
import { afterSpace, SIGNS, TOO_DEEP, valueEnd } from '../base/json.ts';
import { hasMoreValues, PARSED_VALUES_MAX, tooWide } from './value-counter.ts';
import { invalid, shorten, validate, type Schema, type ValueOf } from '../base/validation.ts';

const { BACKSLASH, CLOSE_ARRAY, CLOSE_OBJECT, COLON, COMMA, OPEN_ARRAY, OPEN_OBJECT, QUOTE } = SIGNS;

const FIELDS_MAX = 100;

function invalidJson(reason: string): ApiError {
  return new ApiError('invalid_json', `The body is not valid JSON: ${reason}. Send one JSON object encoded as UTF-8.`);
}

export function givenTwice(name: string): ApiError {
  return invalid(name, `${shorten(name)} is given twice.`);
}

/** Throws ApiError payload_too_large if a body has more than `max` values and keys. */
export function assertNarrow(body: Buffer, max: number): void {
  if (hasMoreValues(body, max)) throw tooWide('The body', max);
}

/** Parses a body. `scan` runs first, to bound the nesting before JSON.parse allocates for it. Throws ApiError invalid_json. */
export function parseJson(body: Buffer, scan: () => void, parse: (text: string) => unknown = JSON.parse): unknown {
  if (body.length === 0) throw invalidJson('it is empty');
  if (!isUtf8(body)) throw invalidJson('it is not UTF-8');
  if (body[0] === 0xef) throw invalidJson('it starts with a byte order mark');
  scan();
  try {
    return parse(body.toString());
  } catch (error) {
    throw invalidJson(messageOf(error));
  }
}

/**
 * Parses and validates a body; `texts` has the bytes of each field. Refuses repeated fields.
 * Throws ApiError: invalid_json, invalid_request (with `path`), payload_too_large (nesting, values).
 */
export function parseFields<S extends Schema>(body: Buffer, schema: S, depthMax: number): { fields: ValueOf<S>; texts: ReadonlyMap<string, Buffer> } {
  assertNarrow(body, PARSED_VALUES_MAX);
  const texts = new Map<string, Buffer>();
  const repeated: string[] = [];
  const scanner = new JsonScanner(body, depthMax);
  const fields = parseJson(body, () => {
    if (scanner.peekIsObject()) {
      scanner.open();
      while (scanner.nextMember()) {
        const key = scanner.key();
        if (texts.has(key)) repeated.push(key);
        texts.set(key, scanner.readValue());
      }
    } else {
      scanner.skipValue();
    }
    scanner.end();
  });
  const [name] = repeated;
  if (name !== undefined) throw givenTwice(name);
  validate(schema, fields, '');
  return { fields: fields as ValueOf<S>, texts };
}

/**
 * The body with only its first field `name`, which is cheap to parse. A body with more fields than any call takes is returned
 * whole. Throws ApiError.
 */
export function onlyField(body: Buffer, name: string, depthMax: number): Buffer {
  const scanner = new JsonScanner(body, depthMax);
  if (!scanner.peekIsObject()) return body;
  scanner.open();
  for (let count = 0; scanner.nextMember(); count++) {
    if (count === FIELDS_MAX) return body;
    if (scanner.keyIn([name]) === 0) return Buffer.concat([Buffer.from(`{"${name}":`), scanner.readValue(), Buffer.from('}')]);
    scanner.skipValue();
  }
  return Buffer.from('{}');
}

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
    if (++this.depth > this.depthMax) throw this.tooDeep();
    this.isFirst = true;
  }

  /** Moves to the value of the next member, which the caller must consume. At the end, leaves the object and returns false. */
  nextMember(): boolean {
    if (!this.separate(CLOSE_OBJECT)) return false;
    if (this.peek() !== QUOTE) throw this.malformed();
    this.keyStart = this.position;
    this.skipValue();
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
    const end = valueEnd(this.bytes, this.position, this.depthMax - this.depth);
    if (end === TOO_DEEP) throw this.tooDeep();
    if (end === this.position) throw this.malformed();
    if (end > this.bytes.length) throw invalidJson(first === QUOTE ? 'a string does not end' : 'it ends inside an object or array, or in one of its strings');
    this.position = end;
  }

  /** Throws ApiError payload_too_large if the next value, with so many levels, is too deep. */
  protected assertDepth(levels: number): void {
    if (this.depth + levels > this.depthMax) throw this.tooDeep();
  }

  /** As skipValue, and returns the bytes of the value. */
  readValue(): Buffer {
    const start = this.position;
    this.skipValue();
    return this.bytes.subarray(start, this.position);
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
    const byte = this.bytes[this.position] ?? -1;
    if (byte > 0x20) return byte;
    this.position = afterSpace(this.bytes, this.position);
    return this.bytes[this.position] ?? -1;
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

  private tooDeep(): ApiError {
    return new ApiError('payload_too_large', `The body nests objects and arrays deeper than ${this.depthMax} levels. Flatten it, or send the deep value as a string.`);
  }

  private malformed(): ApiError {
    const at = this.position;
    return invalidJson(at >= this.bytes.length ? 'it ends too early' : `unexpected character at byte ${at}`);
  }
}
