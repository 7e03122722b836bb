/**
 * Completes purges and erasures in the groups this node leads: deletes the rows of purged contexts, and the content of erased
 * messages, through the log; erases both in the archive; waits until every replica has removed them from its files; and then
 * proposes `purge_done` or `erase_done`. The contexts are listed in replicated state, so a new leader continues. Groups take turns.
 */
import { scaled } from '../base/jobs/interval-scale.ts';
import { Job, reasonOf } from '../base/jobs/job.ts';
import type { GroupStatus } from '../../raft/options.ts';
import type { GroupId, NodeId, ReplicaId } from '../../raft/types.ts';
import { archiveErasure, ERASED_TABLES, incarnationOf, requestErasures, type ArchiveErasure, type Command, type ErasedRange, type Table } from '../contexts/index.ts';
import { ApiError } from '../base/errors.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';
import { headerOf, type Storage } from '../storage/index.ts';
import type { Logger } from '../telemetry/log.ts';
import type { ArchiveControl } from './archive-control.ts';
import { PeerRequests, RequestKind, type PeerNetwork } from '../transport/index.ts';
import { LedGroups } from './led-groups.ts';
import { eraseMessages, type ErasedRows } from './message-erasure.ts';
import { purgeSteps, type Purged } from './purged-rows.ts';
import { ReplicaCleaner, type ErasureQuestion, type ReplicaCleanerOptions, type Trace } from './replica-cleaner.ts';

/** Contexts whose traces the replicas remove together. */
const ROUND_CONTEXTS_MAX = 64;
/** Contexts whose messages are erased while a round is under way; more wait for the next one. */
const LISTED_MAX = 1000;
const RETRY_MS = 500;
const REQUEST_MS = 2000;
/** A group without progress for this long is reported. */
const HELD_UP_MS = 10_000;
/** Replicas clean many groups in turn, so a round may take this long before they count as an obstacle. */
const CLEANING_MS = 3_600_000;

export interface ErasureOptions extends Pick<ReplicaCleanerOptions, 'deleteCopies'> {
  readonly self: NodeId;
  readonly host: {
    isLeader(group: GroupId): boolean;
    trimLog(group: GroupId, index: number): void;
    status(group: GroupId): Pick<GroupStatus, 'applied' | 'conf' | 'firstIndex' | 'fetchingSnapshot'> | undefined;
  };
  readonly storage: ReplicaCleanerOptions['storage'] & ErasedRows & Pick<Storage, 'listed'>;
  readonly router: Pick<Router, 'barrier' | 'propose' | 'hasFormat'>;
  readonly network: Pick<PeerNetwork, 'request' | 'handle' | 'isUp'>;
  readonly nodeOf: (group: GroupId, replica: ReplicaId) => NodeId | undefined;
  /** Nodes whose disks may have traces of former replicas. */
  readonly mayHaveHosted: (group: GroupId) => readonly NodeId[];
  readonly archive: Pick<ArchiveControl, 'isInUse' | 'erase' | 'cleanIndex'>;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
  /** For tests. */
  readonly retryMs?: number;
  readonly heldUpMs?: number;
}

/** By context: the life that the erasure belongs to, and the ranges of one that goes on; none for a purged one. */
type Erasures = Map<string, { readonly incarnation: number; readonly ranges?: readonly ErasedRange[] }>;

interface Round {
  readonly trace: Trace;
  readonly erasures: Erasures;
  /** Those of them that the archive still has. */
  readonly inArchive: Erasures;
  /** Erasures since the round began that the archive still has. The next round repeats and completes them. */
  readonly later: Erasures;
  /** Results of `stateOf` whose erasure has begun. */
  readonly seen: Set<string>;
  /** The erasures whose rows are replaced. */
  readonly replaced: Erasures;
  readonly startedAt: number;
  isArchiveErased: boolean;
  isIndexClean: boolean;
}

interface Obstacle {
  readonly reasons: readonly string[];
  readonly since: number;
}

export class Erasure {
  private readonly options: ErasureOptions;
  readonly job: Job;
  private readonly cleaner: ReplicaCleaner;
  /** A second one, so that a requested erasure waits neither in the queue of a sweep nor for its pauses. */
  private readonly sweepCleaner: ReplicaCleaner;
  private readonly requests: PeerRequests<ErasureQuestion, { readonly isTrue: boolean }>;
  private readonly groups: LedGroups;
  /** Groups with new purges or erasures. */
  private readonly fresh = new Set<GroupId>();
  /** A round stays the same until all replicas are clean, or their work would never end. */
  private readonly rounds = new Map<GroupId, Round>();
  private readonly obstacles = new Map<GroupId, Obstacle>();
  /** Contexts that each group listed last. */
  private readonly backlogs = new Map<GroupId, number>();
  /** Reasons in the last log line. */
  private reported = '';

