/** Stores images, and deletes those that are outdated. */
import { pages } from '../../src/base/pages.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { incarnationOf, type Rows } from '../../src/contexts/records/index.ts';
import type { Written } from '../positions/group-writer.ts';
import type { Queryable } from '../postgres.ts';
import { provedClient, type PostgresWriters } from '../proved-client.ts';
import { findLosses, headersOf } from '../repair/losses.ts';
import { lostImages } from '../repair/lost-images.ts';
import type { MissingRows } from '../repair/count-before-trim.ts';
import type { ImageName } from './image.ts';
import { deleteImage } from './queries.ts';
import { writeImages, type NewImage } from './writer.ts';

/** So long a backup without the archive still matches it, and a replica that lags finds its image. */
const OUTDATED_KEPT = '1 day';
const PAGE = 500;

/** The backfill reads calls from the nodes. */
const IS_FILLING = `SELECT FROM fastpaca_backfill WHERE listed_upto IS NOT NULL OR EXISTS (SELECT FROM fastpaca_unfilled)`;

const HAS_STATE = `SELECT FROM contexts WHERE id = $1 AND (incarnation, version) >= ($2::int8, $3::int8)`;

const OUTDATED = `
SELECT context_id AS context, image::float8 FROM fastpaca_images i
WHERE outdated_at < now() - interval '${OUTDATED_KEPT}' AND (context_id, image) > ($1, $2)
ORDER BY context_id, i.image LIMIT ${PAGE}`;

type ImageKey = Omit<ImageName, 'digest'>;

/** An image that Postgres has committed. Its rows may leave the nodes once `written` is settled. */
export interface StoredImage extends ImageName {
  readonly written: Written;
}

interface ImageStoreOptions {
  readonly reads: Queryable;
  readonly writers: PostgresWriters;
  readonly rowsOf: (context: string) => Rows;
  readonly missing: Pick<MissingRows, 'among' | 'add'>;
}

export class ImageStore {
  readonly #options: ImageStoreOptions;

  constructor(options: ImageStoreOptions) {
    this.#options = options;
  }

  /** The groups that can store images now. */
  writableGroups(): ReadonlySet<number> {
    return new Set(this.#options.writers.ready().keys());
  }

  /** Lets `begin` make the images of these contexts, and stores them. Throws StaleProof, and errors of Postgres. */
  async store(
    contexts: readonly string[],
    begin: (context: string) => Promise<NewImage | null>,
  ): Promise<StoredImage[]> {
    const { reads, writers } = this.#options;
    if ((await reads.query(IS_FILLING)).rows.length > 0) return [];
    const groups = new Set(contexts.map(groupOf));
    const own = new Map([...writers.ready()].filter(([group]) => groups.has(group)));
    const begun = await Promise.all(contexts.filter((id) => own.has(groupOf(id))).map(begin));
    const images = begun.filter((image) => image !== null);
    if (images.length === 0) return [];
    const names = await writeImages(provedClient(writers, [...own.values()]), images);
    const stored = new Set(names.map(({ context }) => context));
    await this.#findMissing(images.filter(({ context }) => !stored.has(context)));
    return names.flatMap((name) => {
      const written = own.get(groupOf(name.context))?.written();
      return written === undefined ? [] : { ...name, written };
    });
  }

  /** Postgres refuses an image if the context's row is missing or older, but also if it is only locked. */
  async #findMissing(refused: readonly NewImage[]): Promise<void> {
    const { reads, missing } = this.#options;
    for (const { context, header } of refused) {
      const { rows } = await reads.query(HAS_STATE, [
        context,
        incarnationOf(header),
        header.version,
      ]);
      if (rows.length === 0) missing.add(context);
    }
  }

  /** The images that Postgres has now, with their messages. Throws StaleProof, and errors of Postgres. */
  async intact<Name extends ImageName>(names: readonly Name[]): Promise<Name[]> {
    const { writers, rowsOf, missing } = this.#options;
    const staying = await missing.among(
      names.map(({ context }) => ({
        context,
        upto: rowsOf(context).header(context)?.lastSeq ?? 0,
      })),
    );
    const lost = await lostImages(provedClient(writers), names);
    return names.filter(({ context }) => !staying.has(context) && !lost.has(context));
  }

  /** Deletes the outdated images of the contexts led here. After a restore, a header may name one again. */
  async deleteOutdated(): Promise<void> {
    const { reads, writers } = this.#options;
    const outdated = pages<ImageKey>(PAGE, async (last) => {
      const after = [last?.context ?? '', last?.image ?? 0];
      return (await reads.query<ImageKey>(OUTDATED, after)).rows;
    });
    for await (const page of outdated) {
      for (const found of page) {
        const writer = writers.of(groupOf(found.context));
        if (writer?.repair !== null) continue;
        if (await this.#isNeeded(found)) continue;
        await writers.transact([writer], (client) => deleteImage(client, found));
      }
    }
  }

  /** A salvage needs the former images of a context of which Postgres has lost something. */
  async #isNeeded({ context, image }: ImageKey): Promise<boolean> {
    const { reads, rowsOf } = this.#options;
    if (rowsOf(context).header(context)?.cold?.image === image) return true;
    return (await findLosses(reads, headersOf([context], rowsOf), rowsOf)).length > 0;
  }
}
