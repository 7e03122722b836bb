/**
 * Finds the end of a large record chunk by chunk, so that one beyond a limit is refused before it
 * is buffered. Meters do not validate: the scanners do that for the records that fit.
 */
import { isAscii } from 'node:buffer';
import { isSpace, SIGNS } from '../../../src/base/json.ts';
import { CR, LF } from './cursor.ts';
import { CONTAINER_VALUES, MAX_BODY_BYTES, MAX_TEXT_BYTES, type Size } from './records.ts';

const { QUOTE, BACKSLASH, COMMA, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT } = SIGNS;
const [SPACE, LETTER_U] = [0x20, 0x75];
/** These fields name a speaker only if their value is one. `role` always does. */
const SPEAKER_NAMES = 'from|sender|speaker|author|type|kind';
const SPEAKERS = 'system|user|human|assistant|ai|gpt|bot|model|tool|request|response';
const CONTENT_NAMES = 'content|parts|text|value|tool_calls';
const SPEAKER_FIELD = new RegExp(
  String.raw`^"(?:role"\s*:|author"\s*:\s*\{\s*"role"|(?:${SPEAKER_NAMES})"\s*:\s*"(?:${SPEAKERS})")`,
);
const CONTENT_FIELD = new RegExp(String.raw`^"(?:${CONTENT_NAMES})"\s*:`);
/** The first two bytes of each name, which rule out most strings without decoding them. */
const FIELD_STARTS = new Set(
  `role|${SPEAKER_NAMES}|${CONTENT_NAMES}`
    .split('|')
    .map((name) => Buffer.from(name).readUint16BE()),
);
export const FIELD_BYTES_MAX = 64;
const SPEAKER_COLUMN = /^(role|from|sender|speaker)$/i;
const CONTENT_COLUMN = /^(content|parts|text)$/i;
const [HAS_SPEAKER, HAS_LARGE_CONTENT] = [1, 2];
/** In base64, with the head of a data URL. */
const MAX_FILE_BYTES = (MAX_TEXT_BYTES * 4) / 3 + 1024;

