/**
 * Reads archived messages and erases contexts, over a connection pool of its own. While Postgres is known to be down, calls
 * fail at once.
 */
import type pg from 'pg';
import { ARCHIVE_UNUSABLE, PERMANENT_SECONDS } from '../src/base/errors.ts';
import { decodeMessageHead, erasedRow, quotedId, type MessageRow } from '../src/contexts/records/index.ts';
import { splitRow, type ArchivedMessage } from './archived-rows.ts';
import { Connector } from './connection.ts';
import { readPages, type StoredPage } from './images/copies.ts';
import type { ImageName } from './images/image.ts';
import { eraseImagesUpto, erasePurgedImages, findImageMarks, isImageErased, readImage, type ImageMark, type ImagePart, type PageRange } from './images/queries.ts';
import { IndexCleaner } from './index-cleaner.ts';
import { eraseCallsBefore } from './model-calls.ts';
import type { ArchiveOptions } from './options.ts';
import { bytesArray, int8Array } from './parameters.ts';
import { ArchiveSetupError, Breaker, DURABLE, errorText } from './postgres.ts';
import type { OwnerCheck } from './setup-checks.ts';

const STATEMENT_MS = 4000;
/** Calls waiting for a connection; more fail at once. */
const WAITING_MAX = 64;
/** Erasure deletes in transactions of this size, so that it holds no lock for long. */
const DELETE_ROWS = 5000;
const ERASE_ROWS = 1000;

/** Answered as 503 archive_unavailable. */
export interface ArchiveUnavailable {
  readonly ok: false;
  readonly code: 'archive_unavailable';
  readonly message: string;
  readonly retryAfterSeconds: number;
}

export type ArchiveRead<T> = { readonly ok: true; readonly value: T } | ArchiveUnavailable;

/** For background work, which a failure ends. */
export function valueOf<T>(read: ArchiveRead<T>): T {
  if (!read.ok) throw new Error(read.code);
  return read.value;
}

/** Archived messages only: a missing one is an error. */
export interface RangeQuery {
  readonly from: number;
  /** Inclusive. */
  readonly to: number;
  /** The page ends before the message that would exceed it, but holds at least one. */
  readonly bytesMax: number;
}

/** Sums up sizes without reading the bodies, so that Postgres sends no more than fits. */
const RANGE = `
SELECT seq::float8 AS seq, version::float8 AS version, body, row_head AS "rowHead" FROM (
  SELECT seq, version, body, row_head, sum(octet_length(body)) OVER (ORDER BY seq ROWS UNBOUNDED PRECEDING) AS upto
  FROM messages WHERE context_id = $1 AND seq BETWEEN $2 AND $3 ORDER BY seq) AS page
WHERE upto <= $4 OR seq = $2 ORDER BY seq`;

/** Binary search over the primary key: versions rise with seqs, and seqs have no gaps. */
const FIRST_AFTER = `
WITH RECURSIVE search(low, high) AS (
  SELECT 1::bigint, $3::bigint + 1
  UNION ALL
  SELECT CASE WHEN m.version > $2 THEN s.low ELSE (s.low + s.high) / 2 + 1 END, CASE WHEN m.version > $2 THEN (s.low + s.high) / 2 ELSE s.high END
  FROM search s JOIN messages m ON m.context_id = $1 AND m.seq = (s.low + s.high) / 2 WHERE s.low < s.high
)
SELECT low::float8 AS low, high::float8 AS high FROM search ORDER BY high - low LIMIT 1`;

const MARK_PURGED = `
INSERT INTO contexts AS c (id, status, version, config_revision, last_seq, incarnation) VALUES ($1, 'purged', 0, 0, 0, $2)
ON CONFLICT (id) DO UPDATE SET status = 'purged', token_budget = NULL, trigger_ratio = NULL, policy = NULL, model = NULL, metadata = NULL, window_tokens = NULL, incarnation = $2
WHERE c.incarnation <= $2`;
const IS_PURGED = `SELECT FROM contexts WHERE id = $1 AND status = 'purged'`;
const FORGET = `DELETE FROM contexts c USING unnest($1::text[], $2::int8[]) AS f(id, incarnation) WHERE c.id = f.id AND c.status = 'purged' AND c.incarnation <= f.incarnation RETURNING ${DURABLE}`;
/** Each step starts after the last one, so that none scans deleted rows. */
const NEXT_DELETE = `SELECT max(seq)::float8 AS upto FROM (SELECT seq FROM messages WHERE context_id = $1 AND seq > $2 ORDER BY seq LIMIT ${DELETE_ROWS}) AS step`;
const DELETE_MESSAGES = `DELETE FROM messages WHERE context_id = $1 AND seq > $2 AND seq <= $3 AND EXISTS (${IS_PURGED})`;

