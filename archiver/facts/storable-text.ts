/**
 * Text and JSON as Postgres can hold them, for searches and SQL. Reads use the exact `body` instead.
 *
 *   U+0000, or half a surrogate pair   becomes U+FFFD
 *   a number that is too long          becomes a string
 */

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const MINUS = 0x2d;
const ZERO = 0x30;
const NINE = 0x39;
const NUMBER_BYTES = new Set(Buffer.from('0123456789+-.eE'));

/** Any escape. The group is set for those that Postgres refuses. */
const ESCAPE = /\\(?:ud[89ab]..\\ud[c-f]..|(u0000|ud[89a-f]..)|.)/gis;

/** The decimals of `numeric`. */
const DIGITS_MAX = 16_383;
/** Every double stays below this ratio of printed digits to bytes. */
const GROWTH_RATIO_MAX = 100;
/** Postgres cannot send a row whose text exceeds 1 GB. */
const GROWTH_BYTES_MAX = 64 * 1024 * 1024;

export function storable(text: string): string {
  return text.toWellFormed().replaceAll('\0', '\ufffd');
}

/** Null for an empty name. */
export function storableText(text = ''): string | null {
  return text === '' ? null : storable(text);
}

/** The value of a JSON string literal; null if there is no literal. */
export function textOfLiteral(literal: Uint8Array): Uint8Array | null {
  if (literal.length === 0) return null;
  if (!literal.includes(BACKSLASH)) return literal.subarray(1, -1);
  return Buffer.from(storable(String(JSON.parse(new TextDecoder().decode(literal)))));
}

/** Takes valid JSON. Copies it only if something must change. */
export function storableJson(text: Uint8Array): Buffer {
  return quoteLongNumbers(replaceEscapes(Buffer.from(text.buffer, text.byteOffset, text.length)));
}

function replaceEscapes(bytes: Buffer): Buffer {
  if (!bytes.includes('\\u')) return bytes;
  let copy: Buffer | null = null;
  for (const match of bytes.toString('latin1').matchAll(ESCAPE)) {
    if (match[1] === undefined) continue;
    copy ??= Buffer.from(bytes);
    copy.write('\\ufffd', match.index);
  }
  return copy ?? bytes;
}

/**
 * jsonb prints numbers without an exponent, so the 7 bytes of 1e16000 become 16,001. Many such
 * numbers would make a row that pg_dump cannot read.
 */
function quoteLongNumbers(bytes: Buffer): Buffer {
  const pieces: Buffer[] = [];
  let copied = 0;
  let growthLeft = Math.min(GROWTH_BYTES_MAX, GROWTH_RATIO_MAX * bytes.length);
  for (let at = nextNumber(bytes, 0); at < bytes.length; at = nextNumber(bytes, at)) {
    const start = at;
    while (NUMBER_BYTES.has(bytes[at] ?? 0)) at++;
    const number = bytes.toString('latin1', start, at);
    const growth = Math.abs(Number(/e(.+)/i.exec(number)?.[1] ?? 0));
    if (growth <= growthLeft && number.length + growth <= DIGITS_MAX) {
      growthLeft -= growth;
      continue;
    }
    pieces.push(bytes.subarray(copied, start), Buffer.from(`"${number}"`));
    copied = at;
  }
  return pieces.length === 0 ? bytes : Buffer.concat([...pieces, bytes.subarray(copied)]);
}

function nextNumber(bytes: Buffer, from: number): number {
  for (let at = from; at < bytes.length; at++) {
    const byte = bytes[at] ?? 0;
    if (byte === QUOTE) at = closingQuote(bytes, at);
    else if (byte === MINUS || (byte >= ZERO && byte <= NINE)) return at;
  }
  return bytes.length;
}

function closingQuote(bytes: Buffer, opening: number): number {
  for (let at = bytes.indexOf(QUOTE, opening + 1); at !== -1; at = bytes.indexOf(QUOTE, at + 1)) {
    let backslashes = 0;
    while (bytes[at - 1 - backslashes] === BACKSLASH) backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return bytes.length;
}
