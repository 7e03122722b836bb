/** Reads the type and the dimensions of a file from its first bytes, and corrects stored types. */
import { hasSettings } from './formats/anthropic-blocks.ts';
import type { MediaContent } from './conversation.ts';
import { isObject, partOf, type StoredPart } from './json.ts';

/* oxlint-disable no-control-regex */
/** Each within 12 bytes, which is what a message keeps of an attachment. */
const SIGNATURES: readonly (readonly [start: RegExp, mediaType: string])[] = [
  [/^\x89PNG\r\n\x1a\n/, 'image/png'],
  [/^\xff\xd8\xff/, 'image/jpeg'],
  [/^GIF8[79]a/, 'image/gif'],
  [/^RIFF....WEBP/s, 'image/webp'],
  [/^\0...ftyphei[cx]/s, 'image/heic'],
  [/^\0...ftypavi[fs]/s, 'image/avif'],
  [/^(II\*\0|MM\0\*)/, 'image/tiff'],
  [/^BM....\0\0\0\0/s, 'image/bmp'],
  [/^%PDF-/, 'application/pdf'],
  [/^RIFF....WAVE/s, 'audio/wav'],
  [/^ID3[\x02-\x04]\0/, 'audio/mpeg'],
];
/* oxlint-enable no-control-regex */
const DATA_URL = /^data:[^,]*;base64,/;

/** '' if the content does not tell. */
function typeOf(base64: string): string {
  const start = Buffer.from(base64.slice(0, 16), 'base64').toString('latin1');
  return SIGNATURES.find(([signature]) => signature.test(start))?.[1] ?? '';
}

/** The medium with the type and kind of its content; the same object if it has them. */
export function retypedMedia(media: MediaContent): MediaContent {
  const mediaType = typeOf(media.data);
  if (mediaType === '') return media;
  const [family] = mediaType.split('/');
  const kind = family === 'image' || family === 'audio' ? family : 'file';
  // The settings of an image are not those of a document.
  const losesSettings = kind !== media.kind && hasSettings(media.part);
  const part = losesSettings ? partOf({ type: 'file' }) : retypedPart(media.part);
  if (mediaType === media.mediaType && kind === media.kind && part === media.part) return media;
  return { ...media, mediaType, kind, part, isChanged: true };
}

/** Corrects the types in a part that a format returns as stored; the same object if all are right. */
export function retypedPart(part: StoredPart): StoredPart {
  const { kind, value } = part;
  if (kind !== 'computer_screenshot' && kind !== 'reasoning-file' && !hasSettings(part))
    return part;
  const text = JSON.stringify(value, (_, member: unknown) => retypedBlock(member));
  return text === JSON.stringify(value) ? part : { ...part, text, value: JSON.parse(text) };
}

function retypedBlock(block: unknown): unknown {
  if (!isObject(block) || block['type'] === 'text') return block;
  const name = ['data', 'url', 'image_url'].find((field) => typeof block[field] === 'string');
  if (name === undefined) return block;
  const source = String(block[name]);
  const type = typeOf(source.replace(DATA_URL, ''));
  if (type === '') return block;
  return {
    ...block,
    [name]: source.replace(DATA_URL, `data:${type};base64,`),
    ...(block['type'] === 'base64' ? { media_type: type } : {}),
    ...('mediaType' in block ? { mediaType: type } : {}),
  };
}

/** Longest side of an image in pixels; 0 if `start` does not tell. */
export function longestSide(start: Buffer): number {
  const has = (at: number, tag: string, length: number): boolean =>
    start.length >= length && start.toString('latin1', at, at + tag.length) === tag;
  if (has(12, 'IHDR', 24)) return Math.max(start.readUInt32BE(16), start.readUInt32BE(20));
  if (has(0, 'GIF8', 10)) return Math.max(start.readUInt16LE(6), start.readUInt16LE(8));
  if (has(8, 'WEBPVP8X', 30)) return 1 + Math.max(start.readUIntLE(24, 3), start.readUIntLE(27, 3));
  if (has(8, 'WEBPVP8 ', 30))
    return Math.max(start.readUInt16LE(26) & 0x3fff, start.readUInt16LE(28) & 0x3fff);
  if (has(8, 'WEBPVP8L', 25)) {
    const bits = start.readUInt32LE(21);
    return 1 + Math.max(bits & 0x3fff, (bits >> 14) & 0x3fff);
  }
  return has(0, '\xff\xd8', 2) ? longestJpegSide(start) : 0;
}

/** Skips segments up to the frame header: SOF0 to SOF2, which common encoders write. */
function longestJpegSide(start: Buffer): number {
  let at = 2;
  while (at + 9 <= start.length && start[at] === 0xff) {
    const marker = start.readUInt8(at + 1);
    if (marker >= 0xc0 && marker <= 0xc2)
      return Math.max(start.readUInt16BE(at + 5), start.readUInt16BE(at + 7));
    at += 2 + start.readUInt16BE(at + 2);
  }
  return 0;
}
