/**
 * Finds the end of a large record chunk by chunk, so that one beyond a limit is refused before it
 * is buffered. Meters do not validate: the scanners do that for the records that fit.
 */
import { isAscii } from 'node:buffer';
import { isSpace, SIGNS } from '../../../src/base/json.ts';
import { CONTAINER_VALUES, type Size } from './records.ts';

const { QUOTE, BACKSLASH, COMMA, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT } = SIGNS;
const [LF, CR, SPACE] = [0x0a, 0x0d, 0x20];

export abstract class Meter implements Size {
  end = 0;
  values = 0;
  isAscii = true;
  isDone = false;

  /** Returns how many of the bytes belong to the record. */
  add(bytes: Buffer): number {
    const end = this.findEnd(bytes);
    this.isDone = end >= 0;
    const length = this.isDone ? end : bytes.length;
    this.isAscii &&= isAscii(bytes.subarray(0, length));
    this.end += length;
    return length;
  }

  /** -1 if the record goes on. */
  protected abstract findEnd(bytes: Buffer): number;
}

/** One JSON value. It ends early at a line break in a string, and beyond `depthMax`. */
export class JsonMeter extends Meter {
  /** Set if it ended early. */
  fault: 'string' | 'depth' | null = null;
  readonly #depthMax: number;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;

  constructor(depthMax: number) {
    super();
    this.#depthMax = depthMax;
  }

  protected findEnd(bytes: Buffer): number {
    for (let at = 0; at < bytes.length; at++) {
      let byte = bytes[at] ?? 0;
      if (this.#isEscaped) {
        this.#isEscaped = false;
      } else if (this.#isInString) {
        while (byte > QUOTE && byte !== BACKSLASH && at + 1 < bytes.length) byte = bytes[++at] ?? 0;
        if (byte === LF || byte === CR) return this.#fail('string', at);
        this.#isEscaped = byte === BACKSLASH;
        this.#isInString = byte !== QUOTE;
        if (byte === QUOTE && this.#depth === 0) return at + 1;
      } else if (byte === QUOTE) {
        this.#isInString = true;
      } else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) {
        this.values += CONTAINER_VALUES;
        if (++this.#depth > this.#depthMax) return this.#fail('depth', at);
      } else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) {
        if (--this.#depth <= 0) return at + 1 + this.#depth;
      } else if (this.#depth === 0 && (byte === COMMA || isSpace(byte))) {
        return at;
      } else if (byte === COMMA) {
        this.values += 1;
      }
    }
    return -1;
  }

  #fail(fault: JsonMeter['fault'], at: number): number {
    this.fault = fault;
    return at + 1;
  }
}

/** One row of a table. Its cells may hold JSON, so each brace counts as an object. */
export class RowMeter extends Meter {
  readonly #delimiter: number;
  /** `start`: a quote would open the cell, or continue it as the second of two. */
  #state: 'start' | 'plain' | 'quoted' = 'start';

  constructor(delimiter: number) {
    super();
    this.#delimiter = delimiter;
  }

  protected findEnd(bytes: Buffer): number {
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at] ?? 0;
      if (byte === OPEN_OBJECT) this.values += CONTAINER_VALUES;
      if (this.#state === 'quoted') {
        if (byte === QUOTE) this.#state = 'start';
      } else if (byte === LF || byte === CR) {
        return at + 1;
      } else if (byte === this.#delimiter) {
        this.#state = 'start';
      } else if (this.#state === 'start' && byte !== SPACE) {
        this.#state = byte === QUOTE ? 'quoted' : 'plain';
      }
    }
    return -1;
  }
}
