/** The connection over which a node stores images, and deletes those that are outdated. */
import type pg from 'pg';
import type { ContextHeader } from '../../src/contexts/records/index.ts';
import { Connector } from '../connection.ts';
import type { ArchiveOptions } from '../options.ts';
import type { OwnerCheck } from '../setup-checks.ts';
import type { ImageName } from './image.ts';
import { archivedAmong } from './losses.ts';
import { deleteImage } from './queries.ts';
import { writeImages, type NewImage } from './writer.ts';

const STATEMENT_MS = 30_000;
/** So long a backup without the archive still matches it, and a replica that lags finds its image. */
const OUTDATED_KEPT = '1 day';
const PAGE = 500;

/** The backfill reads calls from the nodes. */
const IS_FILLING = `SELECT FROM fastpaca_backfill WHERE listed_upto IS NOT NULL OR EXISTS (SELECT FROM fastpaca_unfilled)`;

const OUTDATED = `
SELECT context_id AS context, image::float8 FROM fastpaca_images i
WHERE outdated_at < now() - interval '${OUTDATED_KEPT}' AND (context_id, image) > ($1, $2)
ORDER BY context_id, i.image LIMIT ${PAGE}`;

interface IdleContext {
  readonly context: string;
  readonly header: ContextHeader;
}

export class ImageStore {
  readonly #connector: Connector;
  readonly #backlog: ArchiveOptions['backlog'];
  readonly #checkOwner: OwnerCheck;
  readonly #closing = new AbortController();
  #client: pg.Client | null = null;

  constructor(
    { config, backlog }: Pick<ArchiveOptions, 'config' | 'backlog'>,
    checkOwner: OwnerCheck,
  ) {
    this.#connector = new Connector(config, { role: 'writer', statementMs: STATEMENT_MS });
    this.#backlog = backlog;
    this.#checkOwner = checkOwner;
  }

  /**
   * Checks the archive, lets `begin` make the images of those contexts that it can take, and stores
   * them. All that uses one connection, which a failover ends. Throws ArchiveSetupError, and errors of Postgres.
   */
  async store(
    contexts: readonly IdleContext[],
    begin: (context: string) => Promise<NewImage | null>,
  ): Promise<ImageName[]> {
    return this.#connected(async (client) => {
      const isFilling = (await client.query(IS_FILLING)).rows.length > 0;
      const ready = isFilling ? [] : await archivedAmong(client, contexts);
      const images = await Promise.all(ready.map(({ context }) => begin(context)));
      return writeImages(
        client,
        images.filter((image) => image !== null),
      );
    });
  }

  /** Deletes the outdated images of the contexts led here. After a restore, a header may name one again. */
  async deleteOutdated(): Promise<void> {
    const hasImages = [...this.#backlog.newestImages().values()].some((image) => image > 0);
    if (hasImages) await this.#connected((client) => this.#deleteOutdated(client));
  }

  async #deleteOutdated(client: pg.Client): Promise<void> {
    const isOwn = this.#backlog.fillShare();
    for (let after = { context: '', image: 0 }; ;) {
      const { rows } = await client.query<typeof after>(OUTDATED, [after.context, after.image]);
      for (const found of rows) {
        after = found;
        if (!(await isOwn(found.context))) continue;
        if (this.#backlog.stateOf(found.context)?.cold?.image === found.image) continue;
        await deleteImage(client, found);
      }
      if (rows.length < PAGE) return;
    }
  }

  /** Also ends a statement that is under way. */
  close(): void {
    this.#closing.abort();
    this.#disconnect();
  }

  async #connected<T>(work: (client: pg.Client) => Promise<T>): Promise<T> {
    try {
      const client = (this.#client ??= await this.#connect());
      await this.#checkOwner(client);
      return await work(client);
    } catch (error) {
      this.#disconnect();
      throw error;
    }
  }

  async #connect(): Promise<pg.Client> {
    const client = await this.#connector.connect(this.#closing.signal);
    return client.on('error', () => client === this.#client && this.#disconnect());
  }

  #disconnect(): void {
    this.#client?.end().catch(() => undefined);
    this.#client = null;
  }
}
