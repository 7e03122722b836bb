/**
 * Members of JSON objects as text, so that tool inputs and outputs keep their digits and key order. Works on text that
 * JSON.parse has accepted.
 */
import { wellFormed } from '../messages/well-formed.ts';
import { afterSpace, asObject, elementTexts, forEachMember, isJson, isObject, memberTexts, SIGNS, stringEnd, TOO_DEEP, valueEnd, type JsonObject } from '../base/json.ts';

export { wellFormed };

export { asObject, elementTexts, isObject, memberTexts, type JsonObject };

/** A stored part, or a block inside one, and its JSON text. */
export interface StoredPart {
  readonly kind: string;
  readonly value: JsonObject;
  readonly text: string;
  /** The stored part of Gemini or Bedrock that this one is translated from. */
  readonly native?: StoredPart | undefined;
}

/** Default depth limit of stored messages. Deeper text stays a string. */
const DEPTH_MAX = 64;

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

/** A part whose text is made when it is first read. */
export function lazyPart(kind: string, value: JsonObject, write: () => string): StoredPart {
  let text: string | undefined;
  return { kind, value, get text() { return (text ??= write()); } };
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

export function textBlock(text: string): string {
  return `{"type":"text","text":${quote(text)}}`;
}

/** A JSON text without white space between its tokens. Escapes stay: signed thinking depends on the text of earlier results. */
export function withoutSpace(json: string): string {
  let done = '';
  let from = 0;
  for (let at = 0; at < json.length; ) {
    const isString = json.charCodeAt(at) === SIGNS.QUOTE;
    const end = isString ? stringEnd(json, at) : afterSpace(json, at);
    if (end > at && !isString) {
      done += json.slice(from, at);
      from = end;
    }
    at = Math.max(end, at + 1);
  }
  return done + json.slice(from);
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
  for (const [key, stored] of memberTexts(text)) {
    const value = change(key.includes('\\') ? String(JSON.parse(key)) : key.slice(1, -1), stored);
    if (value !== null) members.push(`${key}:${value}`);
  }
  return wellFormed(`{${members.join(',')}}`);
}

/** `text` if it is a JSON object that is not too deep, such as the `arguments` of a call; otherwise null. */
export function objectText(text: string): string | null {
  const trimmed = text.trim();
  if (!trimmed.startsWith('{') || valueEnd(trimmed, 0, DEPTH_MAX) === TOO_DEEP) return null;
  return isJson(trimmed) ? wellFormed(trimmed) : null;
}

function keyIs(text: string, start: number, end: number, name: string): boolean {
  if (end - start - 2 === name.length) return text.startsWith(name, start + 1);
  // An escape makes a key longer, never shorter.
  if (end - start - 2 < name.length) return false;
  const literal = text.slice(start, end);
  return literal.includes('\\') && JSON.parse(literal) === name;
}
