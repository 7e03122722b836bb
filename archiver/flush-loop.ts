/**
 * Flush loop of a node: writes unarchived messages to Postgres in batches across contexts, then proposes what is archived.
 * It keeps no state that a crash could lose, and repeated flushes insert nothing twice.
 *
 * At most two batches are in memory: Postgres writes one while the next is read.
 */
import type pg from 'pg';
import { Job } from '../src/base/job.ts';
import { pause } from '../src/base/pause.ts';
import { plainId, tenantOf } from '../src/contexts/records/index.ts';
import { Connector } from './connection.ts';
import { Backfill } from './facts/backfill.ts';
import type { ArchiveOptions } from './options.ts';
import type { ContextSlice, PendingContext, SliceStart } from './backlog.ts';
import { checkNewestImages } from './images/losses.ts';
import { prepareArchive } from './migrations.ts';
import { ArchiveSetupError, Breaker, errorText, isTimeout, publicText } from './postgres.ts';
import type { Repair } from './repair/repair.ts';
import { checkSearchPath } from './setup-checks.ts';
import { stopSampling } from './statistics.ts';
import { writeBatch } from './writer.ts';

const STATEMENT_MS = 30_000;
/** Message bodies in a batch; one message may exceed it. */
const BATCH_BYTES = 8 * 1024 * 1024;
/** The batch size is halved after a timeout, down to this, and grows by this with each success. */
const BATCH_ROWS_STEP = 100;
const RETRY_MS = 200;
const RETRY_MS_MAX = 10_000;
/** Pause before a context that Postgres rejected is tried again. */
const REJECTED_MS = 60_000;
/** Not below the largest batch: see `rejected`. */
const REJECTED_MAX = 100_000;
/** Pause before the statistics are tried again, after another session was in the way. */
const STATISTICS_RETRY_MS = 600_000;
/** close() lets a flush finish for this long. */
const CLOSE_MS = 2000;
/** The job counts as failing while Postgres is silent for longer, although the statement may still succeed. */
const SILENCE_MS = 10_000;
/** Contexts with gauges of their own: those with the most unarchived messages. */
const LAGGING_MAX = 20;

interface Batch {
  readonly slices: ContextSlice[];
  rows: number;
  bytes: number;
  calls: number;
}

/** Work for the pauses between flushes. */
interface Task {
  readonly name: 'repair' | 'upgrade';
  /** False if there is nothing more to do for now. */
  step(client: pg.Client): Promise<boolean>;
}

const TASK_FAILURES = {
  repair: { type: 'archive_repair_failed', text: 'the archive cannot be repaired' },
  upgrade: { type: 'archive_upgrade_failed', text: 'the archive cannot be upgraded' },
};

export class FlushLoop {
  /** Its backlog counts the messages that are not archived. */
  readonly job: Job;
  /** The last flush failed for a reason that only an operator can remove. */
  isUnusable = false;
  private readonly options: ArchiveOptions;
  private readonly flushed: () => string | null;
  private readonly breaker: Breaker;
  private readonly connector: Connector;
  private readonly tasks: Task[];
  /** Why the last steps of a task failed, or null. */
  private taskFailure: string | null = null;
  private readonly cancel = new AbortController();
  private client: pg.Client | null = null;
  private batchRows: number;
  /**
   * Retry times of rejected contexts. A context that spans batches must not be acknowledged after its rejection, because
   * the archive lacks messages below the acknowledged one.
   */
  private readonly rejected = new Map<string, number>();
  /** null until `start`. */
  clusterId: string | null = null;
  private appended = 0;
  private statisticsDueAt = 0;
  /** Contexts that the current flush left out, because Postgres rejects them. */
  private rejections = 0;
  private pausing: AbortController | null = null;

