/**
 * Finds the members of a JSON object in its bytes, without parsing their values. Total: bytes that
 * are no JSON give wrong spans within the same bounds, and nothing throws.
 */
import { readUtf8 } from './codec.ts';

/** Bytes from `start` to before `end`. */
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
const NAME_BYTES_MAX = 1024;

/** Spans of the values, with the white space around them, by name. The last of a name counts. */
export function membersOf(bytes: Uint8Array, object: Span): Map<string, Span> {
  const members = new Map<string, Span>();
  let depth = 0;
  let from = object.start;
  let name: string | null = null;
  for (let at = object.start; at < object.end; at++) {
    const byte = bytes[at];
    if (byte === QUOTE) {
      for (at++; at < object.end && bytes[at] !== QUOTE; at++) if (bytes[at] === BACKSLASH) at++;
    } else if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) {
      if (depth++ === 0) from = at + 1;
    } else if (depth > 1) {
      if (byte === CLOSE_OBJECT || byte === CLOSE_ARRAY) depth--;
    } else if (byte === COLON) {
      name = nameIn(bytes, { start: from, end: at });
      from = at + 1;
    } else if (byte === COMMA || byte === CLOSE_OBJECT) {
      if (name !== null) members.set(name, { start: from, end: at });
      name = null;
      from = at + 1;
    }
  }
  return members;
}

/** The short string in `span`; null for any other value. */
export function nameIn(bytes: Uint8Array, { start, end }: Span): string | null {
  if (end - start > NAME_BYTES_MAX) return null;
  try {
    const value: unknown = JSON.parse(readUtf8(bytes, start, end) ?? '');
    return typeof value === 'string' ? value : null;
  } catch {
    return null;
  }
}
