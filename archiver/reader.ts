/** Reads archived messages and images. While Postgres is known to be down, calls fail at once. */
import { ARCHIVE_UNUSABLE, PERMANENT_SECONDS } from '../src/base/errors.ts';
import { quotedId } from '../src/contexts/records/index.ts';
import type { ArchivedMessage } from './archived-rows.ts';
import { IS_PURGED } from './erasures.ts';
import { readPages, type StoredPage } from './images/copies.ts';
import type { ImageName } from './images/image.ts';
import { findImageMarks, isImageErased, readImage, type ImageMark, type ImagePart, type PageRange } from './images/queries.ts';
import type { ArchiveOptions } from './options.ts';
import type { Pool } from './connections/pool.ts';
import { ArchiveSetupError, Breaker, errorText, isStatementError } from './postgres.ts';

/** Calls waiting for a connection; more fail at once. */
const WAITING_MAX = 64;

/** Answered as 503 archive_unavailable. */
export interface ArchiveUnavailable {
  readonly ok: false;
  readonly code: 'archive_unavailable';
  readonly message: string;
  readonly retryAfterSeconds: number;
  /** This cluster's archive has answered, and lacks the messages. */
  readonly isMissing?: boolean;
}

export type ArchiveRead<T> = { readonly ok: true; readonly value: T } | ArchiveUnavailable;

/** One life of a context. A restore begins another one, with the same id and seqs. */
export interface Life {
  readonly context: string;
  readonly incarnation: number;
}

/** Archived messages only: a missing one is an error. */
export interface RangeQuery {
  readonly from: number;
  /** Inclusive. */
  readonly to: number;
  /** The page ends before the message that would exceed it, but holds at least one. */
  readonly bytesMax: number;
}

/** Another cluster's archive may have a context with the same id. Images have their digests instead. */
const isOwnedBy = (cluster: string): string => `(SELECT cluster_id FROM fastpaca_archive) = ${cluster}`;

/** An archive that is behind or ahead may have another life of the context. A deleted row of `contexts` proves nothing. */
const isOfLife = (incarnation: string): string => `NOT EXISTS (SELECT FROM contexts WHERE id = $1 AND incarnation <> ${incarnation})`;

const HAS_ENDED = `SELECT FROM contexts WHERE id = $1 AND (incarnation > $2 OR incarnation = $2 AND status = 'purged')`;

/** Sums up sizes without reading the bodies, so that Postgres sends no more than fits. */
const RANGE = `
SELECT seq::float8 AS seq, version::float8 AS version, body, row_head AS "rowHead" FROM (
  SELECT seq, version, body, row_head, sum(octet_length(body)) OVER (ORDER BY seq ROWS UNBOUNDED PRECEDING) AS upto
  FROM messages WHERE context_id = $1 AND seq BETWEEN $2 AND $3 AND ${isOwnedBy('$5')} AND ${isOfLife('$6')} ORDER BY seq) AS page
WHERE upto <= $4 OR seq = $2 ORDER BY seq`;

/** Binary search over the primary key: versions rise with seqs, and seqs have no gaps. */
const FIRST_AFTER = `
WITH RECURSIVE search(low, high) AS (
  SELECT 1::bigint, $3::bigint + 1
  UNION ALL
  SELECT CASE WHEN m.version > $2 THEN s.low ELSE (s.low + s.high) / 2 + 1 END, CASE WHEN m.version > $2 THEN (s.low + s.high) / 2 ELSE s.high END
  FROM search s JOIN messages m ON m.context_id = $1 AND m.seq = (s.low + s.high) / 2 WHERE s.low < s.high AND ${isOwnedBy('$4')} AND ${isOfLife('$5')}
)
SELECT low::float8 AS low, high::float8 AS high FROM search ORDER BY high - low LIMIT 1`;

export interface ReaderOptions extends Pick<ArchiveOptions, 'log' | 'random'> {
  readonly pool: Pool;
  /** The id of this node's cluster; null until it has joined. */
  readonly owner: () => string | null;
  /** Whether the database is known not to be the cluster's archive. */
  readonly isRefused: () => boolean;
  /** The messages without what is erased. After a rollback, the archive has that until its repair. */
  readonly withoutErased: (context: string, messages: ArchivedMessage[]) => ArchivedMessage[];
}

export class ArchiveReader {
  private readonly options: ReaderOptions;
  private readonly breaker: Breaker;

  constructor(options: ReaderOptions) {
    this.options = options;
    this.breaker = new Breaker({ stepMs: 100, stepMsMax: 2000, random: options.random, now: () => performance.now() });
  }

  /** Messages from `from` on, ascending without gaps; fewer than up to `to` where the page is full. */
  readRange(life: Life, { from, to, bytesMax }: RangeQuery): Promise<ArchiveRead<readonly ArchivedMessage[]>> {
    const { context, incarnation } = life;
    return this.attempt(async () => {
      const { rows } = await this.options.pool.query<ArchivedMessage>(RANGE, [context, from, to, bytesMax, this.options.owner(), incarnation]);
      const gap = rows.findIndex(({ seq }, i) => seq !== from + i);
      if (rows.length === 0 || gap !== -1) throw new MissingRowsError(life, from + Math.max(0, gap));
      return this.options.withoutErased(context, rows);
    });
  }

