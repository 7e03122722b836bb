/**
 * Deletes the rows of expired contexts, on the replicas and in the archive, in the groups this node
 * leads. It is apart from erasure.ts, so that no number of expiries holds up a requested erasure.
 */
import type { GroupId } from '../../raft/types.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { inTurns } from '../base/in-turns.ts';
import { Job, reasonOf, type JobLog } from '../base/job.ts';
import {
  archiveErasure,
  encodeCommand,
  ERASED_TABLES,
  RETENTION_FORMAT,
  type Command,
} from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import type { Storage } from '../storage/index.ts';
import type { ArchiveControl } from './archive-control.ts';
import { listPurged, purgeSteps, type Purged } from './purged-rows.ts';

const GROUPS_AT_ONCE = 4;
const RETRY_MS = 5000;
/** Beyond this, a group's further contexts keep their rows until the archive is back. */
const WAITING_PER_GROUP_MAX = 1000;

export interface ExpiredRowsOptions {
  readonly leads: (group: GroupId) => boolean;
  readonly storage: Pick<Storage, 'listed' | 'get' | 'keys'>;
  readonly router: Pick<Router, 'propose'>;
  readonly archive: Pick<ArchiveControl, 'erase'>;
  readonly logger: JobLog;
}

export class ExpiredRows {
  readonly job: Job;
  readonly #options: ExpiredRowsOptions;
  readonly #queue = new Set<GroupId>();
  /** Incarnations of the contexts that only the archive still has, which a retry need not scan. */
  readonly #waiting = new Map<GroupId, Map<string, number>>();

  constructor(options: ExpiredRowsOptions) {
    this.#options = options;
    this.job = new Job('expiry', options.logger);
  }

  /** This node became leader of the group, or applied an expiry in it. */
  check(group: GroupId): void {
    if (group >= GROUP_COUNT) return;
    this.#queue.add(group);
    this.job.start(() => this.#run());
  }

  async #run(): Promise<void> {
    // `check` is called while an entry is applied, which must end first.
    await this.job.pause(0);
    while (this.#queue.size > 0 && !this.job.isClosed) {
      const reasons = new Set<string>();
      await inTurns([...this.#queue], GROUPS_AT_ONCE, async (group) => {
        this.#queue.delete(group);
        const obstacle = await this.#deleteIn(group).catch(reasonOf);
        if (obstacle === null || !this.#leads(group)) return void this.#waiting.delete(group);
        reasons.add(obstacle);
        this.#queue.add(group);
      });
      if (reasons.size === 0) {
        this.job.succeeded();
        continue;
      }
      this.job.failed(`cannot delete expired conversations: ${[...reasons].join(', ')}`);
      await this.job.pause(RETRY_MS);
    }
  }

  /** Returns the archive's refusal, if there is one. The replicas' rows do not wait for it. */
  async #deleteIn(group: GroupId): Promise<string | null> {
    const { storage, archive } = this.#options;
    const before = this.#waiting.get(group);
    const waiting = new Map<string, number>();
    let refusal: string | null = null;
    for await (const purged of listPurged(storage, group, 'expired')) {
      if (!this.#leads(group) || waiting.size === WAITING_PER_GROUP_MAX) break;
      const { context, incarnation } = purged;
      if (before?.get(context) !== incarnation) await this.#deleteRows(group, purged);
      if (refusal === null && !(await archive.erase(group, [archiveErasure('context', purged)])))
        refusal = 'archive_unavailable';
      if (refusal === null) await this.#propose(group, { type: 'purge_defer', ...purged });
      else waiting.set(context, incarnation);
    }
    this.#waiting.set(group, waiting);
    return refusal;
  }

  async #deleteRows(group: GroupId, purged: Purged): Promise<void> {
    const steps = purgeSteps(this.#options.storage, purged, { group, tables: ERASED_TABLES });
    for await (const step of steps) await this.#propose(group, step);
  }

  async #propose(group: GroupId, command: Command): Promise<void> {
    if (!this.#leads(group)) throw new Error('this node does not lead the group any more');
    await this.#options.router.propose(
      group,
      encodeCommand(command, RETENTION_FORMAT),
      'essential',
    );
  }

  #leads(group: GroupId): boolean {
    return !this.job.isClosed && this.#options.leads(group);
  }
}
