/**
 * Twice a day, in the groups this node leads: has all replicas remove the bytes of expired contexts
 * from their files, and deletes expired id reservations and departures. All leaders begin at the
 * same cluster time, because groups share files. The work follows from replicated rows and that
 * time, so neither a restart nor a new leader postpones it.
 */
import type { GroupId } from '../../raft/types.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { inTurns } from '../base/in-turns.ts';
import { scaled } from '../base/jobs/interval-scale.ts';
import { Job } from '../base/jobs/job.ts';
import { archiveErasure, hasOutdatedDepartures, hasReservationEnded } from '../contexts/index.ts';
import type { ArchiveErasure } from '../contexts/index.ts';
import type { Router } from '../replication/index.ts';
import { listedPages, rowsOf, type Storage } from '../storage/index.ts';
import type { Logger } from '../telemetry/log.ts';
import type { ArchiveControl } from './archive-control.ts';
import type { Erasure } from './erasure.ts';
import { LedGroups } from './led-groups.ts';
import { listPurged, type Purged } from './purged-rows.ts';
import type { Trace } from './replica-cleaner.ts';

const HOUR_MS = 3_600_000;
const PERIOD_MS = 12 * HOUR_MS;
/** A sweep leaves expiries younger than this to the next one, since their rows may still exist. */
const SETTLED_MS = HOUR_MS;
/** The job fails this long after an expiry, so that an operator can act before the day is over. */
const OVERDUE_MS = 19 * HOUR_MS;
const POLL_MS = 5000;
/** Limit on one group's batch. At 100,000 expiries a day, a group has 200 in a period. */
const BATCH_CONTEXTS_MAX = 2000;
const GROUPS_AT_ONCE = 4;
const COMMANDS_AT_ONCE = 8;

export interface SweeperOptions {
  readonly host: {
    isLeader(group: GroupId): boolean;
    status(group: GroupId): { readonly applied: number } | undefined;
  };
  readonly storage: Pick<Storage, 'listed' | 'get'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  readonly erasure: Pick<Erasure, 'checkReplicas'>;
  readonly archive: Pick<ArchiveControl, 'erase' | 'cleanIndex'>;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
  readonly now: () => number;
}

/**
 * The contexts of one group that a sweep cleans. They stay the same until all replicas are clean.
 */
interface Batch {
  readonly contexts: readonly Purged[];
  readonly trace: Trace;
  readonly startedAt: number;
}

export class Sweeper {
  readonly job: Job<'sweeper'>;
  readonly #options: SweeperOptions;
  readonly #groups: LedGroups;
  readonly #batches = new Map<GroupId, Batch>();
  /** Start of the period whose sweep each group has completed. */
  readonly #swept = new Map<GroupId, number>();

