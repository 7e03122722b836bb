/**
 * Stores the images of some contexts, in statements that each commit by themselves:
 *
 *   1. a row for each image, if the archive has that version of its context or a later one, as it
 *      may after a restore
 *   2. the pages
 *   3. manifests and marks, which make the images complete
 *
 * The first step locks the context's row. So once an erasure has reached that row, no image of
 * the former content can begin, and the pages of one that it deletes have nothing to belong to.
 */
import { incarnationOf, type ContextHeader } from '../../src/contexts/records/index.ts';
import { columnsOf } from '../parameters.ts';
import { BY_INDEX, type Queryable } from '../postgres.ts';
import { digestOf, encodeImage, type ImageName, type ImageRow } from './image.ts';

/** Compressed pages in one statement; one page may exceed it. */
const STATEMENT_BYTES = 4 * 1024 * 1024;

export interface NewImage {
  readonly context: string;
  readonly image: number;
  readonly header: ContextHeader;
  readonly marks: readonly { readonly mark: string; readonly seq: number }[];
  /** In the order of an image. */
  readonly rows: AsyncIterable<ImageRow> | Iterable<ImageRow>;
}

const BEGIN = `
WITH begun AS (
  INSERT INTO fastpaca_images (context_id, image, incarnation, version, cluster_id)
  SELECT n.*, (SELECT cluster_id FROM fastpaca_archive)
  FROM unnest($1::text[], $2::int8[], $3::int8[], $4::int8[]) AS n(id, image, incarnation, version), LATERAL (
    SELECT FROM contexts c WHERE c.id = n.id AND c.status <> 'purged' AND c.incarnation = n.incarnation AND c.version >= n.version
      AND n.image > coalesce(c.erased_image, 0) FOR SHARE SKIP LOCKED) AS alive
  RETURNING context_id, image
), outdated AS (
  UPDATE fastpaca_images i SET outdated_at = now() FROM begun b
  WHERE i.context_id = ANY($1) AND i.context_id = b.context_id AND i.image < b.image AND i.outdated_at IS NULL
)
SELECT context_id AS context FROM begun`;

const ADD_PAGES = `
INSERT INTO fastpaca_image_pages (context_id, image, page, bytes)
SELECT p.* FROM unnest($1::text[], $2::int8[], $3::int8[], $4::bytea[]) AS p(id, image, page, bytes), LATERAL (
  SELECT FROM fastpaca_images i WHERE i.context_id = p.id AND i.image = p.image FOR KEY SHARE) AS begun
RETURNING ${BY_INDEX}`;

/** Counts the pages, because an erasure may have deleted some. */
const COMPLETE = `
WITH completed AS (
  UPDATE fastpaca_images i SET manifest = n.manifest
  FROM unnest($1::text[], $2::int8[], $3::int8[], $4::bytea[]) AS n(id, image, pages, manifest)
  WHERE i.context_id = ANY($1) AND i.context_id = n.id AND i.image = n.image
    AND n.pages = (SELECT count(*) FROM fastpaca_image_pages p WHERE p.context_id = n.id AND p.image = n.image)
  RETURNING i.context_id, i.image
), marked AS (
  INSERT INTO fastpaca_image_marks (context_id, image, mark, seq)
  SELECT context_id, image, mark, seq FROM json_to_recordset($5) AS m(context text, mark text, seq int8)
  JOIN completed ON context_id = m.context
)
SELECT context_id AS context, ${BY_INDEX} FROM completed`;

const idOf = ({ context }: { readonly context: string }): Buffer => Buffer.from(context);

/** Returns the images that Postgres has committed. The contexts of the others have changed. */
export async function writeImages(
  client: Queryable,
  images: readonly NewImage[],
): Promise<ImageName[]> {
  const all = columnsOf(images);
  const begun = await contextsOf(client, BEGIN, [
    all.texts(idOf),
    all.integers(({ image }) => image),
    all.integers(({ header }) => incarnationOf(header)),
    all.integers(({ header }) => header.version),
  ]);
  const written = await writePages(
    client,
    images.filter(({ context }) => begun.has(context)),
  );
  const columns = columnsOf(written);
  const completed = await contextsOf(client, COMPLETE, [
    columns.texts(idOf),
    columns.integers(({ image }) => image),
    columns.integers(({ pages }) => pages),
    columns.bytes(({ manifest }) => manifest),
    JSON.stringify(
      written.flatMap(({ context, marks }) => marks.map((mark) => ({ context, ...mark }))),
    ),
  ]);
  return written
    .filter(({ context }) => completed.has(context))
    .map(({ context, image, manifest }) => ({ context, image, digest: digestOf(manifest) }));
}

async function writePages(client: Queryable, images: readonly NewImage[]) {
  const waiting: { context: string; image: number; page: number; bytes: Uint8Array }[] = [];
  let size = 0;
  const flush = async (): Promise<void> => {
    const { texts, integers, bytes } = columnsOf(waiting.splice(0));
    size = 0;
    await client.query(ADD_PAGES, [
      texts(idOf),
      integers(({ image }) => image),
      integers(({ page }) => page),
      bytes((page) => page.bytes),
    ]);
  };
  const written = [];
  for (const { context, image, marks, rows } of images) {
    let pages = 0;
    const manifest = await encodeImage(rows, async (page, bytes) => {
      waiting.push({ context, image, page, bytes });
      pages++;
      size += bytes.length;
      if (size >= STATEMENT_BYTES) await flush();
    });
    written.push({ context, image, marks, pages, manifest });
  }
  await flush();
  return written;
}

async function contextsOf(client: Queryable, sql: string, values: unknown[]): Promise<Set<string>> {
  const { rows } = await client.query<{ context: string }>(sql, values);
  return new Set(rows.map(({ context }) => context));
}
