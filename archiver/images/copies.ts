/** Pages of many images at once, byte for byte: read for a backup, and written by a restore. */
import { incarnationOf } from '../../src/contexts/records/index.ts';
import { columnsOf } from '../parameters.ts';
import { BY_INDEX, type Queryable } from '../postgres.ts';
import type { ImageName } from './image.ts';
import type { NewImage } from './writer.ts';

/** Bounds of one read: the pages of each image, and the bytes, which its last page may exceed. */
const READ_PAGES = 32;
const READ_BYTES = 4 * 1024 * 1024;

export interface StoredPage extends Omit<ImageName, 'digest'> {
  readonly page: number;
  readonly bytes: Uint8Array;
  /** Only with page 0. */
  readonly manifest: Uint8Array | null;
}

/** `marks`: only with the last page. */
export type RestoredPage = StoredPage & Pick<NewImage, 'header' | 'marks'>;

/** Sums up sizes without reading the pages, so that Postgres sends no more than fits. */
const READ = `
SELECT id AS context, image::float8, page, bytes,
  CASE page WHEN 0 THEN (SELECT manifest FROM fastpaca_images i WHERE i.context_id = found.id AND i.image = found.image) END AS manifest
FROM (
  SELECT *, sum(octet_length(bytes)) OVER (ORDER BY place, page) - octet_length(bytes) AS before
  FROM unnest($1::text[], $2::int8[]) WITH ORDINALITY AS n(id, image, place), LATERAL (
    SELECT page, bytes FROM fastpaca_image_pages p
    WHERE p.context_id = n.id AND p.image = n.image AND page >= CASE place WHEN 1 THEN $3::int ELSE 0 END
    ORDER BY page LIMIT ${READ_PAGES}) AS own) AS found
WHERE before < ${READ_BYTES}`;

/** Page `from` of the first image if the archive has it, and some that follow. All are unchecked. */
export async function readPages(
  client: Queryable,
  names: readonly ImageName[],
  from: number,
): Promise<StoredPage[]> {
  const values = [names.map(({ context }) => context), names.map(({ image }) => image), from];
  return (await client.query<StoredPage>(READ, values)).rows;
}

const WRITE = `
WITH given AS (
  SELECT * FROM unnest($1::text[], $2::int8[], $3::int8[], $4::bytea[], $5::bytea[], $6::int8[], $7::int8[])
    AS n(id, image, page, bytes, manifest, incarnation, version)
), begun AS (
  INSERT INTO fastpaca_images (context_id, image, incarnation, version, manifest)
  SELECT id, image, incarnation, version, manifest FROM given WHERE page = 0
), paged AS (
  INSERT INTO fastpaca_image_pages (context_id, image, page, bytes) SELECT id, image, page, bytes FROM given
), marked AS (
  INSERT INTO fastpaca_image_marks (context_id, image, mark, seq)
  SELECT * FROM json_to_recordset($8) AS m(context text, image int8, mark text, seq int8)
)
SELECT ${BY_INDEX}`;

/** For an archive that no node uses yet. */
export async function writeRestoredPages(
  client: Queryable,
  pages: readonly RestoredPage[],
): Promise<void> {
  const columns = columnsOf(pages);
  await client.query(WRITE, [
    columns.texts(({ context }) => Buffer.from(context)),
    columns.integers(({ image }) => image),
    columns.integers(({ page }) => page),
    columns.bytes(({ bytes }) => bytes),
    columns.bytes(({ manifest }) => manifest ?? new Uint8Array()),
    columns.integers(({ header }) => incarnationOf(header)),
    columns.integers(({ header }) => header.version),
    JSON.stringify(
      pages.flatMap(({ context, image, marks }) =>
        marks.map((mark) => ({ context, image, ...mark })),
      ),
    ),
  ]);
}
