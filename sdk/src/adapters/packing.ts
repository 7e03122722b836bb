/**
 * Codec for values that exceed the limits of a message. They travel as base64 of gzip, which the
 * server stores as a file, beside a preview for the console and for windows.
 */
import { charsOf, notSaved, withNote } from './oversize.ts';
import { fromBase64, toBase64 } from '../client/blobs.ts';
import type { NewPart } from '../client/types.ts';

export const PARTS_MAX = 1000;
const BYTES_MAX = 512 * 1024;
const DEPTH_MAX = 48;
const FILE_BYTES_MAX = 32 * 1024 * 1024;
const FILE_CHARS_MIN = 64 * 1024;
/** A request holds the preview, its files and the packed value. */
const PREVIEW_BYTES_MAX = 5 * 1024 * 1024;
/** Lengths to which strings and lists are cut, until the preview fits. */
const PREVIEW_LENGTHS = [FILE_CHARS_MIN, 4096, 256];

export function jsonBytes(value: unknown): number {
  return new TextEncoder().encode(JSON.stringify(value)).length;
}

export function fitsMessage(value: unknown): boolean {
  return jsonBytes(value) <= BYTES_MAX && !isDeeper(value, DEPTH_MAX);
}

export async function pack(value: unknown): Promise<string> {
  const bytes = await through(new CompressionStream('gzip'), JSON.stringify(value));
  if (bytes.length > FILE_BYTES_MAX) {
    throw new RangeError(
      `An entry has ${bytes.length} bytes after compression, more than 32 MiB. ` +
        'Store large files elsewhere, and refer to them.',
    );
  }
  return toBase64(bytes);
}

/** As `pack`, with a note in place of each value that is too large. `name` is for the report. */
export async function packRest(value: object, name: string): Promise<string> {
  try {
    return await pack(value);
  } catch (error) {
    if (!(error instanceof RangeError) || charsOf(value) <= FILE_BYTES_MAX / 2) throw error;
    console.error(notSaved(name, value, error));
    return packRest(withNote(value), name);
  }
}

export async function unpack<T>(base64: string): Promise<T> {
  const bytes = await through(new DecompressionStream('gzip'), fromBase64(base64));
  return JSON.parse(new TextDecoder().decode(bytes)) as T;
}

export async function through(codec: CompressionStream, content: Uint8Array | string) {
  const stream = new Blob([content as Uint8Array<ArrayBuffer>]).stream().pipeThrough(codec);
  return new Uint8Array(await new Response(stream).arrayBuffer());
}

/** The parts with long strings and lists cut. Tool calls and results keep their ids. */
export function preview(parts: readonly NewPart[]): readonly NewPart[] {
  for (const length of PREVIEW_LENGTHS) {
    let fileBytes = 0;
    const cut = (value: unknown, depth: number, field = ''): unknown => {
      if (typeof value === 'string' && value.length > length) {
        const isKept =
          fileBytes + value.length <= PREVIEW_BYTES_MAX - BYTES_MAX && isFile(field, value);
        if (!isKept) {
          const head = value.slice(0, length).replace(/[\ud800-\udbff]$/, '');
          return `${head} [${value.length - head.length} more characters]`;
        }
        fileBytes += value.length;
      }
      if (typeof value !== 'object' || value === null) return value;
      if (depth === DEPTH_MAX) return null;
      if (Array.isArray(value)) return value.slice(0, length).map((each) => cut(each, depth + 1));
      return Object.fromEntries(Object.entries(value).map(([k, v]) => [k, cut(v, depth + 1, k)]));
    };
    const short = cut(parts, 0) as NewPart[];
    if (jsonBytes(short) - fileBytes <= BYTES_MAX) return short;
  }
  return [{ type: 'text', text: '[too large to show]' }];
}

/** Whether the server stores the string outside the message: see Attachments in docs/reference/api.md. */
function isFile(field: string, value: string): boolean {
  if (!['data', 'url'].includes(field) || value.length < FILE_CHARS_MIN) return false;
  const base64 = value.replace(/^data:[\w.+-]+\/[\w.+-]+;base64,/, '');
  try {
    const content = atob(base64);
    return content.includes('\0') && btoa(content) === base64;
  } catch {
    return false;
  }
}

function isDeeper(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return depth === 0 || Object.values(value).some((each) => isDeeper(each, depth - 1));
}
