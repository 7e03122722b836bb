/**
 * JSON scanner: finds values in a text without parsing them, so that they keep their digits and key
 * order. It does not validate. Total: other text gives wrong spans within the same bounds.
 * Apply reads the spans, so a change of them needs a new command format.
 */
import { endInString, ExactNumber } from './exact-json.ts';
import { readUtf8 } from './codec.ts';

export type JsonObject = Readonly<Record<string, unknown>>;
/** Positions count bytes of UTF-8, or units of a string. */
type Text = Uint8Array | string;

/** From `start` to before `end`. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
/** Not exported one by one: V8 does not fold exported constants, and the loops would be slower. */
export const SIGNS = {
  QUOTE,
  COMMA,
  COLON,
  BACKSLASH,
  OPEN_ARRAY,
  CLOSE_ARRAY,
  OPEN_OBJECT,
  CLOSE_OBJECT,
};
export const TOO_DEEP = -1;
const NAME_BYTES_MAX = 1024;
/** Strings are read byte by byte up to this length; beyond it the native search is faster. */
const STRING_LOOP_BYTES = 32;

const UNPARSED_CHARS_MIN = 64 * 1024;
const SIGNS_MAX = 250_000;
const INVALID = -1;
/** A number, a boolean, null, or a short string without escapes. */
const SIMPLE_SCALAR =
  /"[ !#-[\]-\uffff]{0,256}"|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;

export function isObject(value: unknown): value is JsonObject {
  return (
    typeof value === 'object' &&
    value !== null &&
    !Array.isArray(value) &&
    !(value instanceof ExactNumber)
  );
}

/** The members of an object; none for any other value. */
export function asObject(value: unknown): JsonObject {
  return isObject(value) ? value : {};
}