  /** The smallest seq up to `archivedSeq` whose version is above `version`; archivedSeq + 1 when there is none. */
  firstSeqAfter(life: Life, version: number, archivedSeq: number): Promise<ArchiveRead<number>> {
    return this.attempt(async () => {
      const { rows } = await this.options.pool.query<{ low: number; high: number }>(FIRST_AFTER, [life.context, version, archivedSeq, this.options.owner(), life.incarnation]);
      const [found] = rows;
      if (found === undefined || found.low < found.high) throw new MissingRowsError(life, found === undefined ? 1 : Math.floor((found.low + found.high) / 2));
      return found.low;
    });
  }

  /** Pages of a cold context, checked against its digest. */
  async readImage(name: ImageName, range: PageRange): Promise<ArchiveRead<ImagePart>> {
    const read = await this.attempt(() => readImage(this.options.pool, name, range));
    if (!read.ok) return read;
    if (read.value !== null) return { ok: true, value: read.value };
    // The context has returned since this read began, or this replica lags.
    const erased = await this.attempt(() => isImageErased(this.options.pool, name));
    if (!erased.ok) return erased;
    if (erased.value) return unavailable('An erasure has changed this conversation while it was read from the archive. Retry.', 1);
    if (!(await this.findsRow(IS_PURGED, [name.context]))) this.options.log.error({ type: 'archive_incomplete', context_id: name.context, image: name.image }, 'the cold copy of a context is missing from the archive, or damaged');
    return unavailable(`The conversation ${quotedId(name.context)} is cold, and the archive lacks it or has other bytes. A retry does not help. Correct DATABASE_URL, or recover Postgres to a later point. If it is lost for good, 'fastpaca archive adopt' shows what can be rebuilt.`, PERMANENT_SECONDS);
  }

  readPages(names: readonly ImageName[], from: number): Promise<ArchiveRead<readonly StoredPage[]>> {
    // A backup would take all cold conversations for lost.
    if (this.options.isRefused()) return Promise.resolve(unavailable(ARCHIVE_UNUSABLE, PERMANENT_SECONDS));
    return this.attempt(() => readPages(this.options.pool, names, from));
  }

  findMarks(marks: readonly string[]): Promise<ArchiveRead<readonly ImageMark[]>> {
    return this.attempt(() => findImageMarks(this.options.pool, marks));
  }

  private async explain({ life: { context, incarnation }, seq, message }: MissingRowsError): Promise<string> {
    if (this.options.isRefused()) return ARCHIVE_UNUSABLE;
    // Also after a purge that this replica has not applied yet: a retry then finds no context.
    if (await this.findsRow(HAS_ENDED, [context, incarnation])) return 'This context was purged in the archive, and its older messages were only there. A retry does not help. Restore Postgres from the same backup as the cluster, or purge the context.';
    this.options.log.error({ type: 'archive_incomplete', context_id: context, seq }, message);
    return `The archive lacks message ${seq} of this context. A retry does not help. Restore Postgres from a backup that is at least as new as the cluster.`;
  }

  private async findsRow(query: string, values: unknown[]): Promise<boolean> {
    const answer = await this.options.pool.query(query, values).catch(() => null);
    return answer !== null && answer.rows.length > 0;
  }

  private async attempt<T>(work: () => Promise<T>): Promise<ArchiveRead<T>> {
    if (this.options.pool.waitingCount >= WAITING_MAX) return unavailable('The archive has more reads waiting than it can answer. Try again.', 1);
    if (!this.breaker.enter()) return unavailable('The archive (Postgres) is not reachable, and older messages are only there. Try again later.', this.breaker.waitMs() / 1000);
    try {
      const value = await work();
      this.breaker.succeeded();
      return { ok: true, value };
    } catch (error) {
      // The flush loop logs the cause. A refused database may lack the tables.
      if (error instanceof ArchiveSetupError || (isStatementError(error) && this.options.isRefused())) {
        this.breaker.succeeded();
        return unavailable(ARCHIVE_UNUSABLE, PERMANENT_SECONDS);
      }
      if (error instanceof MissingRowsError) {
        this.breaker.succeeded();
        const message = await this.explain(error);
        return { ...unavailable(message, PERMANENT_SECONDS), isMissing: message !== ARCHIVE_UNUSABLE };
      }
      this.breaker.failed();
      this.options.log.warn({ type: 'archive_read_failed', reason: errorText(error) }, 'archive read failed');
      return unavailable('The archive (Postgres) did not answer, and older messages are only there. Try again later.', this.breaker.waitMs() / 1000);
    }
  }
}

/** Archived rows were deleted, or Postgres was restored from an older backup. */
class MissingRowsError extends Error {
  readonly life: Life;
  readonly seq: number;

  constructor(life: Life, seq: number) {
    super(`message ${seq} is missing from the archive: it was deleted, or Postgres lost acknowledged rows`);
    this.life = life;
    this.seq = seq;
  }
}

function unavailable(message: string, seconds: number): ArchiveUnavailable {
  return { ok: false, code: 'archive_unavailable', message, retryAfterSeconds: Math.max(1, Math.ceil(seconds)) };
}
