/**
 * Readiness. A node is ready once it has caught up (catch-up.ts) and has a link to every member that is up. Later it turns
 * off only if the node stops, is fenced, has a full disk, or most members are silent. Members that stopped and groups that fail never turn it off.
 */
import type { RaftHost } from '../../raft/host.ts';
import type { GroupId, NodeId } from '../../raft/types.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import type { Logger } from '../telemetry/log.ts';
import { CatchUp, type ClusterFacts } from './catch-up.ts';

const PROVE_MS = 100;
/** The node counts as cut off after most members were silent for this time. */
const CUT_OFF_MS = 5000;
const CUT_OFF_CHECK_MS = 1000;
/** Groups named in the reason while starting. */
const NAMED_MAX = 5;
/** Every readiness status, with the level at which a change to it is logged. */
export const READINESS_LEVELS = { ready: 'info', founding: 'info', joiner: 'info', starting: 'info', draining: 'info', refused: 'warn', cut_off: 'warn', read_only: 'warn' } as const;
export type ReadinessStatus = keyof typeof READINESS_LEVELS;

interface HealthOptions {
  readonly self: NodeId;
  readonly host: Pick<RaftHost, 'readIndex'>;
  /** Null before this node belongs to a cluster. */
  readonly cluster: () => ClusterFacts | null;
  /** Nodes that are up, and have no link to this one. */
  readonly unlinked: () => readonly NodeId[];
  /** True if the node's address answers that it does not run: the network to it works. */
  readonly isStopped: (node: NodeId) => boolean;
  /** True if the node's disk was low when it last answered. */
  readonly isLow: (node: NodeId) => boolean;
  /** Why the node belongs to no cluster yet, or null. */
  readonly starting: () => { status: ReadinessStatus; reason: string } | null;
  /** The start waits for it, so that a ready node accepts all that its cluster can store. */
  readonly hasSettledFormats: () => boolean;
  readonly logger: Pick<Logger, 'info' | 'warn'>;
}

interface Readiness {
  readonly ready: boolean;
  readonly status: ReadinessStatus;
  readonly reason: string | null;
}

export class Health {
  private readonly options: HealthOptions;
  private readonly catchUp: CatchUp;
  /** Groups that have not caught up; null before the groups run. */
  private pending: GroupId[] | null = null;
  /** Groups with a read barrier under way. */
  private readonly proving = new Set<GroupId>();
  private wasReady = false;
  private stopped: Readiness | null = null;
  private connectedAt = 0;
  private hasMajority = true;
  private logged = '';
  private starting: ReturnType<typeof setInterval> | undefined;
  private watching: ReturnType<typeof setInterval> | undefined;

  constructor(options: HealthOptions) {
    this.options = options;
    this.catchUp = new CatchUp(options.self);
  }

  /** True once a majority has confirmed this node's topology table, in this run. */
  get wasMember(): boolean {
    return this.catchUp.proven.has(TOPOLOGY_GROUP);
  }

  /** The groups run. */
  open(): void {
    this.connectedAt = performance.now();
    this.starting = setInterval(() => this.proveAll(), PROVE_MS);
    this.watching = setInterval(() => this.watchLinks(), CUT_OFF_CHECK_MS);
    this.proveAll();
  }

  close(): void {
    clearInterval(this.starting);
    clearInterval(this.watching);
  }

  /** The node is not ready until its next start: it stops, its disk is full, or its cluster refuses it. */
  stop(status: 'draining' | 'read_only' | 'refused', reason: string): void {
    this.stopped = { ready: false, status, reason };
  }

  ready(): Readiness {
    if (this.stopped !== null) return this.stopped;
    if (!this.wasReady) return this.startingStatus();
    if (performance.now() - this.connectedAt > CUT_OFF_MS) return { ready: false, status: 'cut_off', reason: 'most members do not answer this node' };
    return { ready: true, status: 'ready', reason: this.hasMajority ? null : 'too few members are up for a majority' };
  }

  /**
   * True if the node is not ready, but its callers may find no better one. Never during a start: a rolling upgrade would go
   * on past a node that cannot join.
   */
  isLastResort(): boolean {
    const { status } = this.ready();
    if (status !== 'read_only') return status === 'cut_off';
    const { self, cluster, isLow } = this.options;
    const facts = cluster();
    if (facts === null || !this.wasReady) return false;
    const members = facts.table.nodes.filter(({ state }) => state !== 'removed');
    const storing = members.filter(({ name }) => name !== self && facts.up.includes(name) && !isLow(name));
    return storing.length * 2 <= members.length;
  }

  /** Logs readiness when it changes, so that the log explains a start that hangs. */
  logChange(): void {
    const { logger } = this.options;
    const { ready, status, reason } = this.ready();
    const line = ready ? 'ready' : `not ready: ${reason ?? status}`;
    if (line === this.logged) return;
    this.logged = line;
    if (ready) logger.info({ type: 'readiness', status }, line);
    else logger[READINESS_LEVELS[status]]({ type: 'readiness', status, reason }, line);
  }

  private startingStatus(): Readiness {
    const blocked = this.options.starting();
    if (blocked !== null) return { ready: false, ...blocked };
    const reason = this.pending === null ? 'the groups are being opened' : this.obstacle(this.pending);
    return { ready: false, status: 'starting', reason: reason ?? 'the node is about to be ready' };
  }

  private obstacle(pending: readonly GroupId[]): string | null {
    const unlinked = this.options.unlinked();
    if (unlinked.length > 0) return `no link to ${unlinked.join(', ')}, which other members reach`;
    const named = pending.slice(0, NAMED_MAX).join(', ') + (pending.length > NAMED_MAX ? ', …' : '');
    if (pending.length > 0) return `${pending.length} groups have no leader or are catching up (${named})`;
    return this.options.hasSettledFormats() ? null : 'the members are agreeing on formats';
  }

  private proveAll(): void {
    for (const group of this.checkStart()) this.prove(group);
  }

  /** Ends the start if nothing is missing. Returns the groups that have not caught up. */
  private checkStart(): readonly GroupId[] {
    const cluster = this.options.cluster();
    if (cluster === null || this.wasReady) return [];
    this.pending = this.catchUp.pending(cluster);
    this.wasReady = this.obstacle(this.pending) === null;
    if (this.wasReady) clearInterval(this.starting);
    return this.pending;
  }

  /** A read barrier proves that a leader confirmed its commit index, and that this replica has applied it. */
  private prove(group: GroupId): void {
    if (this.proving.has(group) || this.catchUp.proven.has(group)) return;
    this.proving.add(group);
    this.options.host.readIndex(group, (index) => {
      this.proving.delete(group);
      if (index < 0) return;
      this.catchUp.proven.add(group);
      if (this.proving.size === 0) this.checkStart();
    });
  }

  /** Silent members may form a majority without this node. Members that are known to be stopped do not count towards it. */
  private watchLinks(): void {
    const { self, cluster, isStopped } = this.options;
    const facts = cluster();
    if (facts === null) return;
    const members = facts.table.nodes.filter(({ state }) => state !== 'removed');
    const absent = members.filter(({ name }) => name !== self && !facts.up.includes(name));
    this.hasMajority = absent.length * 2 < members.length;
    if (absent.filter(({ name }) => !isStopped(name)).length * 2 <= members.length) this.connectedAt = performance.now();
  }
}
