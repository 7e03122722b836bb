/**
 * Members of JSON objects as text, so that tool inputs and outputs keep their digits and key order. Works on text that
 * JSON.parse has accepted.
 */

export type JsonObject = Readonly<Record<string, unknown>>;

/** A stored part, or a block inside one, and its JSON text. */
export interface StoredPart {
  readonly kind: string;
  readonly value: JsonObject;
  readonly text: string;
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** Default depth limit of stored messages. Deeper text stays a string. */
const DEPTH_MAX = 64;

export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** A string member, or '' where there is none. */
export function stringOf(object: JsonObject, name: string): string {
  const value = object[name];
  return typeof value === 'string' ? value : '';
}

/** An object member, or null. */
export function objectOf(object: JsonObject, name: string): JsonObject | null {
  const value = object[name];
  return isObject(value) ? value : null;
}

/** A block inside a part, or a part that was translated. */
export function partOf(value: JsonObject): StoredPart {
  return { kind: stringOf(value, 'type'), value, text: JSON.stringify(value) };
}

/** The objects of a list member; none where it is no list. */
export function objectsOf(object: JsonObject, name: string): JsonObject[] {
  const value = object[name];
  return Array.isArray(value) ? value.filter(isObject) : [];
}

/** An attachment (src/contexts/records/attachments.ts) inside JSON that is sent as text, where no model can read its base64. */
const FILE_IN_TEXT = /[A-Za-z0-9+/]{16}\\u0001[0-9a-f]{64}/g;

/** JSON string literal of `text`. Lone surrogates become U+FFFD, since providers refuse them. */
export function quote(text: string): string {
  const shown = text.includes('\\u0001') ? text.replace(FILE_IN_TEXT, '[file not shown]') : text;
  return JSON.stringify(shown.isWellFormed() ? shown : shown.toWellFormed());
}

/** Text of a member of the JSON object `text`; of the last one if the name is repeated, like JSON.parse. */
export function memberText(text: string, name: string): string | null {
  let found: string | null = null;
  forEachMember(text, (keyStart, keyEnd, start, end) => {
    if (keyIs(text, keyStart, keyEnd, name)) found = text.slice(start, end);
  });
  return found === null ? null : wellFormed(found);
}

/** The JSON object `text` with other members. `change` gets and returns the JSON text of each value; null leaves it out. */
export function withMembers(text: string, change: (name: string, value: string) => string | null): string {
  const members: string[] = [];
  forEachMember(text, (keyStart, keyEnd, start, end) => {
    const key = text.slice(keyStart, keyEnd);
    const value = change(key.includes('\\') ? String(JSON.parse(key)) : key.slice(1, -1), text.slice(start, end));
    if (value !== null) members.push(`${key}:${value}`);
  });
  return wellFormed(`{${members.join(',')}}`);
}

/** Texts of the elements of the JSON array `text`. */
export function elementTexts(text: string): string[] {
  const elements: string[] = [];
  let at = afterSpace(text, afterSpace(text, 0) + 1);
  while (at < text.length && text.charCodeAt(at) !== CLOSE_ARRAY) {
    const end = valueEnd(text, at);
    elements.push(text.slice(at, end));
    // Past the comma or the closing bracket.
    at = afterSpace(text, afterSpace(text, end) + 1);
  }
  return elements;
}

/** Calls `visit` with the bounds of each key, quotes included, and of its value. */
function forEachMember(text: string, visit: (keyStart: number, keyEnd: number, start: number, end: number) => void): void {
  let at = afterSpace(text, afterSpace(text, 0) + 1);
  while (at < text.length && text.charCodeAt(at) === QUOTE) {
    const keyEnd = stringEnd(text, at);
    // Past the colon.
    const start = afterSpace(text, afterSpace(text, keyEnd) + 1);
    const end = valueEnd(text, start);
    visit(at, keyEnd, start, end);
    at = afterSpace(text, end);
    if (text.charCodeAt(at) !== COMMA) break;
    at = afterSpace(text, at + 1);
  }
}

/** `text` if it is a JSON object that is not too deep, such as the `arguments` of a call; otherwise null. */
export function objectText(text: string): string | null {
  const trimmed = text.trim();
  if (trimmed.charCodeAt(0) !== OPEN_OBJECT || depth(trimmed) > DEPTH_MAX) return null;
  try {
    JSON.parse(trimmed);
  } catch {
    return null;
  }
  return wellFormed(trimmed);
}

function depth(text: string): number {
  let open = 0;
  let deepest = 0;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    if (unit === QUOTE) {
      at = stringEnd(text, at) - 1;
    } else if (unit === OPEN_OBJECT || unit === OPEN_ARRAY) {
      open += 1;
      if (open > deepest) deepest = open;
    } else if (unit === CLOSE_OBJECT || unit === CLOSE_ARRAY) {
      open -= 1;
    }
  }
  return deepest;
}

/** An escaped backslash, surrogate pair or lone surrogate. Only the last is replaced. */
const ESCAPES = /\\\\|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u[dD][89a-fA-F][0-9a-fA-F]{2}/g;
const HALF_UNITS = '\\ud800'.length;

/** Replaces lone surrogates, escaped or not. */
function wellFormed(text: string): string {
  const whole = text.isWellFormed() ? text : text.toWellFormed();
  if (!whole.includes('\\ud') && !whole.includes('\\uD')) return whole;
  return whole.replace(ESCAPES, (match) => (match.length === HALF_UNITS ? '\\ufffd' : match));
}

function afterSpace(text: string, from: number): number {
  let at = from;
  while (at < text.length) {
    const unit = text.charCodeAt(at);
    if (unit !== 0x20 && unit !== 0x0a && unit !== 0x0d && unit !== 0x09) break;
    at += 1;
  }
  return at;
}

/** Behind the closing quote of the string that starts at `start`. */
function stringEnd(text: string, start: number): number {
  let from = start + 1;
  for (;;) {
    const at = text.indexOf('"', from);
    if (at === -1) return text.length;
    let backslashes = 0;
    while (at - 1 - backslashes >= from && text.charCodeAt(at - 1 - backslashes) === BACKSLASH) backslashes += 1;
    if (backslashes % 2 === 0) return at + 1;
    from = at + 1;
  }
}

function valueEnd(text: string, start: number): number {
  const first = text.charCodeAt(start);
  if (first === QUOTE) return stringEnd(text, start);
  let at = start;
  if (first === OPEN_OBJECT || first === OPEN_ARRAY) {
    let open = 0;
    while (at < text.length) {
      const unit = text.charCodeAt(at);
      if (unit === QUOTE) {
        at = stringEnd(text, at);
        continue;
      }
      at += 1;
      if (unit === OPEN_OBJECT || unit === OPEN_ARRAY) open += 1;
      else if ((unit === CLOSE_OBJECT || unit === CLOSE_ARRAY) && --open === 0) return at;
    }
    return at;
  }
  while (at < text.length) {
    const unit = text.charCodeAt(at);
    if (unit === COMMA || unit === CLOSE_OBJECT || unit === CLOSE_ARRAY || unit <= 0x20) break;
    at += 1;
  }
  return at;
}

function keyIs(text: string, start: number, end: number, name: string): boolean {
  if (end - start - 2 === name.length) return text.startsWith(name, start + 1);
  // An escape makes a key longer, never shorter.
  if (end - start - 2 < name.length) return false;
  const literal = text.slice(start, end);
  return literal.includes('\\') && JSON.parse(literal) === name;
}