  constructor(options: ErasureOptions) {
    this.options = options;
    this.job = new Job('erasure', options.logger);
    this.groups = new LedGroups({
      job: this.job,
      router: options.router,
      atOnce: 1,
      leads: (group) => options.host.isLeader(group),
      step: (group) => this.tryStep(group),
      forget: (group) => {
        this.rounds.delete(group);
        this.obstacles.delete(group);
        this.backlogs.delete(group);
      },
      afterPass: async () => {
        this.report();
        if (!this.groups.isEmpty) await this.job.pause(options.retryMs ?? scaled(RETRY_MS));
      },
    });
    this.cleaner = new ReplicaCleaner(options);
    this.sweepCleaner = new ReplicaCleaner(options);
    this.job.addParts(this.cleaner.job, this.sweepCleaner.job);
    this.requests = new PeerRequests(options.network, RequestKind.erase, (question) => ({ isTrue: this.answer(question) }));
  }

  async close(): Promise<void> {
    await Promise.all([this.job.close(), this.cleaner.job.close(), this.sweepCleaner.job.close()]);
  }

  /** This node became leader of the group, or applied a purge in it. */
  check(group: GroupId): void {
    if (!this.groups.leads(group)) return;
    this.fresh.add(group);
    this.groups.add(group);
  }

  private async tryStep(group: GroupId): Promise<boolean> {
    try {
      return await this.step(group);
    } catch (error) {
      // No leader, a full disk, or a removed replica: retried here or by another leader.
      if (!(error instanceof ApiError)) this.options.logger.warn({ type: 'erasure_failed', group, err: error }, 'could not erase, will retry');
      this.setObstacle(group, [reasonOf(error)]);
      return false;
    }
  }

  /** Returns true when there is nothing left to do for the group here. */
  private async step(group: GroupId): Promise<boolean> {
    const { archive, logger } = this.options;
    const round = this.rounds.get(group) ?? (await this.begin(group));
    if (round === null) return true;
    this.rounds.set(group, round);
    if (this.fresh.delete(group)) await this.takeLater(group, round);
    await this.eraseArchive(group, round.later);
    if (!round.isArchiveErased && (await this.eraseArchive(group, round.inArchive))) {
      round.isArchiveErased = await archive.erase(group, [archiveErasure('words')]);
      // Not awaited, so that many groups share one rebuild.
      if (round.isArchiveErased) void archive.cleanIndex().then(() => (round.isIndexClean = true));
    }
    const { isClean, reasons } = await this.checkReplicas(round);
    this.setObstacle(group, round.isArchiveErased ? reasons : [...reasons, 'the archive']);
    if (!isClean || !round.isIndexClean) return false;
    // Never repeated: once a purge is done, its id may be restored and purged again.
    this.rounds.delete(group);
    for (const [context, { incarnation, ranges }] of round.erasures) {
      await this.proposeDone(group, ranges === undefined ? { type: 'purge_done', context, incarnation } : { type: 'erase_done', context, incarnation, version: Math.max(0, ...ranges.map(({ version }) => version)) });
    }
    if (this.reported === '') this.job.succeeded();
    logger.info({ type: 'erased', group, contexts: round.erasures.size }, 'purged contexts and erased messages are gone from all replicas');
    // The group may have more contexts than one round.
    return false;
  }

  /** Deletes all rows of the group's purged contexts; null if there are none. */
  private async begin(group: GroupId): Promise<Round | null> {
    const { host, router } = this.options;
    this.fresh.delete(group);
    if ((await this.listed(group)).length === 0) return null;
    // Rows can only be listed in full once all earlier commands are applied.
    if (!(await router.barrier(group))) throw new ApiError('raft_unavailable', 'the group has no leader');
    const listed = await this.listed(group);
    const contexts = listed.slice(0, ROUND_CONTEXTS_MAX);
    if (contexts.length === 0) return null;
    const erasures: Erasures = new Map();
    const seen = new Set(contexts.map((context) => this.stateOf(group, context)));
    for (const context of contexts) {
      const erasure = await this.eraseMessages(group, context);
      if (erasure.ranges === undefined) await this.deleteRows(group, { context, incarnation: erasure.incarnation }, ERASED_TABLES);
      erasures.set(context, erasure);
    }
    for (const context of listed.slice(ROUND_CONTEXTS_MAX)) await this.moveCosts(group, context);
    return { trace: { group, upTo: host.status(group)?.applied ?? 0, contexts }, erasures, inArchive: new Map(erasures), later: new Map(), seen, replaced: new Map(erasures), startedAt: performance.now(), isArchiveErased: false, isIndexClean: false };
  }