/** An erasure that arrives late spares what was restored since. */
const isNotRestoredAfter = (incarnation: string): string => `NOT EXISTS (SELECT FROM contexts WHERE id = $1 AND incarnation > ${incarnation})`;

/** Only messages without content have an empty role. A flush writes them with empty parts; only NULL deletes their words. */
const NEXT_CONTENT = `SELECT seq::float8 AS seq, row_head AS "rowHead" FROM messages WHERE context_id = $1 AND seq BETWEEN $2 AND $3 AND (role IS DISTINCT FROM '' OR parts IS NOT NULL) AND ${isNotRestoredAfter('$4')} ORDER BY seq LIMIT ${ERASE_ROWS}`;
const ERASE_MESSAGES = `
UPDATE messages m SET role = '', id = NULL, parts = NULL, metadata = NULL, body = e.body, row_head = e.row_head
FROM unnest($2::int8[], $3::bytea[], $4::bytea[]) AS e(seq, body, row_head) WHERE m.context_id = $1 AND m.seq = e.seq AND ${isNotRestoredAfter('$5')}`;

export class ArchiveReader {
  private readonly pool: pg.Pool;
  private readonly breaker: Breaker;
  private readonly checkOwner: OwnerCheck | undefined;
  private readonly indexCleaner: IndexCleaner;
  private readonly log: ArchiveOptions['log'];

  constructor({ config, log, random }: Pick<ArchiveOptions, 'log' | 'random'> & { readonly config: Pick<ArchiveOptions['config'], 'postgresUrl' | 'postgresEnv' | 'poolSize'> }, checkOwner?: OwnerCheck) {
    this.checkOwner = checkOwner;
    this.log = log;
    this.breaker = new Breaker({ stepMs: 100, stepMsMax: 2000, random, now: () => performance.now() });
    this.indexCleaner = new IndexCleaner({ config, log });
    // One connection is the flush loop's.
    this.pool = new Connector(config, { role: 'reader', statementMs: STATEMENT_MS }).pool(Math.max(1, config.poolSize - 1));
  }

  /** Messages from `from` on, ascending without gaps; fewer than up to `to` where the page is full. */
  readRange(context: string, { from, to, bytesMax }: RangeQuery): Promise<ArchiveRead<readonly ArchivedMessage[]>> {
    return this.attempt(async () => {
      const { rows } = await this.pool.query<ArchivedMessage>(RANGE, [context, from, to, bytesMax]);
      const gap = rows.findIndex(({ seq }, i) => seq !== from + i);
      if (rows.length === 0 || gap !== -1) throw new MissingRowsError(context, from + Math.max(0, gap));
      return rows;
    });
  }

  /** The smallest seq up to `archivedSeq` whose version is above `version`; archivedSeq + 1 when there is none. */
  firstSeqAfter(context: string, version: number, archivedSeq: number): Promise<ArchiveRead<number>> {
    return this.attempt(async () => {
      const { rows } = await this.pool.query<{ low: number; high: number }>(FIRST_AFTER, [context, version, archivedSeq]);
      const [found] = rows;
      if (found === undefined || found.low < found.high) throw new MissingRowsError(context, found === undefined ? 1 : Math.floor((found.low + found.high) / 2));
      return found.low;
    });
  }

