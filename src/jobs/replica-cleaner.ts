/**
 * Removes the traces of purged contexts from this node's files, when the leader of a group requests it: truncates the
 * group's log and compacts storage. Groups share files, so they are compacted in batches. Steady erasures get a fifth of the time.
 */
import { scaled } from '../base/jobs/interval-scale.ts';
import { Job, reasonOf } from '../base/jobs/job.ts';
import type { GroupId } from '../../raft/types.ts';
import type { Storage } from '../storage/index.ts';
import type { Logger } from '../telemetry/log.ts';

/** Data to remove: all rows of the contexts, and the group's log up to an entry behind all commands about them. */
export interface Trace {
  readonly group: GroupId;
  readonly upTo: number;
  /** An empty list means all data of a former replica of the group. */
  readonly contexts: readonly string[];
  /** Of expired contexts, for which nobody waits. */
  readonly isSweep?: boolean;
}

/**
 * `applied`: has the replica durably applied the log up to `upTo`? `clean`: is every trace gone from its files? The latter
 * also starts the work. It is sent once all replicas have applied, and repeated until the answer is yes.
 */
export interface ErasureQuestion extends Trace {
  readonly ask: 'applied' | 'clean';
}

/** A batch starts once no request has joined it for this long. Above the interval at which leaders ask. */
const GATHER_MS = 600;
/** Bounds the work that a shutdown waits for, and that an opened snapshot makes void. */
const BATCH_GROUPS_MAX = 16;
const PAUSE_FACTOR = 4;
/** Work that needs no pause after a quiet time. */
const BURST_MS = 30_000;
const PAUSE_MS_MAX = 60_000;

export interface ReplicaCleanerOptions {
  readonly host: {
    trimLog(group: GroupId, index: number): void;
    status(group: GroupId): { readonly firstIndex: number; readonly fetchingSnapshot: boolean } | undefined;
  };
  readonly storage: Pick<Storage, 'durableApplied' | 'purgeDeleted'>;
  readonly logger: Pick<Logger, 'warn'>;
  /** Deletes this node's copies outside its store. No trace counts as removed while it fails. */
  readonly deleteCopies?: (() => Promise<void>) | undefined;
}

interface Task {
  readonly trace: Trace;
  readonly name: string;
  isDone: boolean;
}

export class ReplicaCleaner {
  readonly job: Job<'replica_cleaner'>;
  private readonly options: ReplicaCleanerOptions;
  /** The newest task of each group, oldest first. */
  private readonly tasks = new Map<GroupId, Task>();
  /** When the work so far and its pauses would end, had none been skipped. */
  private paidUntil = 0;

  constructor(options: ReplicaCleanerOptions) {
    this.options = options;
    this.job = new Job('replica_cleaner', options.logger);
  }

  answer({ ask, ...trace }: ErasureQuestion): boolean {
    const { host, storage } = this.options;
    if (this.job.isClosed) return false;
    if (trace.contexts.length === 0) return host.status(trace.group) === undefined && this.isClean(trace);
    if (host.status(trace.group) === undefined || storage.durableApplied(trace.group) < trace.upTo) return false;
    if (ask === 'clean') host.trimLog(trace.group, trace.upTo);
    return ask === 'applied' || this.isClean(trace);
  }

  private isClean(trace: Trace): boolean {
    const name = JSON.stringify([trace.upTo, trace.contexts]);
    const known = this.tasks.get(trace.group);
    if (known?.name === name) return known.isDone;
    // Moves to the end of the queue, or a group with steady purges would block the others.
    this.tasks.delete(trace.group);
    this.tasks.set(trace.group, { trace, name, isDone: false });
    this.job.start(() => this.run());
    return false;
  }

  private async run(): Promise<void> {
    for (let batch = await this.gather(); batch.length > 0; batch = await this.gather()) {
      const startedAt = performance.now();
      try {
        await this.clean(batch);
      } catch (error) {
        // A replica is damaged, or the disk failed, which ends the node.
        const groups = batch.map(({ trace }) => trace.group);
        this.options.logger.warn({ type: 'erasure_failed', groups, reason: String(error) }, 'could not remove traces of purged contexts, will retry');
        this.job.failed(`cannot clean the files of group ${groups.join(', ')}: ${reasonOf(error)}`);
      }
      // The next request starts a failed task again.
      for (const task of batch) if (!task.isDone && this.tasks.get(task.trace.group) === task) this.tasks.delete(task.trace.group);
      await this.rest(startedAt);
    }
  }

  /** The oldest open tasks; none after `close`. */
  private async gather(): Promise<Task[]> {
    const open = (): Task[] => [...this.tasks.values()].filter(({ isDone }) => !isDone);
    for (let count = 0; count < open().length && count < BATCH_GROUPS_MAX; ) {
      count = open().length;
      await this.job.pause(scaled(GATHER_MS));
    }
    const tasks = open();
    // Neighbouring groups share files. None starves, since a sweep ends.
    if (tasks[0]?.trace.isSweep === true) tasks.sort((a, b) => a.trace.group - b.trace.group);
    return this.job.isClosed ? [] : tasks.slice(0, BATCH_GROUPS_MAX);
  }

  private async clean(batch: readonly Task[]): Promise<void> {
    const { host, storage, deleteCopies } = this.options;
    const ready = batch.filter(({ trace: { group, upTo, contexts } }) => {
      const status = host.status(group);
      if (contexts.length === 0) return status === undefined;
      return status !== undefined && status.firstIndex > upTo && !status.fetchingSnapshot;
    });
    const clean = await storage.purgeDeleted(ready.map(({ trace }) => trace));
    await deleteCopies?.();
    for (const task of ready) task.isDone = clean.includes(task.trace.group);
    if (clean.length > 0) this.job.succeeded();
  }

  private async rest(startedAt: number): Promise<void> {
    const now = performance.now();
    const creditMs = BURST_MS * PAUSE_FACTOR;
    const paidUntil = Math.max(this.paidUntil, startedAt) + (now - startedAt) * (1 + PAUSE_FACTOR);
    this.paidUntil = Math.min(paidUntil, now + creditMs + PAUSE_MS_MAX);
    await this.job.pause(scaled(this.paidUntil - now - creditMs));
  }
}
