/** Reads, finds and deletes images. */
import { incarnationOf, type ContextHeader } from '../../src/contexts/records/index.ts';
import { BY_INDEX, type Queryable } from '../postgres.ts';
import {
  decodeManifest,
  decodePage,
  type ImageName,
  type ImagePage,
  type Manifest,
} from './image.ts';

/** Of one mark, the newest. Nodes keep a few in each group. */
const ANSWERS_PER_MARK_MAX = 32;
/** Pages that one statement deletes. */
const DELETED_PAGES = 64;

export interface PageRange {
  readonly from: number;
  readonly count: number;
}

/** The pages of a range, as far as the image has them: at least one. */
export interface ImagePart {
  readonly manifest: Manifest;
  readonly pages: readonly ImagePage[];
}

export interface ImageMark extends Omit<ImageName, 'digest'> {
  readonly mark: string;
  readonly seq: number;
}

const READ = `
SELECT bytes, CASE page WHEN $3 THEN (SELECT manifest FROM fastpaca_images WHERE context_id = $1 AND image = $2) END AS manifest
FROM fastpaca_image_pages WHERE context_id = $1 AND image = $2 AND page >= $3 AND page < $3 + $4 ORDER BY page`;

/** Null if the archive lacks them, or has other bytes. */
export async function readImage(
  client: Queryable,
  { context, image, digest }: ImageName,
  { from, count }: PageRange,
): Promise<ImagePart | null> {
  const { rows } = await client.query<{ bytes: Buffer; manifest: Buffer | null }>(READ, [
    context,
    image,
    from,
    count,
  ]);
  const stored = rows[0]?.manifest ?? null;
  const manifest = stored && decodeManifest(stored, digest);
  if (manifest === null) return null;
  const pages = rows
    .map(({ bytes }, i) => decodePage(bytes, manifest, from + i))
    .filter((page) => page !== null);
  return pages.length === Math.min(count, manifest.length - from) ? { manifest, pages } : null;
}

const FIND_MARKS = `
SELECT mark, context_id AS context, image::float8, seq::float8 FROM unnest($1::text[]) AS sought, LATERAL (
  SELECT * FROM fastpaca_image_marks WHERE mark = sought ORDER BY image DESC LIMIT ${ANSWERS_PER_MARK_MAX}) AS found`;

/** Also those of images that no header names any more. */
export async function findImageMarks(
  client: Queryable,
  marks: readonly string[],
): Promise<ImageMark[]> {
  return (await client.query<ImageMark>(FIND_MARKS, [marks])).rows;
}

const IMAGES =
  'SELECT context_id AS context, image::float8 FROM fastpaca_images WHERE context_id = $1';

/** A restored cluster may have taken over an archive with images that its headers never knew. */
const IS_INHERITED = 'cluster_id IS DISTINCT FROM (SELECT cluster_id FROM fastpaca_archive)';

/**
 * For an erasure of messages, which need not make a version. It has made the context hot, so no
 * header names an inherited image any more.
 */
export async function eraseImagesUpto(
  client: Queryable,
  context: string,
  image: number,
): Promise<void> {
  await client.query(
    'UPDATE contexts SET erased_image = $2 WHERE id = $1 AND coalesce(erased_image, 0) < $2',
    [context, image],
  );
  await deleteImages(client, `${IMAGES} AND (image <= $2 OR ${IS_INHERITED})`, [context, image]);
}

/** After a rollback: the images from before the last erasure. One that the header names is newer than `warmedAt`. */
export function eraseFormerImages(
  client: Queryable,
  context: string,
  header: ContextHeader,
): Promise<void> {
  const values = [context, header.warmedAt ?? 0, header.erasedVersion, incarnationOf(header)];
  return deleteImages(
    client,
    `${IMAGES} AND image <= $2 AND version <= $3 AND incarnation = $4`,
    values,
  );
}

export async function isImageErased(client: Queryable, name: ImageName): Promise<boolean> {
  const erased = 'SELECT FROM contexts WHERE id = $1 AND erased_image >= $2';
  return (await client.query(erased, [name.context, name.image])).rows.length > 0;
}

/** For a context that the archive has as purged. Spares a life that was restored since. */
export function erasePurgedImages(
  client: Queryable,
  context: string,
  purgedAt: number,
): Promise<void> {
  return deleteImages(client, `${IMAGES} AND incarnation <= $2`, [context, purgedAt]);
}

async function deleteImages(client: Queryable, found: string, values: unknown[]): Promise<void> {
  const { rows } = await client.query<Omit<ImageName, 'digest'>>(found, values);
  for (const image of rows) await deleteImage(client, image);
}

const OF_IMAGE = 'WHERE context_id = $1 AND image = $2';
const DELETE_PAGES = `
DELETE FROM fastpaca_image_pages ${OF_IMAGE} AND page < (SELECT min(page) FROM fastpaca_image_pages ${OF_IMAGE}) + ${DELETED_PAGES}`;

export async function deleteImage(
  client: Queryable,
  { context, image }: Omit<ImageName, 'digest'>,
): Promise<void> {
  while ((await client.query(DELETE_PAGES, [context, image])).rowCount === DELETED_PAGES);
  await client.query(`DELETE FROM fastpaca_images ${OF_IMAGE} RETURNING ${BY_INDEX}`, [
    context,
    image,
  ]);
}
