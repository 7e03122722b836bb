/**
 * Removes the traces of purged contexts from this node's files, when the leader of a group requests it: truncates the
 * group's log and compacts storage. Compaction is expensive, so groups take turns, with pauses of four times the work.
 */
import { Job, reasonOf } from '../base/job.ts';
import type { GroupId } from '../../raft/types.ts';
import type { Logger } from '../telemetry/log.ts';
import { WorkTimer } from './work-timer.ts';

/** Data to remove: all rows of the contexts, and the group's log up to an entry behind all commands about them. */
export interface Trace {
  readonly group: GroupId;
  readonly upTo: number;
  /** At least one. */
  readonly contexts: readonly string[];
}

/**
 * `applied`: has the replica durably applied the log up to `upTo`? `clean`: is every trace gone from its files? The latter
 * also starts the work. It is sent once all replicas have applied, and repeated until the answer is yes.
 */
export interface ErasureQuestion extends Trace {
  readonly ask: 'applied' | 'clean';
}

const POLL_MS = 50;
/** The work is given up, until it is requested again, if the log or a snapshot blocks it for this long. */
const WAIT_MS_MAX = 10_000;
const PAUSE_FACTOR = 4;
const PAUSE_MS_MAX = 60_000;
/** Not below the number of groups. */
const TASKS_MAX = 512;

export interface ReplicaCleanerOptions {
  readonly host: {
    trimLog(group: GroupId, index: number): void;
    status(group: GroupId): { readonly firstIndex: number; readonly fetchingSnapshot: boolean } | undefined;
  };
  readonly storage: {
    durableApplied(group: GroupId): number;
    purgeDeleted(group: GroupId, contexts: readonly string[]): Promise<boolean>;
  };
  readonly logger: Pick<Logger, 'warn'>;
}

interface Task {
  readonly trace: Trace;
  readonly name: string;
  isDone: boolean;
}

export class ReplicaCleaner {
  readonly job: Job;
  private readonly options: ReplicaCleanerOptions;
  /** The newest task of each group, oldest first. */
  private readonly tasks = new Map<GroupId, Task>();
  private readonly work = new WorkTimer();

  constructor(options: ReplicaCleanerOptions) {
    this.options = options;
    this.job = new Job('erasure', options.logger);
  }

  /** Stops after the current step. */
  close(): Promise<void> {
    return this.job.close();
  }

  answer({ ask, ...trace }: ErasureQuestion): boolean {
    const { host, storage } = this.options;
    if (this.job.isClosed || host.status(trace.group) === undefined || storage.durableApplied(trace.group) < trace.upTo) return false;
    return ask === 'applied' || this.isClean(trace);
  }

  private isClean(trace: Trace): boolean {
    const name = JSON.stringify([trace.upTo, trace.contexts]);
    const known = this.tasks.get(trace.group);
    if (known?.name === name) return known.isDone;
    if (known === undefined && this.tasks.size >= TASKS_MAX) return false;
    // Moves to the end of the queue, or a group with steady purges would block the others.
    this.tasks.delete(trace.group);
    this.tasks.set(trace.group, { trace, name, isDone: false });
    this.job.start(() => this.run());
    return false;
  }

  private async run(): Promise<void> {
    for (let task = this.next(); task !== undefined && !this.job.isClosed; task = this.next()) {
      try {
        task.isDone = await this.clean(task.trace);
        if (task.isDone) this.job.succeeded();
      } catch (error) {
        // The replica was removed or is damaged, or the disk failed, which ends the node.
        this.options.logger.warn({ type: 'erasure_failed', group: task.trace.group, reason: String(error) }, 'could not remove traces of purged contexts, will retry');
        this.job.failed(`cannot clean the files of group ${task.trace.group}: ${reasonOf(error)}`);
      }
      // The next request starts a failed task again.
      if (!task.isDone && this.tasks.get(task.trace.group) === task) this.tasks.delete(task.trace.group);
      await this.job.pause(Math.min(PAUSE_MS_MAX, this.work.take() * PAUSE_FACTOR));
    }
  }

  private next(): Task | undefined {
    return [...this.tasks.values()].find(({ isDone }) => !isDone);
  }

  private async clean({ group, upTo, contexts }: Trace): Promise<boolean> {
    const { host, storage } = this.options;
    const deadline = performance.now() + WAIT_MS_MAX;
    while (!this.job.isClosed && performance.now() < deadline) {
      const status = host.status(group);
      if (status === undefined) return false;
      if (status.firstIndex <= upTo) host.trimLog(group, upTo);
      else if (!status.fetchingSnapshot && (await this.work.measure(() => storage.purgeDeleted(group, contexts)))) return true;
      await this.job.pause(POLL_MS);
    }
    return false;
  }
}
