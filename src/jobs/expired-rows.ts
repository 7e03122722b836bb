/**
 * Deletes the rows of expired contexts, on the replicas and in the archive, in the groups this node
 * leads. It is apart from erasure.ts, so that no number of expiries holds up a requested erasure.
 */
import type { GroupId } from '../../raft/types.ts';
import { scaled } from '../base/jobs/interval-scale.ts';
import { Job, type JobLog } from '../base/jobs/job.ts';
import { archiveErasure, ERASED_TABLES } from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import type { Storage } from '../storage/index.ts';
import type { ArchiveControl } from './archive-control.ts';
import { LedGroups } from './led-groups.ts';
import { listPurged, purgeSteps, type Purged } from './purged-rows.ts';

const GROUPS_AT_ONCE = 4;
const RETRY_MS = 5000;
/** Beyond this, a group's further contexts keep their rows until the archive is back. */
const WAITING_PER_GROUP_MAX = 1000;

export interface ExpiredRowsOptions {
  readonly leads: (group: GroupId) => boolean;
  readonly storage: Pick<Storage, 'listed' | 'get' | 'keys'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  readonly archive: Pick<ArchiveControl, 'erase'>;
  readonly logger: JobLog;
}

export class ExpiredRows {
  readonly job: Job<'expired_rows'>;
  readonly #options: ExpiredRowsOptions;
  readonly #groups: LedGroups;
  /** Incarnations of the contexts that only the archive still has, which a retry need not scan. */
  readonly #waiting = new Map<GroupId, Map<string, number>>();

  constructor(options: ExpiredRowsOptions) {
    this.#options = options;
    this.job = new Job('expired_rows', options.logger);
    this.#groups = new LedGroups({
      job: this.job,
      router: options.router,
      atOnce: GROUPS_AT_ONCE,
      leads: options.leads,
      step: (group) => this.#deleteIn(group),
      forget: (group) => this.#waiting.delete(group),
      afterPass: async (failures) => {
        if (failures.length === 0) return this.job.succeeded();
        this.job.failed(`cannot delete expired conversations: ${failures.join(', ')}`);
        await this.job.pause(scaled(RETRY_MS));
      },
    });
  }

  /** This node became leader of the group, or applied an expiry in it. */
  check(group: GroupId): void {
    this.#groups.add(group);
  }

  /**
   * Deletes a group's expired rows. The replicas do not wait for the archive, whose refusal is
   * thrown at the end.
   */
  async #deleteIn(group: GroupId): Promise<true> {
    const { storage, archive } = this.#options;
    const before = this.#waiting.get(group);
    const waiting = new Map<string, number>();
    let isArchiveUp = true;
    for await (const purged of listPurged(storage, group, 'expired')) {
      if (!this.#groups.leads(group) || waiting.size === WAITING_PER_GROUP_MAX) break;
      const { context, incarnation } = purged;
      if (before?.get(context) !== incarnation) await this.#deleteRows(group, purged);
      isArchiveUp &&= await archive.erase(group, [archiveErasure('context', purged)]);
      if (isArchiveUp) await this.#groups.propose(group, { type: 'purge_defer', ...purged });
      else waiting.set(context, incarnation);
    }
    this.#waiting.set(group, waiting);
    if (!isArchiveUp) throw new Error('archive_unavailable');
    return true;
  }

  async #deleteRows(group: GroupId, purged: Purged): Promise<void> {
    const steps = purgeSteps(this.#options.storage, purged, { group, tables: ERASED_TABLES });
    for await (const step of steps) await this.#groups.propose(group, step);
  }
}