  /** A round may wait for nodes and disks for long. Further content must not stay readable until then. */
  private async takeLater(group: GroupId, { later, seen, replaced }: Round): Promise<void> {
    for (const context of await this.listed(group)) {
      const state = this.stateOf(group, context);
      if (seen.has(state)) continue;
      const erasure = await this.eraseMessages(group, context, replaced);
      later.set(context, erasure);
      replaced.set(context, erasure);
      await this.moveCosts(group, context);
      seen.add(state);
    }
  }

  /** The calls of a purged context are in no sum until their rows are deleted, which moves them to the ledger. So they wait for no round. */
  private async moveCosts(group: GroupId, context: string): Promise<void> {
    const header = headerOf(this.options.storage, group, context);
    if (header?.status === 'purged') await this.deleteRows(group, { context, incarnation: incarnationOf(header) }, ['cost']);
  }

  /** Changes with each purge or erasure: during a round, the list of a context's erasures only grows. */
  private stateOf(group: GroupId, context: string): string {
    const { storage } = this.options;
    return `${headerOf(storage, group, context)?.status} ${storage.get(group, 'purging', context, '')?.length} ${context}`;
  }

  private async listed(group: GroupId): Promise<readonly string[]> {
    const contexts = await this.options.storage.listed(group, 'purging', { limit: LISTED_MAX });
    this.backlogs.set(group, contexts.length);
    return contexts;
  }

  /** No ranges if the context is purged. */
  private async eraseMessages(group: GroupId, context: string, replaced?: Erasures): Promise<{ incarnation: number; ranges?: readonly ErasedRange[] }> {
    const { storage } = this.options;
    const header = headerOf(storage, group, context);
    const incarnation = header === null ? 0 : incarnationOf(header);
    if (header?.status === 'purged') return { incarnation };
    const earlier = replaced?.get(context);
    const done = earlier?.incarnation === incarnation ? (earlier.ranges ?? []) : [];
    return { incarnation, ranges: await eraseMessages({ storage, group, context, done, propose: (command) => this.groups.propose(group, { ...command, incarnation }) }) };
  }

  private async deleteRows(group: GroupId, purged: Purged, tables: readonly Table[]): Promise<void> {
    for await (const step of purgeSteps(this.options.storage, purged, { group, tables })) await this.groups.propose(group, step);
  }

  /** Unlike a step, the end of a round is also sent to a new leader. */
  private async proposeDone(group: GroupId, command: Command): Promise<void> {
    const { router } = this.options;
    await router.propose(group, encodeForCluster(router, command), 'essential');
  }

  /** Takes the contexts that are done out of `erasures`, and returns whether all are. */
  private async eraseArchive(group: GroupId, erasures: Erasures): Promise<boolean> {
    const { archive, storage } = this.options;
    if (erasures.size > 0 && !(await archive.isInUse())) erasures.clear();
    for (const [context, { incarnation, ranges }] of erasures) {
      const header = headerOf(storage, group, context);
      // An unfinished fork was never archived, and the archive must not reserve its id.
      const isFork = ranges === undefined && header?.forkedFrom !== null;
      // Purged since: no flush will acknowledge it any more, and it is erased whole.
      const isOvertaken = ranges !== undefined && header?.status === 'purged';
      // Another leader has completed the purge, and the id was restored.
      const isRestored = header !== null && (incarnationOf(header) !== incarnation || (ranges === undefined && header.status !== 'purged'));
      if (header === null || isFork || isOvertaken || isRestored) {
        erasures.delete(context);
        continue;
      }
      const steps: ArchiveErasure[] = ranges === undefined ? [archiveErasure('context', { context, incarnation })] : requestErasures(context, header);
      // Images numbered up to `warmedAt` are obsolete. Newer images have higher numbers.
      if (header.erasing) steps.push(archiveErasure('images', { context, upto: header.warmedAt ?? 0 }));
      let isDone = true;
      for (const { fromSeq, endSeq, version, sinceVersion, keeps } of ranges ?? []) {
        if (sinceVersion === 0 && header.costKeys !== undefined) steps.push(archiveErasure('calls', { context, incarnation, upto: version }));
        if (fromSeq < endSeq) steps.push(archiveErasure('messages', { context, incarnation, from: fromSeq, upto: endSeq - 1, ...(keeps && { keeps }) }));
        // A flush under way may still write what it has read before.
        if (header.archivedSeq < endSeq - 1 || header.archivedVersion < version) isDone = false;
      }
      if (!(await archive.erase(group, steps))) return false;
      if (isDone) erasures.delete(context);
    }
    return erasures.size === 0;
  }

