/**
 * Reads images for which no header vouches: former ones, later ones, and the sound pages of a
 * damaged one. Each page is checked against the manifest that is stored with it.
 */
import { incarnationOf } from '../../src/contexts/records/index.ts';
import {
  decodeManifest,
  digestOf,
  type ImageName,
  type ImagePage,
  type Manifest,
} from '../images/image.ts';
import { readImage } from '../images/queries.ts';
import type { Queryable } from '../postgres.ts';
import type { NamedHeader } from './archived-logs.ts';

export interface OtherImage extends ImageName {
  /** Of the context in it. */
  readonly version: number;
  readonly manifest: Manifest;
}

const IMAGES = `
SELECT image::float8, version::float8, manifest FROM fastpaca_images i
WHERE context_id = $1 AND incarnation = $2 AND image >= $3 AND manifest IS NOT NULL ORDER BY i.image DESC`;

/** The newest first. An image's number is a time, so a lower one than `createdAt` is of an earlier owner of the id. */
export async function imagesOf(
  client: Queryable,
  { context, header }: NamedHeader,
): Promise<OtherImage[]> {
  const { rows } = await client.query<{ image: number; version: number; manifest: Buffer }>(
    IMAGES,
    [context, incarnationOf(header), header.createdAt],
  );
  return rows.flatMap(({ manifest: bytes, ...row }) => {
    const digest = digestOf(bytes);
    const manifest = decodeManifest(bytes, digest);
    return manifest === null ? [] : { context, ...row, digest, manifest };
  });
}

/** The pages with the pieces of files, or all others. Null stands for a page that is missing or damaged. */
export async function* pagesOf(
  client: Queryable,
  image: OtherImage,
  part: 'files' | 'rows',
): AsyncGenerator<ImagePage | null> {
  for (const [from, { first }] of image.manifest.entries()) {
    if ((first.table === 'attachmentPiece') !== (part === 'files')) continue;
    yield (await readImage(client, image, { from, count: 1 }))?.pages[0] ?? null;
  }
}
