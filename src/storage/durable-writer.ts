/**
 * Write path to disk, up to the acknowledgement of an append:
 *
 *   1. Raft hands its new log entries to Storage.write, which submits one job here for all groups.
 *   2. The jobs of the node become one atomic LevelDB batch, written with fsync. One batch is in flight at a time.
 *   3. `done` reports the batch as durable. Only then does Raft acknowledge the entries, here and to the leader.
 *
 * A failed write is final. LevelDB may accept later batches and lose them, so nothing more is written or acknowledged.
 */
import { messageOf } from '../base/errors.ts';
import type { Database } from './database.ts';
import type { Throttle } from './full-disk-throttle.ts';

/** Collects the rows of a batch. Copies keys and values at once: callers may reuse their buffers. */
export interface RowSink {
  put(key: Uint8Array, value: Uint8Array): void;
  del(key: Uint8Array): void;
}

interface Job {
  /** Rough size; bounds the bulk work in one batch. */
  readonly bytes: number;
  /** Called once, when the batch is encoded. */
  readonly encode: (sink: RowSink) => void;
  /** Called once: the batch is durable, or the error that ended all writing. */
  readonly done: (error: Error | null) => void;
}

interface WriterOptions {
  readonly throttle: Pick<Throttle, 'admit'>;
  /** Called once, before the failed jobs are. */
  readonly onError: (error: Error) => void;
  /** Gets the duration of each batch. */
  readonly onSynced: (ms: number) => void;
}

/** Bulk work in a batch with urgent jobs, and in a batch of its own. */
const BULK_BESIDE_URGENT_BYTES = 256 * 1024;
const BULK_ALONE_BYTES = 1024 * 1024;

class CountingSink implements RowSink {
  bytes = 0;
  private readonly batch: RowSink;

  constructor(batch: RowSink) {
    this.batch = batch;
  }

  put(key: Uint8Array, value: Uint8Array): void {
    this.bytes += key.length + value.length;
    this.batch.put(key, value);
  }

  del(key: Uint8Array): void {
    this.bytes += key.length;
    this.batch.del(key);
  }
}

export class DurableWriter {
  /** `lastBatchMs` includes the sync and any wait for a compaction; `batchStartedAt` is 0 while no batch is in flight. */
  readonly stats = { rows: 0, lastBatchMs: 0, lastBatchAt: 0, batchStartedAt: 0 };
  private readonly db: Database;
  private readonly throttle: WriterOptions['throttle'];
  private readonly onError: (error: Error) => void;
  private readonly onSynced: (ms: number) => void;
  private readonly urgent: Job[] = [];
  private readonly bulk: Job[] = [];
  private inFlight: Job[] | null = null;
  private onIdle: (() => void)[] = [];
  private failed: Error | null = null;

  constructor(db: Database, { throttle, onError, onSynced }: WriterOptions) {
    this.db = db;
    this.throttle = throttle;
    this.onError = onError;
    this.onSynced = onSynced;
  }

  /** The error that ended all writing, or null. */
  get failure(): Error | null {
    return this.failed;
  }

  /** Urgent jobs become durable in order. `done` never runs inside this call. */
  submit(encode: Job['encode'], done: Job['done']): void {
    this.urgent.push({ bytes: 0, encode, done });
    this.wake();
  }

  /** `submit` as a promise, for all jobs but Raft's. */
  run(encode: Job['encode']): Promise<void> {
    return new Promise((resolve, reject) => {
      this.urgent.push({ bytes: 0, encode, done: (error) => (error === null ? resolve() : reject(error)) });
      this.wakeAfterRaft();
    });
  }

  /** Bulk jobs (snapshot rows, deletions) are ordered among themselves and yield to urgent ones. */
  runBulk(bytes: number, encode: Job['encode']): Promise<void> {
    return new Promise((resolve, reject) => {
      this.bulk.push({ bytes, encode, done: (error) => (error === null ? resolve() : reject(error)) });
      this.wakeAfterRaft();
    });
  }

  /** Resolves when nothing is queued or in flight, after a failure too. */
  drained(): Promise<void> {
    if (this.inFlight === null && this.urgent.length + this.bulk.length === 0) return Promise.resolve();
    return new Promise((resolve) => this.onIdle.push(resolve));
  }

  /** Refuses all later jobs. */
  end(): void {
    this.failed ??= new Error('the storage is closed');
  }

  private wake(): void {
    if (this.failed !== null) setImmediate(() => this.refuse());
    else if (this.inFlight === null) this.start();
  }

  /** Raft submits its next write at the end of the turn. Behind a batch that began earlier, it would wait for one more sync. */
  private wakeAfterRaft(): void {
    setImmediate(() => {
      if (this.urgent.length + this.bulk.length > 0) this.wake();
    });
  }

  private start(): void {
    const { stats } = this;
    const jobs = this.take();
    this.inFlight = jobs;
    stats.batchStartedAt = performance.now();
    try {
      const batch = this.db.batch();
      const sink = new CountingSink(batch);
      for (const job of jobs) job.encode(sink);
      stats.rows += batch.length;
      const write = (): Promise<void> => batch.write({ sync: true });
      const written = this.throttle.admit(sink.bytes)?.then(write) ?? write();
      written.then(
        () => this.finish(jobs),
        (error: unknown) => this.fail(error),
      );
    } catch (error) {
      // Thrown by a closed database or an encoder. `done` must not run inside submit().
      setImmediate(() => this.fail(error));
    }
  }

  private take(): Job[] {
    const jobs = this.urgent.splice(0);
    const limit = jobs.length > 0 ? BULK_BESIDE_URGENT_BYTES : BULK_ALONE_BYTES;
    let bytes = 0;
    let count = 0;
    while (count < this.bulk.length && bytes < limit) bytes += this.bulk[count++]?.bytes ?? 0;
    return count === 0 ? jobs : jobs.concat(this.bulk.splice(0, count));
  }

  private finish(jobs: readonly Job[]): void {
    this.stats.lastBatchAt = performance.now();
    this.stats.lastBatchMs = this.stats.lastBatchAt - this.stats.batchStartedAt;
    this.stats.batchStartedAt = 0;
    this.onSynced(this.stats.lastBatchMs);
    // Jobs that the callbacks submit form one batch, started after the last callback.
    this.inFlight = [];
    for (const job of jobs) job.done(null);
    this.inFlight = null;
    if (this.urgent.length + this.bulk.length > 0) this.wakeAfterRaft();
    else this.announceIdle();
  }

  private fail(cause: unknown): void {
    const reason = messageOf(cause);
    const error = new Error(`writing to disk failed, nothing more will be written: ${reason}`, { cause });
    this.failed = error;
    this.onError(error);
    const jobs = this.inFlight ?? [];
    this.inFlight = null;
    for (const job of jobs) job.done(error);
    this.refuse();
  }

  private refuse(): void {
    for (const job of this.urgent.splice(0).concat(this.bulk.splice(0))) job.done(this.failed);
    this.announceIdle();
  }

  private announceIdle(): void {
    const waiting = this.onIdle;
    this.onIdle = [];
    for (const resolve of waiting) resolve();
  }
}