/** The list, or an empty one. */
export function listIn(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/**
 * `String` for a value of unchecked type. `String`, `join` and template literals throw for a client's
 * `{"toString":1}`. Otherwise the result equals that of `String`: stored keys and checksums depend on it.
 */
export function stringFrom(value: unknown): string {
  if (Array.isArray(value)) return value.map((element) => stringFrom(element ?? '')).join();
  return isObject(value) ? '[object Object]' : String(value);
}

/** As stringFrom, for `Number`. */
export function numberFrom(value: unknown): number {
  return Number(typeof value === 'object' && value !== null ? stringFrom(value) : value);
}

export function isSpace(unit: number | undefined): boolean {
  return unit === 0x20 || unit === 0x0a || unit === 0x0d || unit === 0x09;
}

function unitAt(text: Text, at: number): number {
  if (typeof text === 'string') return at < text.length ? text.charCodeAt(at) : -1;
  return at < text.length ? (text[at] as number) : -1;
}

export function afterSpace(text: Text, from: number): number {
  let at = from;
  while (isSpace(unitAt(text, at))) at += 1;
  return at;
}

/** Behind the string whose quote is at `start`; beyond the text's length if it does not end. */
export function stringEnd(text: Text, start: number): number {
  return typeof text === 'string' ? endInString(text, start + 1) : endInBytes(text, start + 1);
}

// One loop for both kinds of text would be slower: V8 could not specialise it.
function endInBytes(text: Uint8Array, from: number): number {
  for (let at = from; ;) {
    // JSON inside a string has a quote every few bytes, and a search for each would cost more.
    for (let loopEnd = at + STRING_LOOP_BYTES; at < loopEnd && at < text.length; at++) {
      const byte = text[at];
      if (byte === QUOTE) return at + 1;
      if (byte === BACKSLASH && text[++at] === QUOTE) loopEnd = at + STRING_LOOP_BYTES;
    }
    const quote = text.indexOf(QUOTE, at);
    if (quote === -1) return text.length + 1;
    let escapes = 0;
    while (text[quote - 1 - escapes] === BACKSLASH) escapes += 1;
    at = quote + 1;
    if (escapes % 2 === 0) return at;
  }
}

/**
 * Behind the value at `start`; beyond the text's length if it does not end; TOO_DEEP if it has more
 * than `depthMax` levels. Not recursive: hostile nesting costs neither stack nor memory.
 */
export function valueEnd(text: Text, start: number, depthMax = Infinity): number {
  let at = start;
  let unit = unitAt(text, at);
  if (unit === QUOTE) return stringEnd(text, at);
  if (unit !== OPEN_OBJECT && unit !== OPEN_ARRAY) {
    while (unit > 0x20 && unit !== COMMA && unit !== CLOSE_OBJECT && unit !== CLOSE_ARRAY) {
      unit = unitAt(text, ++at);
    }
    return at;
  }
  for (let depth = 0, { length } = text; at < length;) {
    if (typeof text === 'string') {
      unit = text.charCodeAt(at++);
      if (unit === QUOTE) at = endInString(text, at);
    } else {
      unit = text[at++] as number;
      if (unit === QUOTE) at = endInBytes(text, at);
    }
    if (unit < OPEN_ARRAY) continue;
    if ((unit === OPEN_OBJECT || unit === OPEN_ARRAY) && ++depth > depthMax) return TOO_DEEP;
    if ((unit === CLOSE_OBJECT || unit === CLOSE_ARRAY) && --depth === 0) return at;
  }
  return text.length + 1;
}

/** Calls `visit` with the bounds of each key, quotes included, and of its value. */
export function forEachMember(
  object: Text,
  visit: (keyStart: number, keyEnd: number, start: number, end: number) => void,
): void {
  let at = afterSpace(object, 0);
  for (let before = OPEN_OBJECT; unitAt(object, at) === before; before = COMMA) {
    const keyStart = afterSpace(object, at + 1);
    if (unitAt(object, keyStart) !== QUOTE) return;
    const keyEnd = stringEnd(object, keyStart);
    const start = afterSpace(object, afterSpace(object, keyEnd) + 1);
    const end = valueEnd(object, start);
    if (end > object.length) return;
    visit(keyStart, keyEnd, start, end);
    at = afterSpace(object, end);
  }
}

export function elementsOf(array: Text): Span[] {
  const elements: Span[] = [];
  let at = afterSpace(array, 0);
  for (let before = OPEN_ARRAY; unitAt(array, at) === before; before = COMMA) {
    const start = afterSpace(array, at + 1);
    const end = valueEnd(array, start);
    if (end === start || end > array.length) break;
    elements.push({ start, end });
    at = afterSpace(array, end);
  }
  return elements;
}

export function elementTexts(array: string): string[] {
  return elementsOf(array).map(({ start, end }) => array.slice(start, end));
}

/** The JSON texts of each member's key, quotes included, and of its value. */
export function memberTexts(object: string): [key: string, value: string][] {
  const members: [string, string][] = [];
  forEachMember(object, (keyStart, keyEnd, start, end) => {
    members.push([object.slice(keyStart, keyEnd), object.slice(start, end)]);
  });
  return members;
}

/** Spans of the values, with the white space around them, by name. The last of a name counts. */
export function membersOf(bytes: Uint8Array, { start, end }: Span): Map<string, Span> {
  const members = new Map<string, Span>();
  const object = bytes.subarray(start, end);
  let separator = afterSpace(object, 0);
  forEachMember(object, (_keyStart, keyEnd, _start, last) => {
    const colon = afterSpace(object, keyEnd);
    const name = nameIn(object, { start: separator + 1, end: colon });
    separator = afterSpace(object, last);
    if (name !== null) members.set(name, { start: start + colon + 1, end: start + separator });
  });
  return members;
}

/** The short string in `span`; null for any other value. */
export function nameIn(bytes: Uint8Array, { start, end }: Span): string | null {
  if (end - start > NAME_BYTES_MAX) return null;
  const value = parseOr(readUtf8(bytes, start, end) ?? '', null);
  return typeof value === 'string' ? value : null;
}

/** The value of a JSON text; `fallback` if the text is not JSON. */
export function parseOr(
  text: string,
  fallback: unknown,
  parse: (text: string) => unknown = JSON.parse,
): unknown {
  try {
    return parse(text);
  } catch {
    return fallback;
  }
}

/** Whether JSON.parse would accept the text. For a long one it builds no values, which could fill the heap. */
export function isJson(text: string): boolean {
  if (text.length < UNPARSED_CHARS_MIN) return parseOr(text, undefined) !== undefined;
  // The closing bracket of each open level.
  const closers = new Uint8Array(text.length);
  let depth = 0;
  for (let at = afterSpace(text, 0); at !== INVALID;) {
    const unit = text.charCodeAt(at);
    const opens = unit === OPEN_OBJECT || unit === OPEN_ARRAY;
    if (opens) closers[depth++] = unit === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_ARRAY;
    at = opens ? at + 1 : scalarEnd(text, at);
    if (at === INVALID) return false;
    at = afterSpace(text, at);
    const before = depth;
    for (; depth > 0 && text.charCodeAt(at) === closers[depth - 1]; depth--)
      at = afterSpace(text, at + 1);
    if (depth === 0) return at === text.length;
    const isFirst = opens && depth === before;
    if (!isFirst && text.charCodeAt(at++) !== COMMA) return false;
    at = afterSpace(text, at);
    if (closers[depth - 1] === CLOSE_OBJECT) at = afterKey(text, at);
  }
  return false;
}

/** Whether the JSON in a text may have too many values to parse in one step. It counts signs, also those in strings. */
export function mayBeWide(text: string): boolean {
  if (text.length <= SIGNS_MAX) return false;
  const signs = /[,[{]/g;
  let count = 0;
  while (count <= SIGNS_MAX && signs.test(text)) count++;
  return count > SIGNS_MAX;
}

/** The start of the value behind a key and its colon, or INVALID. */
function afterKey(text: string, start: number): number {
  const end = text.charCodeAt(start) === QUOTE ? scalarEnd(text, start) : INVALID;
  if (end === INVALID) return INVALID;
  const colon = afterSpace(text, end);
  return text.charCodeAt(colon) === COLON ? afterSpace(text, colon + 1) : INVALID;
}

/** Behind the string, number, boolean or null at `start`, or INVALID. */
function scalarEnd(text: string, start: number): number {
  SIMPLE_SCALAR.lastIndex = start;
  if (SIMPLE_SCALAR.test(text)) return SIMPLE_SCALAR.lastIndex;
  if (text.charCodeAt(start) !== QUOTE) return INVALID;
  const end = stringEnd(text, start);
  return parseOr(text.slice(start, end), null) === null ? INVALID : end;
}

/** Applies a JSON merge patch (RFC 7396), and keeps all spellings. `visit` gets each value that it merges into. */
export function mergePatch(target: string, patch: string, visit?: (value: string) => void): string {
  if (!patch.startsWith('{')) return patch;
  visit?.(target);
  const merged = new Map(memberTexts(target).map((member) => [parseOr(member[0], ''), member]));
  for (const [key, value] of memberTexts(patch)) {
    const name = parseOr(key, '');
    if (value === 'null') merged.delete(name);
    else merged.set(name, [key, mergePatch(merged.get(name)?.[1] ?? '', value, visit)]);
  }
  return `{${[...merged.values()].map((member) => member.join(':')).join()}}`;
}