  /** `flushed` is called when all pending contexts are flushed. It returns why the work that follows a flush fails, or null. */
  constructor(options: ArchiveOptions, flushed: () => string | null = () => null, repair?: Repair) {
    this.job = new Job('archive', options.log);
    this.options = options;
    this.flushed = flushed;
    const backfill = new Backfill(options);
    this.tasks = [{ name: 'upgrade', step: (client) => backfill.step(client) }];
    if (repair !== undefined) this.tasks.push({ name: 'repair', step: (client) => repair.step(client) });
    this.connector = new Connector(options.config, { role: 'writer', statementMs: STATEMENT_MS });
    this.batchRows = options.config.batchSize;
    this.breaker = new Breaker({ stepMs: RETRY_MS, stepMsMax: RETRY_MS_MAX, random: options.random, now: () => performance.now() });
  }

  /** Starts flushing; Postgres may be down. An archive that another cluster has claimed is never written. */
  start(clusterId: string): void {
    this.clusterId = clusterId;
    this.job.start(() => this.run(clusterId));
  }

  /** Reports messages committed in groups led here: a full batch does not wait for the interval. */
  noteAppended(count: number): void {
    this.appended += count;
    if (this.isBatchDue) this.pausing?.abort();
  }

  /** Stops after the current flush, or cancels it after CLOSE_MS. */
  async close(): Promise<void> {
    const ended = this.job.close();
    this.pausing?.abort();
    const timer = setTimeout(() => {
      this.cancel.abort();
      this.disconnect();
    }, CLOSE_MS);
    await ended;
    clearTimeout(timer);
    this.disconnect();
  }

  private get isBatchDue(): boolean {
    return this.appended >= this.batchRows && !this.breaker.isOpen;
  }

  private async run(clusterId: string): Promise<void> {
    while (!this.job.isClosed) {
      try {
        if (this.breaker.enter()) await this.drain(clusterId);
        // Keeps the gauges current while Postgres is down.
        else for await (const _pending of this.survey());
      } catch (error) {
        this.fail(error);
      }
      if (!(await this.fill())) await this.pause();
    }
  }

  /**
   * Flushes all contexts that are pending, each up to its present end. Later messages wait for the interval or a full
   * batch, because acknowledging a context costs about as much as an append.
   */
  private async drain(clusterId: string): Promise<void> {
    this.appended = 0;
    // Connects even with nothing to flush: this creates the tables and detects recovery.
    await this.watched(async () => this.checkStatistics(await this.connect(clusterId)));
    this.isUnusable = false;
    this.rejections = 0;
    if (this.breaker.isOpen) this.options.log.info({ type: 'archive_recovered', failures: this.breaker.failures }, 'archive is reachable again');
    this.breaker.succeeded();
    const batches = this.batches();
    let next = batches.next();
    let acked: Promise<void> | null = null;
    try {
      for (let batch = await next; batch.done !== true && !this.job.isClosed; batch = await next) {
        next = batches.next();
        // A failed read counts when its batch is due.
        next.catch(() => undefined);
        const { value } = batch;
        await this.watched(async () => this.write(await this.connect(clusterId), value));
        if (this.rejected.size === 0) this.job.resumed();
        // A context's marks are proposed in the order of its messages.
        await acked;
        acked = this.acknowledge(batch.value.slices.filter(({ context }) => !this.rejected.has(context)));
        acked.catch(() => undefined);
      }
      // Without a batch, only a query shows that Postgres hangs.
      await (acked ?? this.watched(async () => (await this.connect(clusterId)).query('SELECT 1')));
    } finally {
      await Promise.allSettled([next, acked]);
    }
    const failure = this.flushed() ?? this.taskFailure;
    if (this.rejections > 0) this.job.failed('Postgres rejects some contexts, which the log names (archive_rejected)');
    else if (failure !== null) this.job.failed(failure);
    else this.job.succeeded();
  }

  /** Runs the tasks in place of the pause. True if the next flush came due before their end. */
  private async fill(): Promise<boolean> {
    const { client, options: { config, log } } = this;
    if (client === null || this.job.isClosed) return false;
    const dueAt = performance.now() + config.flushIntervalMs;
    this.taskFailure = null;
    for (const { name, step } of this.tasks) {
      try {
        while (await this.watched(() => step(client))) {
          if (this.job.isClosed || this.isBatchDue || performance.now() >= dueAt) return true;
        }
      } catch (error) {
        this.disconnect();
        if (this.job.isClosed) return false;
        const { type, text } = TASK_FAILURES[name];
        this.taskFailure = `${text}: ${publicText(error)}`;
        log.warn({ type, reason: errorText(error) }, `${text}, will retry`);
        return false;
      }
    }
    return false;
  }

