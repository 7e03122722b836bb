/**
 * Statement parameters: arrays in Postgres's binary format, one per column of a batch, and the JSON that Postgres accepts.
 *
 * An array is: dimensions i32 = 1, has nulls i32, element type oid u32, length i32, lower bound i32 = 1; then for each
 * element its length i32 (-1: null) and bytes.
 */

const OID = { bytea: 17, int8: 20, text: 25 } as const;
const HEADER_BYTES = 20;

/** UTF-8 text or bytes; null is NULL. */
export function bytesArray(type: 'bytea' | 'text', values: readonly (Uint8Array | null)[]): Buffer {
  const out = newArray(type, values.length, values.reduce((sum, value) => sum + (value?.length ?? 0), 4 * values.length));
  let at = HEADER_BYTES;
  for (const value of values) {
    at = out.writeInt32BE(value === null ? -1 : value.length, at);
    if (value === null) continue;
    out.set(value, at);
    at += value.length;
  }
  return out;
}

/** Integers that a double holds exactly. */
export function int8Array(values: readonly number[]): Buffer {
  const out = newArray('int8', values.length, values.length * 12);
  let at = HEADER_BYTES;
  for (const value of values) at = out.writeUInt32BE(value >>> 0, out.writeInt32BE(Math.floor(value / 2 ** 32), out.writeInt32BE(8, at)));
  return out;
}

/** Parameters of one table: a column is an array over all of its rows. */
export function columnsOf<Row>(rows: readonly Row[]) {
  return {
    integers: (of: (row: Row) => number): Buffer => int8Array(rows.map(of)),
    texts: (of: (row: Row) => Uint8Array | null): Buffer => bytesArray('text', rows.map(of)),
    bytes: (of: (row: Row) => Uint8Array): Buffer => bytesArray('bytea', rows.map(of)),
  };
}

function newArray(type: keyof typeof OID, length: number, bytes: number): Buffer {
  const out = Buffer.allocUnsafe(HEADER_BYTES + bytes);
  for (const [i, field] of [1, 1, OID[type], length, 1].entries()) out.writeInt32BE(field, i * 4);
  return out;
}

/** Any escape; the group is set for a \u escape that is not part of a surrogate pair. */
const ESCAPE = /\\(?:ud[89ab]..\\ud[c-f]..|u(....)|.)/gis;

/**
 * Whether jsonb accepts the escapes of this valid JSON text: it refuses U+0000 and lone surrogates. Other refusals, such
 * as of deep nesting, are found by the failing insert.
 */
export function isJsonbText(text: Uint8Array): boolean {
  const bytes = Buffer.from(text.buffer, text.byteOffset, text.length);
  if (!bytes.includes('\\u')) return true;
  for (const [, unit] of bytes.toString('latin1').matchAll(ESCAPE)) if (unit !== undefined && /^(0000|d[89a-f]..)$/i.test(unit)) return false;
  return true;
}

/** Every double stays below this ratio of printed digits to bytes. */
const GROWTH_RATIO_MAX = 100;
/** Postgres cannot send a row whose text exceeds 1 GB. */
const GROWTH_BYTES_MAX = 64 * 1024 * 1024;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const PLUS = 0x2b;
const MINUS = 0x2d;
const ZERO = 0x30;
const LOWER_E = 0x65;
const UPPER_E = 0x45;

/**
 * Whether jsonb prints this valid JSON text at a bounded size. It prints numbers without an exponent, so the 8 bytes of 1e131071
 * become 131,072, and a few kB of such numbers make a row that pg_dump cannot read.
 */
export function isJsonbPrintable(text: Uint8Array): boolean {
  const bytes = Buffer.from(text.buffer, text.byteOffset, text.length);
  let growth = 0;
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at];
    if (byte === QUOTE) at = closingQuote(bytes, at);
    else if (byte === LOWER_E || byte === UPPER_E) growth += exponentAt(bytes, at + 1);
  }
  return growth <= Math.min(GROWTH_BYTES_MAX, GROWTH_RATIO_MAX * bytes.length);
}

function closingQuote(bytes: Buffer, opening: number): number {
  for (let at = bytes.indexOf(QUOTE, opening + 1); at !== -1; at = bytes.indexOf(QUOTE, at + 1)) {
    let backslashes = 0;
    while (bytes[at - 1 - backslashes] === BACKSLASH) backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return bytes.length;
}

/** Without its sign. 0 after the last letter of `true` and `false`. */
function exponentAt(bytes: Buffer, start: number): number {
  let exponent = 0;
  for (let at = bytes[start] === PLUS || bytes[start] === MINUS ? start + 1 : start; ; at++) {
    const digit = (bytes[at] ?? 0) - ZERO;
    if (digit < 0 || digit > 9) return exponent;
    exponent = exponent * 10 + digit;
  }
}

/** Value of a JSON string literal; null for an empty literal and for what `text` cannot hold. */
export function textOfLiteral(literal: Uint8Array): Uint8Array | null {
  if (literal.length === 0) return null;
  if (!literal.includes(BACKSLASH)) return literal.subarray(1, -1);
  return isJsonbText(literal) ? Buffer.from(String(JSON.parse(new TextDecoder().decode(literal)))) : null;
}

/** A name as `text` can hold it; null for an empty one. */
export function storableText(text = ''): string | null {
  return text === '' ? null : text.toWellFormed().replaceAll('\0', '\ufffd');
}

/** For DO UPDATE SET: gives a list of columns the values that were to be inserted. */
export function fromExcluded(columns: string): string {
  return `(${columns}) = (${columns.replaceAll(/\w+/g, 'excluded.$&')})`;
}
