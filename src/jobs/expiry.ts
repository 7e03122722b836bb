/**
 * Ends contexts and drafts whose ttl has passed, in the groups this node leads. The command itself decides, so an earlier
 * write keeps them alive. There are no timers per context; an unchanged group is not read again before its next expiry.
 */
import { inTurns } from '../base/in-turns.ts';
import { scaled } from '../base/jobs/interval-scale.ts';
import { Job, reasonOf } from '../base/jobs/job.ts';
import { messageOf } from '../base/errors.ts';
import type { GroupId } from '../../raft/types.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import { JOBS, slices } from '../base/time-slices.ts';
import { decodeConfig, draftDueAt, expiresAt, listAside, listDrafts, readDraft, type Draft, type Reply } from '../contexts/index.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';
import type { Indexes } from '../catalog/index.ts';
import { headerOf, rowsOf, type Storage } from '../storage/index.ts';
import type { Logger } from '../telemetry/log.ts';

const SCAN_INTERVAL_MS = 5000;
/** Groups scanned at a time, so that their deletions of drafts share a sync. */
const GROUPS_AT_ONCE = 8;
/** Contexts read at once. */
const PAGE = 100;
/** Renewals that are remembered. A draft whose renewal was evicted expires by its last chunk. */
const RENEWALS_MAX = 50_000;

export interface ExpiryOptions {
  readonly host: {
    groups(): readonly GroupId[];
    isLeader(group: GroupId): boolean;
    status(group: GroupId): { readonly applied: number } | undefined;
  };
  readonly storage: Pick<Storage, 'listed' | 'get'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  /** Without them, each scan reads all contexts with a ttl. */
  readonly indexes?: Pick<Indexes, 'update' | 'due'>;
  readonly logger: Pick<Logger, 'warn'>;
  readonly now: () => number;
  /** For tests. */
  readonly scanIntervalMs?: number;
}

/** Result of a full scan: while the group stays at `applied`, nothing expires before `dueAt`. */
interface Scan {
  readonly applied: number;
  readonly dueAt: number;
}

export class Expiry {
  /** Its backlog counts the groups that the current pass has not scanned. */
  readonly job: Job;
  private readonly options: ExpiryOptions;
  private readonly scans = new Map<GroupId, Scan>();
  /** Time of the last renewal by `draft/context`, oldest first. Every replica notes it, so a new leader knows it. */
  private readonly renewals = new Map<string, number>();

  constructor(options: ExpiryOptions) {
    this.options = options;
    this.job = new Job('expiry', options.logger);
  }

  open(): void {
    this.job.start(() => this.run());
  }

  /** Counts the draft's ttl from now. This only delays a proposal, so replicas need not agree on it. */
  renewDraft(context: string, id: string): void {
    const key = `${id}/${context}`;
    this.renewals.delete(key);
    this.renewals.set(key, this.options.now());
    if (this.renewals.size > RENEWALS_MAX) this.renewals.delete(this.renewals.keys().next().value ?? '');
  }

  /** 0 unless the draft is open and was renewed. */
  private renewedUntil(context: string, id: string, draft: Draft | null): number {
    const at = this.renewals.get(`${id}/${context}`);
    return at === undefined || draft?.state !== 'open' ? 0 : at + draft.ttlSeconds * 1000;
  }

  private async run(): Promise<void> {
    while (!this.job.isClosed) {
      await this.scanAll();
      await this.job.pause(this.options.scanIntervalMs ?? scaled(SCAN_INTERVAL_MS));
    }
  }

  private async scanAll(): Promise<void> {
    const { host, logger } = this.options;
    const groups = host.groups().filter((group) => group < GROUP_COUNT && host.isLeader(group));
    let left = groups.length;
    this.job.setBacklog(left);
    await inTurns(groups, GROUPS_AT_ONCE, async (group) => {
      try {
        if (!this.job.isClosed && host.isLeader(group)) await this.scan(group);
      } catch (error) {
        // No leader, a full disk, or a removed replica: the next scan tries again.
        logger.warn({ type: 'expiry_waits', group, reason: messageOf(error) }, 'could not end expired contexts, will retry');
        if (host.isLeader(group)) return this.job.failed(`group ${group}: ${reasonOf(error)}`);
      }
      this.job.setBacklog(--left);
    });
    if (left === 0) this.job.succeeded();
  }