  /** Pages of a cold context, checked against its digest. */
  async readImage(name: ImageName, range: PageRange): Promise<ArchiveRead<ImagePart>> {
    const read = await this.attempt(() => readImage(this.pool, name, range));
    if (!read.ok) return read;
    if (read.value !== null) return { ok: true, value: read.value };
    // The context has returned since this read began, or this replica lags.
    const erased = await this.attempt(() => isImageErased(this.pool, name));
    if (!erased.ok) return erased;
    if (erased.value) return unavailable('An erasure has changed this conversation while it was read from the archive. Retry.', 1);
    if (!(await this.isPurged(name.context))) this.log.error({ type: 'archive_incomplete', context_id: name.context, image: name.image }, 'the image of a cold context is missing from the archive, or damaged');
    return unavailable(`The conversation ${quotedId(name.context)} is cold, and the archive lacks it or has other bytes. A retry does not help. Correct DATABASE_URL, or recover Postgres to a later point. If it is lost for good, purge it, and restore it from a backup.`, PERMANENT_SECONDS);
  }

  readPages(names: readonly ImageName[], from: number): Promise<ArchiveRead<readonly StoredPage[]>> {
    return this.attempt(() => readPages(this.pool, names, from));
  }

  findMarks(marks: readonly string[]): Promise<ArchiveRead<readonly ImageMark[]>> {
    return this.attempt(() => findImageMarks(this.pool, marks));
  }

  /** Deletes the images up to this one, and refuses late writes of them. Also deletes those of former clusters. May be repeated. */
  eraseImages(context: string, image: number): Promise<ArchiveRead<unknown>> {
    return this.attempt(async () => {
      await this.checkOwner?.(this.pool);
      await eraseImagesUpto(this.pool, context, image);
    });
  }

  /**
   * Deletes the content of a context and keeps its id reserved, so that a late flush restores nothing. May be repeated.
   * Spares a context that was restored after `purgedAt`. The value is the number of deleted messages.
   */
  erase(context: string, purgedAt = 0): Promise<ArchiveRead<number>> {
    return this.attempt(async () => {
      await this.checkOwner?.(this.pool);
      await this.pool.query(MARK_PURGED, [context, purgedAt]);
      await this.pool.query(`DELETE FROM compactions WHERE context_id = $1 AND EXISTS (${IS_PURGED})`, [context]);
      await erasePurgedImages(this.pool, context, purgedAt);
      let erased = 0;
      for (let from = 0; ; ) {
        const { rows } = await this.pool.query<{ upto: number | null }>(NEXT_DELETE, [context, from]);
        const upto = rows[0]?.upto ?? null;
        if (upto === null) break;
        const { rowCount } = await this.pool.query(DELETE_MESSAGES, [context, from, upto]);
        erased += rowCount ?? 0;
        from = upto;
      }
      // Last, so that its failure keeps no text.
      await this.pool.query(`DELETE FROM model_calls WHERE context_id = $1 AND EXISTS (${IS_PURGED})`, [context]);
      return erased;
    });
  }

  /** Frees the ids of erased contexts. May be repeated. Spares a later life of an id, and its purge. */
  forget(contexts: readonly { readonly context: string; readonly incarnation: number }[]): Promise<ArchiveRead<unknown>> {
    return this.attempt(async () => {
      await this.checkOwner?.(this.pool);
      await this.pool.query(FORGET, [contexts.map(({ context }) => context), contexts.map(({ incarnation }) => incarnation)]);
    });
  }

  /** Replaces archived messages by rows without content. May be repeated. The value is the number of messages that had any. */
  eraseMessages(context: string, { from, to, incarnation = 0 }: { readonly from: number; readonly to: number; readonly incarnation?: number }, render: (seq: number, row: MessageRow) => Uint8Array): Promise<ArchiveRead<number>> {
    return this.attempt(async () => {
      await this.checkOwner?.(this.pool);
      for (let erased = 0; ; ) {
        const { rows } = await this.pool.query<{ seq: number; rowHead: Uint8Array }>(NEXT_CONTENT, [context, from, to, incarnation]);
        if (rows.length === 0) return erased;
        const messages = rows.map(({ seq, rowHead }) => {
          const head = decodeMessageHead(rowHead);
          if (head === null) throw new Error(`archived message ${seq} has an invalid row head`);
          return splitRow(seq, erasedRow(head), render);
        });
        await this.pool.query(ERASE_MESSAGES, [context, int8Array(messages.map(({ seq }) => seq)), bytesArray('bytea', messages.map(({ body }) => body)), bytesArray('bytea', messages.map(({ rowHead }) => rowHead)), incarnation]);
        erased += rows.length;
      }
    });
  }