  private async watched<T>(work: () => Promise<T>): Promise<T> {
    const timer = setInterval(() => this.job.failed(`Postgres has not answered for ${SILENCE_MS / 1000} s or more`), SILENCE_MS);
    return work().finally(() => clearInterval(timer));
  }

  private async *batches(): AsyncGenerator<Batch, void, void> {
    const { backlog } = this.options;
    let batch: Batch = { slices: [], rows: 0, bytes: 0, calls: 0 };
    for await (const { context, lastSeq, version } of this.survey()) {
      if ((this.rejected.get(context) ?? 0) > performance.now()) {
        this.rejections++;
        continue;
      }
      this.rejected.delete(context);
      for (let start: SliceStart | null = { fromSeq: 1, afterVersion: 0 }; start !== null && !this.rejected.has(context); ) {
        const slice: ContextSlice | null = await backlog.read(context, { ...start, countMax: this.batchRows - batch.rows, bytesMax: BATCH_BYTES - batch.bytes });
        if (slice === null) break;
        batch.slices.push(slice);
        batch.rows += slice.messages.length;
        batch.calls += slice.calls?.rows.length ?? 0;
        for (const { body } of slice.messages) batch.bytes += body.length;
        start = slice.next !== null && (slice.next.fromSeq <= lastSeq || slice.next.afterVersion < version) ? slice.next : null;
        const isFull = Math.max(batch.rows, batch.calls, batch.slices.length) >= this.batchRows || batch.bytes >= BATCH_BYTES;
        // A batch has one slice of a context.
        if (!isFull && start === null) continue;
        yield batch;
        batch = { slices: [], rows: 0, bytes: 0, calls: 0 };
      }
    }
    if (batch.slices.length > 0) yield batch;
  }

  /** One pass over the pending contexts, which updates the gauges at its end. */
  private async *survey(): AsyncGenerator<PendingContext, void, void> {
    const { backlog, metrics } = this.options;
    const lagOf = ({ lastSeq, archivedSeq }: PendingContext): number => lastSeq - archivedSeq;
    const lagging: PendingContext[] = [];
    let rows = 0;
    let contexts = 0;
    for await (const pending of backlog.pending()) {
      rows += lagOf(pending);
      contexts++;
      // A long pass counts as behind before its end.
      if (rows > this.job.backlog) this.job.setBacklog(rows);
      lagging.push(pending);
      if (lagging.length > LAGGING_MAX) lagging.sort((a, b) => lagOf(b) - lagOf(a)).pop();
      yield pending;
    }
    this.job.setBacklog(rows);
    metrics.pendingRows.set(rows);
    metrics.pendingContexts.set(contexts);
    for (const gauge of [metrics.lag, metrics.tailSize, metrics.llmTokenCount]) gauge.reset();
    for (const pending of lagging) {
      if (lagOf(pending) === 0) continue;
      const labels = { tenant: tenantOf(pending.context), context_id: plainId(pending.context) };
      metrics.lag.set(labels, lagOf(pending));
      metrics.tailSize.set(labels, pending.tailSize);
      metrics.llmTokenCount.set(labels, pending.windowTokens);
    }
  }