  /** Whether all replicas are clean, and the nodes that hold it up. None starts to clean before all have applied. */
  async checkReplicas({ trace, startedAt }: Pick<Round, 'trace' | 'startedAt'>): Promise<{ isClean: boolean; reasons: readonly string[] }> {
    const { network, mayHaveHosted } = this.options;
    const nodes = this.nodesOf(trace.group);
    if (nodes === null) return { isClean: false, reasons: ['a replica on an unknown node'] };
    const behind = await this.denyingNodes(nodes, { ...trace, ask: 'applied' });
    if (behind.length > 0) return { isClean: false, reasons: behind };
    const others = mayHaveHosted(trace.group).filter((node) => !nodes.includes(node));
    const [own, former] = await Promise.all([this.denyingNodes(nodes, { ...trace, ask: 'clean' }), this.denyingNodes(others, { ...trace, contexts: [], ask: 'clean' })]);
    const unclean = [...own, ...former];
    return { isClean: unclean.length === 0, reasons: performance.now() - startedAt < CLEANING_MS ? former.filter((node) => !network.isUp(node)) : unclean };
  }

  /** Nodes of all members, including those that join or leave: every replica holds the content. null if one is unknown. */
  private nodesOf(group: GroupId): NodeId[] | null {
    const conf = this.options.host.status(group)?.conf;
    if (conf === undefined) return null;
    const members = [...conf.voters, ...conf.votersOutgoing, ...conf.learners, ...conf.learnersNext];
    const nodes = new Set(members.map((replica) => this.options.nodeOf(group, replica)));
    return nodes.has(undefined) ? null : [...nodes].filter((node) => node !== undefined);
  }

  /** Nodes that answer no, or not at all. */
  private async denyingNodes(nodes: readonly NodeId[], question: ErasureQuestion): Promise<NodeId[]> {
    const answers = await Promise.all(nodes.map((node) => this.ask(node, question)));
    return nodes.filter((_, i) => answers[i] !== true);
  }

  private async ask(node: NodeId, question: ErasureQuestion): Promise<boolean> {
    if (node === this.options.self) return this.answer(question);
    return this.requests.send(node, question, REQUEST_MS).then(({ isTrue }) => isTrue, () => false);
  }

  private answer(question: ErasureQuestion): boolean {
    return (question.isSweep === true ? this.sweepCleaner : this.cleaner).answer(question);
  }

  private setObstacle(group: GroupId, reasons: readonly string[]): void {
    if (reasons.length === 0) this.obstacles.delete(group);
    else this.obstacles.set(group, { reasons, since: this.obstacles.get(group)?.since ?? performance.now() });
  }

  /** Updates the health, and logs one line for all groups when the reasons change. */
  private report(): void {
    const heldUp = [...this.obstacles.values()].filter(({ since }) => performance.now() - since >= (this.options.heldUpMs ?? HELD_UP_MS));
    const reasons = [...new Set(heldUp.flatMap((obstacle) => obstacle.reasons))].sort();
    this.job.setBacklog([...this.backlogs.values()].reduce((sum, count) => sum + count, 0));
    if (reasons.length > 0) this.job.failed(`held up by ${reasons.join(', ')}`);
    else if (this.groups.isEmpty) this.job.succeeded();
    else this.job.resumed();
    if (reasons.join() === this.reported) return;
    this.reported = reasons.join();
    if (reasons.length === 0) this.options.logger.info({ type: 'erasure_resumed' }, 'erasure of purged contexts resumed');
    else this.options.logger.warn({ type: 'erasure_waits', groups: heldUp.length, waits_for: reasons }, 'erasure of purged contexts is held up');
  }
}
