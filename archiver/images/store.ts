/** Stores images, and deletes those that are outdated. */
import { groupOf } from '../../src/base/context-id.ts';
import type { ArchiveOptions } from '../options.ts';
import type { Written } from '../positions/group-writer.ts';
import type { Queryable } from '../postgres.ts';
import { provedClient, type PostgresWriters } from '../proved-client.ts';
import type { ImageName } from './image.ts';
import { deleteImage } from './queries.ts';
import { writeImages, type NewImage } from './writer.ts';

/** So long a backup without the archive still matches it, and a replica that lags finds its image. */
const OUTDATED_KEPT = '1 day';
const PAGE = 500;

/** The backfill reads calls from the nodes. */
const IS_FILLING = `SELECT FROM fastpaca_backfill WHERE listed_upto IS NOT NULL OR EXISTS (SELECT FROM fastpaca_unfilled)`;

const OUTDATED = `
SELECT context_id AS context, image::float8 FROM fastpaca_images i
WHERE outdated_at < now() - interval '${OUTDATED_KEPT}' AND (context_id, image) > ($1, $2)
ORDER BY context_id, i.image LIMIT ${PAGE}`;

/** An image that Postgres has committed. Its rows may leave the nodes once `written` is settled. */
export interface StoredImage extends ImageName {
  readonly written: Written;
}

interface ImageStoreOptions {
  readonly reads: Queryable;
  readonly writers: PostgresWriters;
  readonly backlog: Pick<ArchiveOptions['backlog'], 'stateOf'>;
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
    return names.flatMap((name) => {
      const written = own.get(groupOf(name.context))?.written();
      return written === undefined ? [] : { ...name, written };
    });
  }

  /** Deletes the outdated images of the contexts led here. After a restore, a header may name one again. */
  async deleteOutdated(): Promise<void> {
    const { reads, writers, backlog } = this.#options;
    for (let after = { context: '', image: 0 }; ;) {
      const { rows } = await reads.query<typeof after>(OUTDATED, [after.context, after.image]);
      for (const found of rows) {
        after = found;
        const writer = writers.of(groupOf(found.context));
        if (writer?.repair !== null) continue;
        if (backlog.stateOf(found.context)?.cold?.image === found.image) continue;
        await writers.transact([writer], (client) => deleteImage(client, found));
      }
      if (rows.length < PAGE) return;
    }
  }
}