  constructor(options: SweeperOptions) {
    this.#options = options;
    this.job = new Job('sweeper', options.logger);
    this.#groups = new LedGroups({
      job: this.job,
      router: options.router,
      atOnce: GROUPS_AT_ONCE,
      leads: (group) => options.host.isLeader(group),
      step: (group) => this.#step(group),
      forget: (group) => this.#batches.delete(group),
      afterPass: (failures) => {
        if (failures.length === 0) this.job.succeeded();
        else this.job.failed(`cannot sweep expired conversations: ${failures.join('; ')}`);
      },
    });
  }

  open(): void {
    this.job.start(async () => {
      while (await this.job.pause(scaled(POLL_MS))) await this.advance();
    });
  }

  /** One step in each group whose sweep is due. */
  async advance(): Promise<void> {
    const period = this.#period();
    const groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);
    await this.#groups.pass(groups.filter((group) => this.#swept.get(group) !== period));
  }

  /** Start of the current period. */
  #period(): number {
    return Math.floor(this.#options.now() / PERIOD_MS) * PERIOD_MS;
  }

  async #step(group: GroupId): Promise<boolean> {
    const period = this.#period();
    if (!(await this.#cleanFiles(group, period - SETTLED_MS))) return false;
    if (!(await this.#forgetIds(group, period))) return false;
    await this.#forgetDepartures(group, period);
    this.#swept.set(group, period);
    return true;
  }

  /** True once nothing is left of the expiries before this time. Throws if that is overdue. */
  async #cleanFiles(group: GroupId, expiredBefore: number): Promise<boolean> {
    const { erasure, archive, logger, now } = this.#options;
    const batch = this.#batches.get(group) ?? (await this.#begin(group, expiredBefore));
    if (batch === null) return true;
    this.#batches.set(group, batch);
    const { isClean, reasons } = await erasure.checkReplicas(batch);
    if (isClean) {
      // Request the index's rebuild first: after `purge_done`, nothing tells that it has their
      // words.
      await this.#eraseInArchive(group, [archiveErasure('words')]);
      void archive.cleanIndex();
      await this.#proposeEach(group, 'purge_done', batch.contexts);
      this.#batches.delete(group);
      const fields = { type: 'swept', group, contexts: batch.contexts.length };
      logger.info(fields, 'expired contexts are gone from the files of all replicas');
      return this.#cleanFiles(group, expiredBefore);
    }
    const overdueBefore = now() - OVERDUE_MS;
    if (batch.contexts.every(({ incarnation }) => incarnation >= overdueBefore)) return false;
    throw new Error(`overdue, held up by ${reasons.join(', ') || 'the rewrite of files'}`);
  }

  async #begin(group: GroupId, expiredBefore: number): Promise<Batch | null> {
    const { host } = this.#options;
    const isDue = ({ incarnation }: Purged): boolean => incarnation < expiredBefore;
    const contexts = await this.#find(group, 'uncleaned', isDue);
    const upTo = host.status(group)?.applied;
    if (contexts.length === 0 || upTo === undefined) return null;
    const trace = { group, upTo, contexts: contexts.map(({ context }) => context), isSweep: true };
    return { contexts, trace, startedAt: performance.now() };
  }

  /** Frees a batch of expired id reservations. Returns true if these were the last. */
  async #forgetIds(group: GroupId, endedBy: number): Promise<boolean> {
    const { storage } = this.#options;
    const contexts = await this.#find(group, 'reserved', ({ context }) =>
      hasReservationEnded(storage.get(group, 'reserved', context, ''), endedBy),
    );
    if (contexts.length === 0) return true;
    // The archive first: it would refuse a new context with an id that only the nodes have freed.
    await this.#eraseInArchive(
      group,
      contexts.map((purged) => archiveErasure('id', purged)),
    );
    await this.#proposeEach(group, 'forget', contexts);
    return contexts.length < BATCH_CONTEXTS_MAX;
  }

  async #forgetDepartures(group: GroupId, endedBy: number): Promise<void> {
    const { storage } = this.#options;
    const rows = rowsOf(storage, group);
    const listed = { group, table: 'departed', limit: BATCH_CONTEXTS_MAX } as const;
    for await (const page of listedPages(storage, listed)) {
      const due = page.filter((context) => hasOutdatedDepartures(rows, context, endedBy));
      const contexts = due.map((context) => ({ context }));
      await this.#proposeEach(group, 'forget_departures', contexts);
    }
  }

  async #eraseInArchive(group: GroupId, erasures: readonly ArchiveErasure[]): Promise<void> {
    if (!(await this.#options.archive.erase(group, erasures)))
      throw new Error('archive_unavailable');
  }

  async #find(
    group: GroupId,
    table: 'uncleaned' | 'reserved',
    isDue: (purged: Purged) => boolean,
  ): Promise<Purged[]> {
    const found: Purged[] = [];
    for await (const purged of listPurged(this.#options.storage, group, table)) {
      if (isDue(purged)) found.push(purged);
      if (found.length === BATCH_CONTEXTS_MAX) break;
    }
    return found;
  }

  async #proposeEach(
    group: GroupId,
    type: 'purge_done' | 'forget' | 'forget_departures',
    contexts: readonly (Purged | Pick<Purged, 'context'>)[],
  ): Promise<void> {
    await inTurns(contexts, COMMANDS_AT_ONCE, (purged) =>
      this.#groups.propose(group, { type, ...purged }),
    );
  }
}