  /** Deletes the model calls from before a context was cleared at `version`. May be repeated. */
  eraseCalls(context: string, version: number, incarnation = 0): Promise<ArchiveRead<unknown>> {
    return this.attempt(async () => {
      await this.checkOwner?.(this.pool);
      await eraseCallsBefore(this.pool, { context, version, incarnation });
    });
  }

  /**
   * Takes erased words out of the index of words, as far as IndexCleaner does. Waits only until Postgres has the request, which no
   * restart then loses. `cleaning` ends within seconds, and never rejects.
   */
  requestIndexCleaning(): Promise<ArchiveRead<{ readonly cleaning: Promise<void> }>> {
    return this.attempt(async () => {
      await this.checkOwner?.(this.pool);
      await this.indexCleaner.request(this.pool);
      return { cleaning: this.indexCleaner.clean() };
    });
  }

  /** Takes up a request that was left unfinished. Cheap to repeat. */
  resumeIndexCleaning(client: pg.Client): Promise<void> {
    return this.indexCleaner.resume(client);
  }

  async close(): Promise<void> {
    await Promise.all([this.pool.end(), this.indexCleaner.close()]);
  }

  private async explain({ context, seq, message }: MissingRowsError): Promise<string> {
    if (await this.checkOwner?.(this.pool).catch((error: unknown) => error instanceof ArchiveSetupError)) return ARCHIVE_UNUSABLE;
    // Also after a purge that this replica has not applied yet: a retry then finds no context.
    if (await this.isPurged(context)) return 'This context was purged in the archive, and its older messages were only there. A retry does not help. Restore Postgres from the same backup as the cluster, or purge the context.';
    this.log.error({ type: 'archive_incomplete', context_id: context, seq }, message);
    return `The archive lacks message ${seq} of this context. A retry does not help. Restore Postgres from a backup that is at least as new as the cluster.`;
  }

  private async isPurged(context: string): Promise<boolean> {
    const answer = await this.pool.query(IS_PURGED, [context]).catch(() => null);
    return answer !== null && answer.rows.length > 0;
  }

  private async attempt<T>(work: () => Promise<T>): Promise<ArchiveRead<T>> {
    if (this.pool.waitingCount >= WAITING_MAX) return unavailable('The archive has more reads waiting than it can answer. Try again.', 1);
    if (!this.breaker.enter()) return unavailable('The archive (Postgres) is not reachable, and older messages are only there. Try again later.', this.breaker.waitMs() / 1000);
    try {
      const value = await work();
      this.breaker.succeeded();
      return { ok: true, value };
    } catch (error) {
      // The flush loop logs the cause.
      if (error instanceof ArchiveSetupError) {
        this.breaker.succeeded();
        return unavailable(ARCHIVE_UNUSABLE, PERMANENT_SECONDS);
      }
      if (error instanceof MissingRowsError) {
        this.breaker.succeeded();
        return unavailable(await this.explain(error), PERMANENT_SECONDS);
      }
      this.breaker.failed();
      this.log.warn({ type: 'archive_read_failed', reason: errorText(error) }, 'archive read failed');
      return unavailable('The archive (Postgres) did not answer, and older messages are only there. Try again later.', this.breaker.waitMs() / 1000);
    }
  }
}

/** Archived rows were deleted, or Postgres was restored from an older backup. */
class MissingRowsError extends Error {
  readonly context: string;
  readonly seq: number;

  constructor(context: string, seq: number) {
    super(`message ${seq} is missing from the archive: it was deleted, or Postgres lost acknowledged rows`);
    this.context = context;
    this.seq = seq;
  }
}

function unavailable(message: string, seconds: number): ArchiveUnavailable {
  return { ok: false, code: 'archive_unavailable', message, retryAfterSeconds: Math.max(1, Math.ceil(seconds)) };
}
