/**
 * Detects the encoding of text and converts it to UTF-8. It checks all bytes before it returns
 * any, and refuses those that it cannot decode instead of writing U+FFFD.
 */
import { isUtf8 } from 'node:buffer';
import { headOf } from './bytes.ts';
import { countLines } from './cursor.ts';
import { placeOf, refusal, type Chunks } from './records.ts';

type Encoding = 'UTF-8' | 'UTF-16LE' | 'UTF-16BE' | 'Windows-1252';

interface Utf8Text {
  readonly encoding: Encoding;
  readonly chunks: Chunks;
  readonly size: number;
}

interface Codec {
  /** Length of the start of a chunk that ends between characters. */
  readonly boundary: (bytes: Buffer) => number;
  /** UTF-8 up to the first invalid byte. */
  readonly convert: (bytes: Buffer) => { readonly utf8: Buffer; readonly valid: boolean };
}

const WINDOWS_1252 = new TextDecoder('windows-1252');
const PUNCTUATION = String.raw`[\x85\x91-\x94\x96\x97\x99\xa0\xab\xae\xbb]`;
/** Nearly all bytes are valid Windows-1252, so other encodings show by unlikely sequences. */
const NOT_WINDOWS_1252 = new RegExp(
  [
    // Unassigned bytes.
    String.raw`[\0\x81\x8d\x8f\x90\x9d]`,
    // UTF-8, except for a letter before punctuation, as in „groß“ and « café ».
    String.raw`[\xc2\xc3][\x80-\xbf]|[\xc4-\xdf](?!${PUNCTUATION}|[\x8a\x8e])[\x80-\xbf]`,
    String.raw`\xe2[\x80-\xbf]{2}|[\xe0-\xf4](?!${PUNCTUATION}{2})[\x80-\xbf]{2}`,
    // UTF-8 that was cut inside a character.
    String.raw`\xe2[\x80\x82]|\xf0\x9f|[a-z][\xc2\xc3]`,
    // Words in the code pages of other scripts.
    String.raw`[\xc0-\xff]{5}|(?:[\x82\x83][^ ]){3}`,
    // Letters of Mac Roman, DOS and Central European code pages.
    String.raw`[a-z][\x8a\x8e\x9f\xd5]|[a-z][\x82\x84\x87\x88\xa4\xa7\xb3\xb9][a-z]`,
  ].join('|'),
);

const CODECS: Readonly<Record<Encoding, Codec>> = {
  'UTF-8': { boundary: utf8Boundary, convert: fromUtf8 },
  'UTF-16LE': utf16Codec(false),
  'UTF-16BE': utf16Codec(true),
  'Windows-1252': { boundary: utf8Boundary, convert: fromWindows1252 },
};

export async function toUtf8(raw: Chunks, label: string): Promise<Utf8Text> {
  const head = await headOf(raw);
  const candidates = candidatesFor(head, label);
  let faultLine: number | undefined;
  for (const encoding of candidates) {
    const { size, line, valid } = await survey(raw, CODECS[encoding]);
    if (valid) return { encoding, size, chunks: () => reread(raw, CODECS[encoding], label) };
    faultLine ??= line;
  }
  if (head.includes('\0\0\0')) throw refusal(`${label} is binary data. Convert it to text first.`);
  throw refusal(
    `${placeOf(label, faultLine ?? 1)} is not valid ${candidates[0]}: the text is damaged, ` +
      'truncated, or in another or a mixed encoding. Save it as UTF-8, or convert it: ' +
      "'iconv -f ENCODING -t UTF-8 FILE'.",
  );
}

function candidatesFor(head: Buffer, label: string): readonly [Encoding, ...Encoding[]] {
  const hex = head.toString('hex', 0, 8);
  if (/^(fffe0000|0000feff|((?!00)..000000){2}|(000000(?!00)..){2})/.test(hex)) {
    throw refusal(`${label} is UTF-32. Save it as UTF-8.`);
  }
  if (hex.startsWith('efbbbf')) return ['UTF-8'];
  if (hex.startsWith('fffe')) return ['UTF-16LE'];
  if (hex.startsWith('feff')) return ['UTF-16BE'];
  // Without a mark, UTF-16 shows by the zero byte beside each ASCII character.
  const units = Math.min(head.length >> 1, 16);
  let balance = 0;
  for (let at = 0; at < units * 2; at += 2) {
    balance += Number(head[at + 1] === 0) - Number(head[at] === 0);
  }
  if (units < 2 || Math.abs(balance) <= units / 2) return ['UTF-8', 'Windows-1252'];
  return [balance > 0 ? 'UTF-16LE' : 'UTF-16BE'];
}

/** Reads up to the first invalid byte. */
async function survey(
  raw: Chunks,
  codec: Codec,
): Promise<{ size: number; line: number; valid: boolean }> {
  let size = 0;
  let line = 1;
  let previous: number | undefined;
  for await (const { utf8, valid } of convert(raw, codec)) {
    size += utf8.length;
    line += countLines(utf8, previous);
    previous = utf8.at(-1);
    if (!valid) return { size, line, valid };
  }
  return { size, line, valid: true };
}

async function* reread(raw: Chunks, codec: Codec, label: string): AsyncGenerator<Buffer> {
  for await (const { utf8, valid } of convert(raw, codec)) {
    if (!valid) throw refusal(`${label} changed while it was read. Run the command again.`);
    yield utf8;
  }
}

async function* convert(raw: Chunks, codec: Codec): AsyncGenerator<ReturnType<Codec['convert']>> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of raw()) {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const end = codec.boundary(bytes);
    rest = bytes.subarray(end);
    if (end > 0) yield codec.convert(bytes.subarray(0, end));
  }
  if (rest.length > 0) yield codec.convert(rest);
}

/** Keeps a word together where it can, because NOT_WINDOWS_1252 looks at neighbours. */
function utf8Boundary(bytes: Buffer): number {
  const tail = bytes.subarray(-32);
  const start = bytes.length - tail.length;
  const separator = tail.findLastIndex((byte) => byte < 0x41);
  if (separator >= 0 || start === 0) return start + separator + 1;
  return start + tail.findLastIndex((byte) => (byte & 0xc0) !== 0x80);
}

function fromUtf8(bytes: Buffer): ReturnType<Codec['convert']> {
  if (isUtf8(bytes)) return { utf8: bytes, valid: true };
  const replaced = Buffer.from(bytes.toString());
  const fault = bytes.findIndex((byte, at) => byte !== replaced[at]);
  return { utf8: bytes.subarray(0, fault), valid: false };
}

function fromWindows1252(bytes: Buffer): ReturnType<Codec['convert']> {
  return encodeUpTo(WINDOWS_1252.decode(bytes), bytes.toString('latin1').search(NOT_WINDOWS_1252));
}

function utf16Codec(bigEndian: boolean): Codec {
  return {
    boundary(bytes) {
      const end = bytes.length & ~1;
      const endsInPair = ((bytes[end - (bigEndian ? 2 : 1)] ?? 0) & 0xfc) === 0xd8;
      return endsInPair ? end - 2 : end;
    },
    convert(bytes) {
      if (bytes.length % 2 === 1) return encodeUpTo('', 0);
      const text = (bigEndian ? Buffer.from(bytes).swap16() : bytes).toString('utf16le');
      return encodeUpTo(text, text.isWellFormed() ? -1 : text.search(/\p{Surrogate}/u));
    },
  };
}

function encodeUpTo(text: string, fault: number): ReturnType<Codec['convert']> {
  return { utf8: Buffer.from(fault < 0 ? text : text.slice(0, fault)), valid: fault < 0 };
}
