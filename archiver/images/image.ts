/**
 * Format of an image: the rows of a cold context in the order of IMAGE_TABLES and their keys, cut
 * into compressed pages. The manifest has the first key and the digest of each page, and the
 * context's header has the digest of the manifest. So a read needs only its pages, and checks them.
 */
import { hash } from 'node:crypto';
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { firstWhere } from '../../src/base/binary-search.ts';
import { list, record, row, STRING, type ValueOf } from '../../src/base/codec.ts';
import {
  IMAGE_KEY,
  IMAGE_ROWS,
  IMAGE_STEP_ROWS_MAX,
  IMAGE_TABLES,
} from '../../src/contexts/records/index.ts';

/** A page ends with the row that reaches this size. */
const PAGE_BYTES = 256 * 1024;
/** 132 bits. */
const DIGEST_CHARS = 22;

const ENTRY = record({ first: IMAGE_KEY, digest: STRING });
const MANIFEST = row(list(ENTRY));
const PAGE = row(IMAGE_ROWS);

export type ImageKey = ValueOf<typeof IMAGE_KEY>;
export type ImagePage = ValueOf<typeof IMAGE_ROWS>;
export type ImageRow = ImagePage[number];
export type Manifest = readonly ValueOf<typeof ENTRY>[];

/** Names an image, as the header of its context does. */
export interface ImageName {
  readonly context: string;
  readonly image: number;
  readonly digest: string;
}

export function digestOf(bytes: Uint8Array): string {
  return hash('sha256', bytes, 'base64url').slice(0, DIGEST_CHARS);
}

/** Gives each page to `store`, at least one, and returns the manifest. */
export async function encodeImage(
  rows: AsyncIterable<ImageRow> | Iterable<ImageRow>,
  store: (page: number, bytes: Uint8Array) => Promise<void>,
): Promise<Uint8Array> {
  const entries: Manifest[number][] = [];
  const page: ImageRow[] = [];
  let size = 0;
  const endPage = async (): Promise<void> => {
    const { table = 'message', key = 0 } = page[0] ?? {};
    const bytes = zstdCompressSync(PAGE.encode(page.splice(0)));
    size = 0;
    await store(entries.push({ first: { table, key }, digest: digestOf(bytes) }) - 1, bytes);
  };
  for await (const next of rows) {
    // Most reads need no file.
    const beginsFiles = next.table === 'attachmentPiece' && page.at(-1)?.table !== next.table;
    const isFull = size >= PAGE_BYTES || page.length === IMAGE_STEP_ROWS_MAX;
    if (page.length > 0 && (isFull || beginsFiles)) await endPage();
    page.push(next);
    size += next.value.length;
  }
  await endPage();
  return MANIFEST.encode(entries);
}

/** Null unless the bytes have this digest. */
export function decodeManifest(bytes: Uint8Array, digest: string): Manifest | null {
  return digestOf(bytes) === digest ? MANIFEST.decode(bytes) : null;
}

/** Null unless the bytes are that page of the manifest. */
export function decodePage(bytes: Uint8Array, manifest: Manifest, page: number): ImagePage | null {
  return digestOf(bytes) === manifest[page]?.digest ? PAGE.decode(zstdDecompressSync(bytes)) : null;
}

/** The page that has the row, if the image has it. */
export function pageOf(manifest: Manifest, name: ImageKey): number {
  return firstWhere(1, manifest.length, (i) => compare(manifest[i]?.first ?? name, name) > 0) - 1;
}

export function rowIn(page: ImagePage, name: ImageKey): Uint8Array | undefined {
  const found = page[firstWhere(0, page.length, (i) => compare(page[i] ?? name, name) >= 0)];
  return found !== undefined && compare(found, name) === 0 ? found.value : undefined;
}

/** Keys sort as in storage. */
function compare(a: ImageKey, b: ImageKey): number {
  if (a.table !== b.table) return IMAGE_TABLES.indexOf(a.table) - IMAGE_TABLES.indexOf(b.table);
  if (typeof a.key === 'number' && typeof b.key === 'number') return a.key - b.key;
  return Buffer.compare(Buffer.from(String(a.key)), Buffer.from(String(b.key)));
}
