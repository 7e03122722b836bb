/**
 * Applies commands that would block the event loop on a worker thread, one at a time. `apply` is
 * pure, so the worker gets the same outcome, and each replica may choose the thread by itself.
 *
 *   1. The command exceeds its budget on the main thread (served-rows.ts). Its group now waits.
 *   2. The worker applies it, and the main thread serves it the rows in short steps.
 *   3. The main thread copies the large messages that the command replaces to the table `former`,
 *      and waits for the disk between batches.
 *   4. The machine stores the other rows at once, as for any command.
 *
 * So the copies are durable before their entry counts as applied. No reader looks for a former
 * content until its message is replaced. The entry is committed, so after a crash or a snapshot it
 * is applied next, and writes the same copies. Only a backup has no log, and must wait for step 4.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Transferable } from 'node:worker_threads';
import type { GroupId } from '../../raft/types.ts';
import { answeringCalls } from '../base/blocking-calls.ts';
import { stopping } from '../base/errors.ts';
import { ServiceThread } from '../base/threads.ts';
import { SHARED, slices } from '../base/time-slices.ts';
import type { Outcome, Rows, Write } from '../contexts/index.ts';
import { unpackCommand } from '../ingest/index.ts';
import type { Storage } from '../storage/index.ts';
import type { LongCommand, LongOutcome, Question } from './long-commands-worker.ts';
import { batchOf } from './served-rows.ts';
import { hashAfterCommand, hashAfterWrite } from './state-hash.ts';

/** Cost of a command on the main thread, in bytes of itself and of the rows that it reads. */
export const COMMAND_COST_MAX = 12 * 1024 * 1024;
/** Copies that wait for the disk. One batch takes them all, which holds the event loop. */
export const UNWRITTEN_BYTES_MAX = 24 * 1024 * 1024;
const DISK_POLL_MS = 5;

type LongStorage = Pick<Storage, 'get' | 'putAhead' | 'pendingBytes' | 'stateHash'>;

export interface Job {
  readonly group: GroupId;
  readonly context: string;
  readonly rows: Rows;
  /** The encoded command. */
  readonly data: Uint8Array;
}

/** An outcome without the rows that are stored already, and the state hash after all rows. */
export interface Decision {
  readonly outcome: Outcome;
  readonly hash: number;
}

/** The rows of a job have changed while it ran. */
export class OutdatedError extends Error {}

export class LongCommands {
  readonly #storage: LongStorage;
  readonly #thread = new ServiceThread<LongCommand, LongOutcome>(
    new URL('./long-commands-worker.ts', import.meta.url),
    'fastpaca-commands',
  );
  /** Jobs that wait or run, and are not outdated. */
  readonly #jobs = new Set<Job>();
  /** A job copies its command for the worker only when the job before it has ended. */
  #queue: Promise<unknown> = Promise.resolve();

  constructor(storage: LongStorage) {
    this.#storage = storage;
  }

  /** Applies the committed entry at `index`, and stores its copies. */
  apply(job: Job, index: number): Promise<Decision> {
    return this.#tracking(job, async () => this.#storeCopies(job, await this.#run(job, index)));
  }

  /** Applies a command that is in no log, and stores nothing. */
  trial(job: Job): Promise<LongOutcome> {
    return this.#tracking(job, () => this.#run(job, undefined));
  }

  /** Fails the group's jobs with OutdatedError; with a context, only those about that context. */
  outdate(group: GroupId, context?: string): void {
    if (this.#jobs.size === 0) return;
    for (const job of this.#jobs) {
      if (job.group === group && (context ?? job.context) === job.context) this.#jobs.delete(job);
    }
  }

  close(): Promise<void> {
    this.#jobs.clear();
    return this.#thread.close(stopping());
  }

  async #tracking<T>(job: Job, work: () => Promise<T>): Promise<T> {
    this.#jobs.add(job);
    try {
      return await work();
    } finally {
      // Any other error of an outdated job may only be a result of that.
      this.#assertCurrent(job);
      this.#jobs.delete(job);
    }
  }

  #assertCurrent(job: Job): void {
    if (!this.#jobs.has(job)) throw new OutdatedError();
  }

  #run(job: Job, index: number | undefined): Promise<LongOutcome> {
    const answer = (question: Question, transfer: Transferable[]) =>
      this.#answer(job, question, transfer);
    const outcome = this.#queue.then(async () => {
      await slices.next(SHARED.entries);
      this.#assertCurrent(job);
      const data = new Uint8Array(unpackCommand(job.data) ?? []);
      return answeringCalls({ client: SHARED.entries, answer }, (channel) =>
        this.#thread.ask({ ...channel, data, index }, [channel.port, data.buffer]),
      );
    });
    // The caller gets the error.
    this.#queue = Promise.allSettled([outcome]).then(() => undefined);
    return outcome;
  }

  #answer(job: Job, question: Question, transfer: Transferable[]): unknown {
    this.#assertCurrent(job);
    const { group, rows } = job;
    if (question.name !== 'rows') return rows[question.name](question.context);
    const { table, context, key, step } = question;
    // Read ahead in the storage, because `rows` takes some gaps for damage.
    const batch = batchOf(rows.get(table, context, key), (distance) => {
      const next = Number(key) + distance * step;
      return step === 0 || next < 0 ? undefined : this.#storage.get(group, table, context, next);
    });
    transfer.push(...batch.map(({ buffer }) => buffer));
    return batch;
  }

  async #storeCopies(job: Job, outcome: LongOutcome): Promise<Decision> {
    const { group, rows, data } = job;
    const storage = this.#storage;
    const writes: Write[] = [];
    this.#assertCurrent(job);
    let hash = hashAfterCommand(storage.stateHash(group), data);
    for (const write of outcome.writes) {
      if (slices.isOver) await slices.next(SHARED.entries);
      if ('value' in write) {
        hash = hashAfterWrite(hash, write);
        writes.push(write);
        continue;
      }
      while (this.#jobs.has(job) && storage.pendingBytes >= UNWRITTEN_BYTES_MAX)
        await sleep(DISK_POLL_MS);
      this.#assertCurrent(job);
      const { seq, ...name } = write;
      const copy = { ...name, value: rows.get('message', name.context, seq) ?? null };
      hash = hashAfterWrite(hash, copy);
      storage.putAhead(group, copy);
    }
    return { outcome: { ...outcome, writes }, hash };
  }
}