  private async write(client: pg.Client, { slices, rows, bytes }: Batch): Promise<void> {
    const { metrics, log, config, backlog } = this.options;
    const startedAt = performance.now();
    metrics.attempted.inc(rows);
    metrics.bytesAttempted.inc(bytes);
    const result = await writeBatch(client, slices);
    metrics.flushDuration.observe(performance.now() - startedAt);
    metrics.inserted.inc(result.rowsInserted);
    metrics.bytesInserted.inc(result.bytesInserted);
    this.batchRows = Math.min(config.batchSize, this.batchRows + BATCH_ROWS_STEP);
    if (result.jsonRefused > 0) {
      metrics.jsonRefused.inc(result.jsonRefused);
      log.warn({ type: 'archive_json_refused', messages: result.jsonRefused }, 'messages archived without jsonb, which cannot hold them');
    }
    for (const [context, reason] of result.rejected) {
      const [oldest] = this.rejected.keys();
      if (oldest !== undefined && this.rejected.size >= REJECTED_MAX) this.rejected.delete(oldest);
      this.rejected.set(context, performance.now() + REJECTED_MS);
      // A context that was purged here after the batch was read is rightly refused.
      if ((await backlog.read(context, { fromSeq: 1, afterVersion: 0, countMax: 1, bytesMax: 1 })) === null) continue;
      this.rejections++;
      log.error({ type: 'archive_rejected', context_id: context, reason }, 'archive rejected a context, which stays in hot storage');
    }
  }

  private async acknowledge(slices: readonly ContextSlice[]): Promise<void> {
    await this.options.backlog.ack(slices.map(({ context, state, messages, calls }) => ({ context, upto: messages.at(-1)?.seq ?? 0, version: state.version, configRevision: state.configRevision, ...(calls && { calls: calls.ack }), ...(state.restored && { incarnation: state.restored.incarnation }) })));
  }

  private fail(error: unknown): void {
    this.disconnect();
    if (this.job.isClosed) return;
    if (isTimeout(error)) this.batchRows = Math.max(Math.min(BATCH_ROWS_STEP, this.options.config.batchSize), this.batchRows >> 1);
    this.breaker.failed();
    this.isUnusable = error instanceof ArchiveSetupError;
    this.job.failed(publicText(error));
    const fields = { type: this.isUnusable ? 'archive_unusable' : 'archive_failed', failures: this.breaker.failures, retry_ms: Math.round(this.breaker.waitMs()), reason: errorText(error) };
    this.options.log.warn(fields, 'archive flush failed, messages stay in hot storage');
  }

  private async connect(clusterId: string): Promise<pg.Client> {
    if (this.client !== null) return this.client;
    const { config, log } = this.options;
    const client = await this.connector.connect(this.cancel.signal);
    this.client = client;
    client.on('error', () => this.disconnect(client));
    const { searchPath } = this.connector.settings;
    if (searchPath !== undefined) await checkSearchPath(client, searchPath, log);
    // Checked on each new connection, because Postgres may have been set up again.
    await prepareArchive(client, { migrate: config.migrateOnBoot, clusterId });
    await checkNewestImages(client, this.options.backlog.newestImages());
    this.statisticsDueAt = 0;
    const { rows } = await client.query<{ name: string }>(`SELECT name FROM pg_settings WHERE name IN ('fsync', 'full_page_writes') AND setting = 'off'`);
    for (const { name } of rows) log.warn({ type: 'archive_not_durable', setting: name }, `Postgres of the archive runs with ${name}=off: a crash loses messages that are trimmed here`);
    return client;
  }

  private async checkStatistics(client: pg.Client): Promise<void> {
    const { config, log } = this.options;
    if (performance.now() < this.statisticsDueAt) return;
    const isSettled = await stopSampling(client, { migrate: config.migrateOnBoot, log });
    this.statisticsDueAt = isSettled ? Infinity : performance.now() + STATISTICS_RETRY_MS;
  }

  /** Ends the connection, even in the middle of a statement. */
  private disconnect(client = this.client): void {
    if (client === this.client) this.client = null;
    client?.end().catch(() => undefined);
  }

  private async pause(): Promise<void> {
    if (this.job.isClosed || this.isBatchDue) return;
    const { flushIntervalMs } = this.options.config;
    const ms = this.breaker.isOpen ? Math.min(this.breaker.waitMs(), flushIntervalMs) : flushIntervalMs;
    this.pausing = new AbortController();
    await pause(ms, this.pausing.signal);
  }
}