/** Classifies the field that begins at `at`. */
export function fieldAt(bytes: Buffer, at: number): 'speaker' | 'content' | null {
  if (!FIELD_STARTS.has(((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0))) return null;
  const text = bytes.toString('latin1', at, at + FIELD_BYTES_MAX);
  if (CONTENT_FIELD.test(text)) return 'content';
  return SPEAKER_FIELD.test(text) ? 'speaker' : null;
}

export abstract class Meter implements Size {
  end = 0;
  values = 0;
  isAscii = true;
  isDone = false;
  /** Whether a string or a cell is longer than a message may have it. */
  hasLongText = false;
  /** Whether content beside a speaker exceeds a request. The plan measures all other messages. */
  hasLargeMessage = false;
  /** Without indentation, and with an escape as one byte. */
  protected contentBytes = 0;
  #textBytes = 0;
  #textBytesMax = MAX_FILE_BYTES;

  /** Returns how many of the bytes belong to the record. */
  add(bytes: Buffer): number {
    const end = this.findEnd(bytes);
    this.isDone = end >= 0;
    const length = this.isDone ? end : bytes.length;
    this.isAscii &&= isAscii(bytes.subarray(0, length));
    this.end += length;
    return length;
  }

  protected startText(): void {
    this.#textBytes = 0;
    this.#textBytesMax = MAX_FILE_BYTES;
  }

  /** Counts bytes that end with `last`. Base64 has no space, and JSON may hold many messages. */
  protected addText(last: number, count: number): void {
    const isJson = this.#textBytes === 0 && (last === OPEN_ARRAY || last === OPEN_OBJECT);
    this.contentBytes += count;
    this.#textBytes += isJson ? -Infinity : count;
    if (last === SPACE) this.#textBytesMax = MAX_TEXT_BYTES;
    if (this.#textBytes > this.#textBytesMax) this.hasLongText = true;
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
  /** By depth: the HAS_ flags of the open object, and where its open content field began. */
  readonly #signs: number[] = [];
  readonly #contentStarts: number[] = [];

  constructor(depthMax: number) {
    super();
    this.#depthMax = depthMax;
  }

  protected findEnd(bytes: Buffer): number {
    for (let at = 0; at < bytes.length; at++) {
      let byte = bytes[at] ?? 0;
      if (this.#isEscaped) {
        this.#isEscaped = false;
        // An escape counts as one byte.
        if (byte === LETTER_U) this.addText(byte, -4);
      } else if (this.#isInString) {
        const from = at;
        this.addText(byte, 1);
        while (byte > QUOTE && byte !== BACKSLASH && at + 1 < bytes.length) byte = bytes[++at] ?? 0;
        this.addText(byte, at - from);
        if (byte === LF || byte === CR) return this.#fail('string', at);
        this.#isEscaped = byte === BACKSLASH;
        this.#isInString = byte !== QUOTE;
        if (byte === QUOTE && this.#depth === 0) return at + 1;
      } else if (byte === QUOTE) {
        this.#isInString = true;
        this.startText();
        this.#startField(fieldAt(bytes, at));
      } else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) {
        this.values += CONTAINER_VALUES;
        if (++this.#depth > this.#depthMax) return this.#fail('depth', at);
        this.#signs[this.#depth] = 0;
        this.contentBytes += 1;
      } else if (byte === CLOSE_ARRAY || byte === CLOSE_OBJECT) {
        this.#endField();
        if (--this.#depth <= 0) return at + 1 + this.#depth;
      } else if (this.#depth === 0 && (byte === COMMA || isSpace(byte))) {
        return at;
      } else if (!isSpace(byte)) {
        this.contentBytes += 1;
        if (byte !== COMMA) continue;
        this.values += 1;
        this.#endField();
      }
    }
    return -1;
  }

  #startField(field: ReturnType<typeof fieldAt>): void {
    if (field === 'content') this.#contentStarts[this.#depth] = this.contentBytes;
    else if (field === 'speaker') this.#show(HAS_SPEAKER);
  }

  #endField(): void {
    const start = this.#contentStarts[this.#depth] ?? Infinity;
    if (this.contentBytes - start > MAX_BODY_BYTES) this.#show(HAS_LARGE_CONTENT);
    this.#contentStarts[this.#depth] = Infinity;
  }

  #show(sign: number): void {
    const signs = (this.#signs[this.#depth] = (this.#signs[this.#depth] ?? 0) | sign);
    this.hasLargeMessage ||= signs === HAS_SPEAKER + HAS_LARGE_CONTENT;
  }

  #fail(fault: JsonMeter['fault'], at: number): number {
    this.fault = fault;
    return at + 1;
  }
}

/** One row of a table. Its cells may hold JSON, so each brace counts as an object. */
export class RowMeter extends Meter {
  readonly #delimiter: number;
  readonly #isMessage: boolean;
  /** `start`: a quote would open the cell, or continue it as the second of two. */
  #state: 'start' | 'plain' | 'quoted' = 'start';

  constructor(delimiter: number, header: readonly string[]) {
    super();
    this.#isMessage = [SPEAKER_COLUMN, CONTENT_COLUMN].every((column) =>
      header.some((name) => column.test(name)),
    );
    this.#delimiter = delimiter;
  }

  protected findEnd(bytes: Buffer): number {
    this.hasLargeMessage = this.#isMessage && this.contentBytes > MAX_BODY_BYTES;
    for (let at = 0; at < bytes.length; at++) {
      const byte = bytes[at] ?? 0;
      if (byte === OPEN_OBJECT) this.values += CONTAINER_VALUES;
      if (this.#state === 'quoted') {
        if (byte === QUOTE) this.#state = 'start';
        else this.addText(byte, 1);
      } else if (byte === LF || byte === CR) {
        return at + 1;
      } else if (byte === this.#delimiter) {
        this.#state = 'start';
        this.startText();
      } else if (this.#state === 'start' && byte !== SPACE) {
        this.#state = byte === QUOTE ? 'quoted' : 'plain';
      }
      if (this.#state === 'plain') this.addText(byte, 1);
    }
    return -1;
  }
}
