/**
 * Validator for one JSON value. It finds the end or the first fault, and the spots that JSON.parse
 * would refuse or round: Python's NaN and Infinity, long numbers. The scanner of src/base skips
 * what is inside a value: after a lost quote it would read on to the end of the file.
 */
import { randomUUID } from 'node:crypto';
import { isSpace, SIGNS } from '../../../src/base/json.ts';
import { CR, LF } from './cursor.ts';
import { ExactNumber, fitsDouble } from './exact-number.ts';
import { MAX_RECORD_VALUES } from './records.ts';

/** Readers and JSON.stringify recurse. */
const MAX_DEPTH = 2000;
const TOO_DEEP = `it is nested deeper than ${MAX_DEPTH} levels. Flatten it.`;
const OPEN_STRING = 'it ends inside a string. Complete it, or write line breaks as \\n.';
const NUMBER = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;
const { QUOTE, BACKSLASH, COMMA, COLON, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT } =
  SIGNS;
const WORD_BYTES = byteSet(/[\w.+-]/);
const ESCAPE_BYTES = byteSet(/["\\/bfnrt]/);
const HEX_BYTES = byteSet(/[\da-f]/i);
/** Stands for the end of a token that the buffer does not hold whole. */
const INCOMPLETE = Infinity;

/** Explanations of unexpected text, by its start. */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [/^(ObjectId|ISODate|NumberLong)\(/, 'it looks like MongoDB shell output. Use mongoexport.'],
  [
    /^([bu]?'|(None|True|False)\b|[\w.]+\()/,
    'it looks like a Python repr. Write it with json.dumps().',
  ],
  [/^(\/[/*]|#)/, 'it has a comment. Remove it.'],
  [/^[“”„‘’]/, 'it has typographic quotes. Replace them with ".'],
  [/^[a-z_$][\w$]*:/i, 'a name has no quotes, as in JavaScript. Write it with JSON.stringify().'],
  [/^\0/, 'it has zero bytes, from damage or from UTF-16 mixed with UTF-8. Export it again.'],
];

interface Repair {
  readonly kind: 'non-finite' | 'exact';
  readonly start: number;
  readonly end: number;
}

export interface Scan {
  readonly end: number;
  /** Above MAX_RECORD_VALUES the scan stops, and `end` is inside the value. */
  readonly values: number;
  readonly repairs: readonly Repair[];
}

export class JsonFault extends Error {
  readonly at: number;

  constructor(at: number, message: string) {
    super(message);
    this.at = at;
  }
}

function byteSet(pattern: RegExp): Uint8Array {
  const has = (byte: number): boolean => pattern.test(String.fromCharCode(byte));
  return Uint8Array.from({ length: 256 }, (_, byte) => Number(has(byte)));
}

/** Shows one character only: the text around it may be a secret. */
export function unexpected(bytes: Buffer, at: number, expected: string): JsonFault {
  const text = bytes.toString('utf8', at, at + 64);
  const code = text.codePointAt(0) ?? 0;
  const hex = code.toString(16).toUpperCase().padStart(4, '0');
  const found = code > 0x20 && code < 0x7f ? `'${text.charAt(0)}'` : `U+${hex}`;
  const cause = CAUSES.find(([pattern]) => pattern.test(text))?.[1];
  return new JsonFault(at, cause ?? `expected ${expected}, found ${found}. Correct or remove it.`);
}

/** `at` is the closing bracket. */
export function trailingComma(bytes: Buffer, at: number): JsonFault {
  const bracket = bytes.toString('latin1', at, at + 1);
  return new JsonFault(at, `the comma before ${bracket} has no item after it. Remove it.`);
}

/** Scans the value at the start of `bytes`; null if it goes on after them. Throws JsonFault. */
export function scanValue(bytes: Buffer, ended: boolean): Scan | null {
  return new ValueScan(bytes, ended).run();
}

class ValueScan {
  readonly #bytes: Buffer;
  readonly #isEnded: boolean;
  readonly #closers: number[] = [];
  readonly #repairs: Repair[] = [];
  #expected: 'a value' | 'a name' | 'a colon' | 'a comma' = 'a value';
  /** First byte of the token before. */
  #previous: number | undefined;
  #values = 0;

  constructor(bytes: Buffer, isEnded: boolean) {
    this.#bytes = bytes;
    this.#isEnded = isEnded;
  }

  run(): Scan | null {
    const bytes = this.#bytes;
    for (let at = 0; at < bytes.length;) {
      const byte = bytes[at];
      if (isSpace(byte)) {
        at += 1;
        continue;
      }
      at = this.#token(at);
      const isWhole = this.#closers.length === 0 && at !== INCOMPLETE;
      if (isWhole || this.#values > MAX_RECORD_VALUES)
        return { end: at, values: this.#values, repairs: this.#repairs };
      this.#previous = byte;
    }
    return null;
  }

  /** Reads the token at `start`, and returns its end. */
  #token(start: number): number {
    const byte = this.#bytes[start];
    const closer = this.#closers.at(-1);
    const expected = this.#expected;
    if (byte === closer && expected !== 'a colon' && this.#previous !== COLON) {
      if (this.#previous === COMMA) throw trailingComma(this.#bytes, start);
      this.#closers.pop();
      this.#expected = 'a comma';
    } else if (expected === 'a value') {
      return this.#value(start);
    } else if (expected === 'a comma' && byte === COMMA) {
      this.#expected = closer === CLOSE_OBJECT ? 'a name' : 'a value';
    } else if (expected === 'a colon' && byte === COLON) {
      this.#expected = 'a value';
    } else if (expected === 'a name' && byte === QUOTE) {
      this.#expected = 'a colon';
      return stringEnd(this.#bytes, start + 1);
    } else {
      throw unexpected(this.#bytes, start, expected);
    }
    return start + 1;
  }

  #value(start: number): number {
    const byte = this.#bytes[start];
    if (++this.#values > MAX_RECORD_VALUES) return start + 1;
    if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
      const depth = this.#closers.push(byte === OPEN_ARRAY ? CLOSE_ARRAY : CLOSE_OBJECT);
      if (depth > MAX_DEPTH) throw new JsonFault(start, TOO_DEEP);
      this.#expected = byte === OPEN_ARRAY ? 'a value' : 'a name';
      return start + 1;
    }
    this.#expected = 'a comma';
    return byte === QUOTE ? stringEnd(this.#bytes, start + 1) : this.#word(start);
  }

  #word(start: number): number {
    const bytes = this.#bytes;
    let end = start;
    while (WORD_BYTES[bytes[end] ?? 0] === 1) end += 1;
    if (end === bytes.length && (!this.#isEnded || this.#closers.length > 0)) return INCOMPLETE;
    const kind = repairOfWord(bytes, start, end);
    if (kind !== null) this.#repairs.push({ kind, start, end });
    return end;
  }
}

function stringEnd(bytes: Buffer, from: number): number {
  const { length } = bytes;
  for (let at = from; at < length; at++) {
    const byte = bytes[at] ?? 0;
    if (byte === QUOTE) return at + 1;
    if (byte === BACKSLASH) at += escapeLength(bytes, at);
    else if (byte === LF || byte === CR) {
      throw new JsonFault(at, OPEN_STRING);
    } else if (byte < 0x20) {
      const escape = JSON.stringify(String.fromCharCode(byte)).slice(1, -1);
      throw new JsonFault(at, `a string has a control character. Write it as ${escape}.`);
    }
  }
  return INCOMPLETE;
}

/** The number of bytes after the backslash. */
function escapeLength(bytes: Buffer, at: number): number {
  const letter = bytes[at + 1];
  if (letter === undefined || ESCAPE_BYTES[letter] === 1) return 1;
  let length = 1;
  while (length < 5 && HEX_BYTES[bytes[at + length + 1] ?? 0] === 1) length += 1;
  if (letter === 0x75 && (length === 5 || at + length + 1 === bytes.length)) return length;
  throw new JsonFault(at, 'a string has an invalid escape. Write a backslash as \\\\.');
}

function repairOfWord(bytes: Buffer, start: number, end: number): Repair['kind'] | null {
  const word = bytes.toString('latin1', start, end);
  if (word === 'null' || word === 'true' || word === 'false') return null;
  if (NUMBER.test(word)) return fitsDouble(word) ? null : 'exact';
  if (word === 'NaN' || word === 'Infinity' || word === '-Infinity') return 'non-finite';
  throw unexpected(bytes, start, 'a value');
}

export function parseValue(bytes: Buffer, scan: Scan, note: (text: string) => void): unknown {
  // Exact numbers pass JSON.parse as strings, behind a prefix that no file can know.
  const prefix = scan.repairs.some(({ kind }) => kind === 'exact') ? randomUUID() : '';
  let text = '';
  let at = 0;
  for (const { kind, start, end } of scan.repairs) {
    text += bytes.toString('utf8', at, start);
    if (kind === 'exact') text += `"${prefix}${bytes.toString('latin1', start, end)}"`;
    if (kind === 'non-finite') {
      text += 'null';
      note('read NaN and Infinity as null');
    }
    at = end;
  }
  text += bytes.toString('utf8', at, scan.end);
  if (prefix === '') return JSON.parse(text);
  return JSON.parse(text, (_, value: unknown) => {
    const isExact = typeof value === 'string' && value.startsWith(prefix);
    return isExact ? new ExactNumber(value.slice(prefix.length)) : value;
  });
}
