/**
 * Counts the values and keys of a JSON text without parsing it. Their number, and not the bytes,
 * decides the time and memory of JSON.parse: 48 MiB of `{}` take a gigabyte. It does not validate.
 */
import { ApiError } from '../base/errors.ts';
import { SIGNS, stringEnd, type Span } from '../base/json.ts';

const { CLOSE_ARRAY, CLOSE_OBJECT, COLON, COMMA, OPEN_ARRAY, OPEN_OBJECT, QUOTE } = SIGNS;

/** An object or list with more values and keys is wide, and is parsed only if the store needs it. */
export const WIDE_VALUES = 100_000;
/** The most values and keys that the event loop parses in one step. */
export const PARSED_VALUES_MAX = 500_000;
/** Of all messages in a model's request. They are parsed one by one. */
export const LIST_VALUES_MAX = 1_000_000;
/** Of the messages in a model's request, which the store compares in one step. */
export const LIST_LENGTH_MAX = 100_000;
/** Of a body that a worker thread parses. A heap of 512 MB holds them. */
export const BODY_VALUES_MAX = 4_000_000;
/** A text of so many bytes costs about as much as one value. */
export const BYTES_PER_VALUE = 32;
/** Above the depth that any request may have. Deeper levels are counted, but never found wide. */
const LEVELS_MAX = 1024;
const STEP_BYTES = 64 * 1024;

export interface CounterOptions {
  /** Wide values are collected from this level on. Level 0 is the outermost value. */
  readonly wideFrom?: number;
  /** Long texts count as many values. */
  readonly weighsTexts?: boolean;
}

/** Reads one object or list, in as many steps as its caller likes. */
export class ValueCounter {
  /** The next byte to read. */
  position: number;
  /** The values and keys so far. A collected wide value counts as one. */
  values = 1;
  /** The most values and keys of an object or list that the outermost one holds. */
  widestChild = 0;
  /** The commas of the outermost value so far. */
  commas = 0;
  /** The most levels so far. */
  levels = 0;
  /** The collected wide values. They ascend, and none holds another. */
  readonly wide: Span[] = [];
  readonly #bytes: Uint8Array;
  readonly #wideFrom: number;
  readonly #weighsTexts: boolean;
  /** For each open level: its position, and `values` there. */
  readonly #starts: number[] = [];
  readonly #counts: number[] = [];
  #depth = 0;

  constructor(bytes: Uint8Array, start: number, options: CounterOptions = {}) {
    this.position = start;
    this.#bytes = bytes;
    this.#wideFrom = options.wideFrom ?? LEVELS_MAX;
    this.#weighsTexts = options.weighsTexts ?? false;
  }

  /** Reads about `length` more bytes. Returns false at the end of the value, or of the text. */
  step(length: number): boolean {
    const bytes = this.#bytes;
    const until = Math.min(bytes.length, this.position + length);
    let at = this.position;
    let isOpen = true;
    while (isOpen && at < until) {
      const byte = bytes[at++];
      if (byte === COMMA && this.#depth === 1) this.commas++;
      if (byte === COMMA || byte === COLON) this.values++;
      else if (byte === QUOTE) at = this.#text(at - 1);
      else if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) this.#open(at - 1);
      else if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) isOpen = this.#close(at);
    }
    this.position = at;
    return isOpen && at < bytes.length;
  }

  #text(start: number): number {
    const end = stringEnd(this.#bytes, start);
    if (this.#weighsTexts) this.values += Math.floor((end - start) / BYTES_PER_VALUE);
    return end;
  }

  #open(start: number): void {
    const level = Math.min(this.#depth++, LEVELS_MAX);
    if (this.#depth > this.levels) this.levels = this.#depth;
    this.#starts[level] = start;
    this.#counts[level] = this.values++;
  }

  /** Returns false if the outermost value ends. */
  #close(end: number): boolean {
    const level = --this.#depth;
    if (level < 0 || level >= LEVELS_MAX) return level > 0;
    const start = this.#starts[level] ?? 0;
    // The opening bracket has counted a first member.
    if (end - start === 2) this.values--;
    const inside = this.values - (this.#counts[level] ?? 0);
    if (level === 1 && inside >= this.widestChild) this.widestChild = inside + 1;
    if (inside > WIDE_VALUES && level >= this.#wideFrom) {
      while ((this.wide.at(-1)?.start ?? -1) > start) this.wide.pop();
      this.wide.push({ start, end });
      this.values -= inside;
    }
    return level > 0;
  }
}

/** Whether JSON has more than `max` values and keys. It reads no further than it must. */
export function hasMoreValues(json: Uint8Array, max: number): boolean {
  // Each takes a byte, and a separator or a second bracket.
  if (json.length < 2 * max) return false;
  const counter = new ValueCounter(json, 0);
  while (counter.step(STEP_BYTES) && counter.values <= max);
  return counter.values > max;
}

/** `subject` names a part of a request, such as "The body". */
export function tooWide(subject: string, max: number): ApiError {
  const limit = max.toLocaleString('en');
  return new ApiError(
    'payload_too_large',
    `${subject} has more than ${limit} JSON values and keys, which is the limit. Split it, or send wide data as a string.`,
  );
}