  private async scan(group: GroupId): Promise<void> {
    const { host, now } = this.options;
    const applied = host.status(group)?.applied ?? 0;
    const last = this.scans.get(group);
    if (last !== undefined && last.applied === applied && now() < last.dueAt) return;
    this.scans.delete(group);
    const dueAt = Math.min(await this.expireContexts(group), await this.visit(group, 'draft', (context) => this.expireDrafts(group, context)));
    if (!this.job.isClosed) this.scans.set(group, { applied, dueAt });
  }

  /** Returns when the next context is due. */
  private async expireContexts(group: GroupId): Promise<number> {
    const { storage, indexes, now } = this.options;
    // A group without a ttl needs no update of its indexes.
    if ((await storage.listed(group, 'expiring', { limit: 1 })).length === 0) return Number.POSITIVE_INFINITY;
    const index = (await indexes?.update([group]))?.get(group);
    if (indexes === undefined || index === undefined) return this.visit(group, 'expiring', (context) => this.expireContext(group, context));
    const dueAt = await index.earliest('expiry');
    for await (const context of indexes.due('expiry', [group], now())) {
      if (this.job.isClosed) break;
      await this.expireContext(group, context);
    }
    return dueAt;
  }

  /** Calls `expire` for each context listed in the table; it returns when the context is due. Returns the earliest of these times. */
  private async visit(group: GroupId, table: 'expiring' | 'draft', expire: (context: string) => Promise<number>): Promise<number> {
    let dueAt = Number.POSITIVE_INFINITY;
    for (let after: string | undefined; !this.job.isClosed; ) {
      const page: readonly string[] = await this.options.storage.listed(group, table, { ...(after === undefined ? {} : { after }), limit: PAGE });
      for (const context of page) {
        if (slices.isOver) await slices.next(JOBS);
        if (this.job.isClosed) break;
        dueAt = Math.min(dueAt, await expire(context));
      }
      after = page.at(-1);
      // A page of drafts has a context once, whatever the number of its rows.
      if (after === undefined || (table === 'expiring' && page.length < PAGE)) break;
    }
    return dueAt;
  }

  private async expireContext(group: GroupId, context: string): Promise<number> {
    const endsAt = this.endsAt(group, context);
    if (this.options.now() < endsAt) return endsAt;
    const rows = rowsOf(this.options.storage, group);
    const isRenewed = (id: string): boolean => this.renewedUntil(context, id, readDraft(rows, context, id)) > this.options.now();
    if (!listDrafts(rows, context).open.some(isRenewed)) await this.options.router.propose(group, encodeForCluster(this.options.router, { type: 'expire', context }), 'essential');
    return endsAt;
  }

  /** Ends the drafts that are due, and deletes those that ended a while ago. */
  private async expireDrafts(group: GroupId, context: string): Promise<number> {
    const { storage, router, now } = this.options;
    const rows = rowsOf(storage, group);
    const { open, ended } = listDrafts(rows, context);
    let dueAt = Number.POSITIVE_INFINITY;
    for (const id of [...ended, ...open, ...listAside(rows, context)]) {
      const draft = readDraft(rows, context, id);
      const endsAt = draft === null ? dueAt : Math.max(draftDueAt(draft), this.renewedUntil(context, id, draft));
      dueAt = Math.min(dueAt, endsAt);
      for (let isLeft = now() >= endsAt; isLeft && !this.job.isClosed; ) {
        const reply = (await router.propose(group, encodeForCluster(router, { type: 'draft_end', context, draft: id, reason: 'expired' }), 'essential')) as Reply;
        isLeft = reply.ok && reply.type === 'draft_end' && reply.isLeft;
      }
    }
    return dueAt;
  }

  /** Milliseconds since the epoch; infinite if the context does not expire. */
  private endsAt(group: GroupId, context: string): number {
    const { storage } = this.options;
    const header = headerOf(storage, group, context);
    const config = decodeConfig(storage.get(group, 'config', context, ''));
    return header === null ? Number.POSITIVE_INFINITY : expiresAt(header, config);
  }
}
