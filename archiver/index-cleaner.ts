/**
 * Rebuilds the index of words after erasures: VACUUM takes rows out of a GIN index, but never their
 * words. A rebuild reads the whole table and blocks searches, so it serves all erasures since the
 * last one, and a large index is left to deploy/postgres/fastpaca-scrub.sql. A request stays in
 * `fastpaca_reindex` until its rebuild, so any node can resume it.
 */
import { scaled } from '../src/base/jobs/interval-scale.ts';
import { Job } from '../src/base/jobs/job.ts';
import { within } from '../src/base/pause.ts';
import type { ArchiveOptions } from './options.ts';
import {
  errorText,
  isBlocked,
  isStatementError,
  isTimeout,
  publicText,
  type Queryable,
} from './postgres.ts';

/** Size of `message_words` up to which a rebuild takes about a second. */
const TABLE_BYTES_MAX = 16 * 1024 * 1024;
/**
 * The pause after a rebuild is 1 ms for this many bytes of the table, which bounds the WAL of
 * steady erasures.
 */
const REST_BYTES_PER_MS = 100;
/** Rest after a failure. */
const RETRY_MS = 60_000;
/** An erasure waits this long for the rebuild, which then follows in the background. */
const WAIT_MS = 10_000;
/** A node looks for abandoned requests at its start, and then this often. */
const RESUME_MS = 3_600_000;
/** A refused rebuild is retried after this, which is before its job forgets the failure. */
const REFUSED_MS = 600_000;
const POLL_MS = 200;

const REQUEST = `
INSERT INTO fastpaca_reindex DEFAULT VALUES
ON CONFLICT (only_row) DO UPDATE SET requested_by = excluded.requested_by`;
/** Deletes the request that a rebuild has served. One that was made since the survey stays. */
const COMPLETE = 'DELETE FROM fastpaca_reindex WHERE requested_by = $1::xid8';
/**
 * Surveys the table before a rebuild. All deletions so far have a transaction id below `horizon`.
 */
const SURVEY = `
SELECT pg_current_xact_id()::text AS horizon, pg_table_size('message_words')::float8 AS bytes,
  (SELECT requested_by::text FROM fastpaca_reindex) AS request`;
/**
 * Checks that no transaction can still see the deleted rows, which a rebuild would then include.
 */
const IS_PAST = `
SELECT WHERE pg_snapshot_xmin(pg_current_snapshot()) > $1::xid8 AND NOT EXISTS (
  SELECT FROM pg_stat_activity
  WHERE coalesce(datname = current_database(), true) AND age(backend_xmin) >= age(xid($1::xid8))
    AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum))`;
/**
 * One transaction, so it passes a pooler and leaves nothing behind if it fails; CONCURRENTLY does
 * neither. Autovacuum yields after a second. Searches wait less than their own time limit.
 */
const REBUILD = `
SET LOCAL lock_timeout = '1500ms';
SET LOCAL statement_timeout = '3s';
REINDEX INDEX message_words_words`;

interface Survey {
  readonly horizon: string;
  readonly bytes: number;
  readonly request: string | null;
}

interface IndexCleanerOptions {
  /** The pool of writes. A rebuild changes no content, so it needs no proof. */
  readonly pool: Queryable;
  readonly log: ArchiveOptions['log'];
  /** For tests. */
  readonly waitMs?: number;
}

/** Stores a request for a rebuild. Call it after an erasure, and before `clean`. */
export async function requestRebuild(client: Queryable): Promise<void> {
  await client.query(REQUEST);
}

export class IndexCleaner {
  /** Fails while Postgres refuses the rebuild. The job `archive` reports an outage. */
  readonly job: Job<'index_cleaner'>;
  private readonly options: IndexCleanerOptions;
  /** The newest rebuild; never rejects. */
  private last: Promise<void> = Promise.resolve();
  /** True until the newest rebuild begins: it then covers every erasure that has asked. */
  private isQueued = false;
  private restsUntil = 0;
  private resumesAt = 0;

  constructor(options: IndexCleanerOptions) {
    this.options = options;
    this.job = new Job('index_cleaner', options.log);
  }

  /** Takes up a request that was left unfinished. Cheap to repeat. */
  async resume(): Promise<void> {
    if (performance.now() < this.resumesAt) return;
    const { rows } = await this.options.pool.query('SELECT FROM fastpaca_reindex');
    if (rows.length > 0) void this.clean();
    else this.job.resumed();
    this.resumesAt = performance.now() + RESUME_MS;
  }

  /** Makes the next `resume` look for a request, as after a rollback or a repair. */
  resumeSoon(): void {
    this.resumesAt = 0;
  }

  /** Resolves after the rebuild, or without it if that is not near. */
  async clean(): Promise<void> {
    const { waitMs = WAIT_MS } = this.options;
    if (!this.isQueued) this.last = this.last.then(() => this.run());
    this.isQueued = true;
    if (this.restsUntil - performance.now() > waitMs) return;
    await within(waitMs, this.last, undefined);
  }

  async close(): Promise<void> {
    await Promise.all([this.job.close(), this.last]);
  }

  private async run(): Promise<void> {
    if (!(await this.job.pause(this.restsUntil - performance.now()))) return;
    this.isQueued = false;
    try {
      await this.rebuild();
      this.job.succeeded();
    } catch (error) {
      this.restsUntil = performance.now() + RETRY_MS;
      this.options.log.warn(
        { type: 'archive_reindex_failed', reason: errorText(error) },
        'the index of words can keep erased words until its next rebuild',
      );
      if (isBlocked(error)) void this.clean();
      else if (isStatementError(error) && !isTimeout(error)) {
        this.job.failed(`the search index keeps erased words: ${publicText(error)}`);
        this.resumesAt = performance.now() + REFUSED_MS;
      }
    }
  }

  private async rebuild(): Promise<void> {
    const { pool } = this.options;
    const [table] = (await pool.query<Survey>(SURVEY)).rows;
    if (table === undefined) return;
    if (table.bytes <= TABLE_BYTES_MAX) {
      while ((await pool.query(IS_PAST, [table.horizon])).rows.length === 0) {
        if (!(await this.job.pause(POLL_MS))) return;
      }
      await pool.query(REBUILD);
      this.restsUntil = performance.now() + scaled(table.bytes / REST_BYTES_PER_MS);
    }
    await pool.query(COMPLETE, [table.request]);
  }
}
