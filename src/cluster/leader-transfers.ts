/**
 * Moves leaderships: back to the preferred nodes of the topology table, and away from this node when it stops or lags
 * (lag.ts). Raft makes sure that a group always finds a leader; this only decides where it should be.
 */
import type { GroupStatus, RaftHost } from '../../raft/host.ts';
import type { GroupId, NodeId, ReplicaId } from '../../raft/types.ts';
import type { Logger } from '../telemetry/log.ts';
import type { PeerNetwork } from '../transport/index.ts';
import { Fitness, fitnessOf, type LagJudge, type Standing } from './lag.ts';
import { placedOn, type Topology } from './topology.ts';
import type { TopologyView } from './topology-view.ts';

/** Transfers begun in one round. Each leaves its group without a leader for a few milliseconds. */
const TRANSFERS_MAX = 16;
/** Rounds that a node must have been up before leaders move to it, so that a flapping link moves nothing. */
const STEADY_ROUNDS = 4;
/**
 * A leadership that came here while its preferred node was up was handed over: that node may be stopping.
 * It goes back only if the node is still up after this many rounds.
 */
const HANDED_OVER_ROUNDS = 40;
/** Raft has given up a transfer by then (`silenceTicks`); it is retried, maybe with another target. */
const TRANSFER_RETRY_MS = 1700;

interface LeaderTransfersOptions {
  readonly self: NodeId;
  readonly host: RaftHost;
  readonly network: Pick<PeerNetwork, 'isUp'>;
  readonly view: Pick<TopologyView, 'node'>;
  /** True if every member that is up has a link to the node. Requests are forwarded to a leader over that link only. */
  readonly isReached: (name: NodeId) => boolean;
  /** This node's judgement of itself. */
  readonly judge: Pick<LagJudge, 'round' | 'fitness'>;
  /** A peer's, from its last status. */
  readonly standingOf: (name: NodeId) => Standing | undefined;
  readonly logger: Pick<Logger, 'debug'>;
  /** Monotonic milliseconds. */
  readonly now: () => number;
}

export class LeaderTransfers {
  private readonly options: LeaderTransfersOptions;
  private rounds = 0;
  /** Round since which a node has been up. */
  private readonly upSince = new Map<NodeId, number>();
  /** Term in which this node leads a group, and the round at which that was first seen. */
  private readonly led = new Map<GroupId, { readonly term: number; readonly since: number }>();
  /** Preferred leader of each group, and the round at which that changed. */
  private readonly preferred = new Map<GroupId, { readonly node: NodeId; readonly since: number }>();
  private lastTable: Topology | null = null;
  /** Transfers begun by handOver. */
  private readonly handedOver = new Map<GroupId, { readonly term: number; readonly atMs: number }>();

  constructor(options: LeaderTransfersOptions) {
    this.options = options;
  }

  /**
   * Transfers the leadership of each group to the fittest live replica; except before a stop, only where that helps. Returns how many
   * are still here.
   */
  handOver(isStopping = true, groups = this.options.host.groups()): number {
    const { host, logger } = this.options;
    const now = this.options.now();
    let led = 0;
    for (const group of groups) {
      const status = host.status(group);
      if (status?.role !== 'leader' || status.progress.length === 0) continue;
      led++;
      // A second target would split the vote with the first one.
      const begun = this.handedOver.get(group);
      if (begun?.term === status.term && now - begun.atMs < TRANSFER_RETRY_MS) continue;
      const ready = this.successors(group, status, isStopping).filter((p) => p.active && p.match >= status.commit);
      const most = Math.max(...ready.map((p) => p.match));
      const best = ready.filter((p) => p.match === most);
      const target = best[group % best.length];
      if (target === undefined || !host.transferLeadership(group, target.replica)) continue;
      this.handedOver.set(group, { term: status.term, atMs: now });
      logger.debug({ type: 'transfer', group, term: status.term }, 'leadership handed over');
    }
    return led;
  }

  private successors(group: GroupId, { progress, conf }: GroupStatus, isStopping: boolean): GroupStatus['progress'] {
    const { self, network, view, isReached } = this.options;
    const nodeOf = (replica: ReplicaId): NodeId => view.node(group, replica) ?? '';
    const fitness = ({ replica }: { readonly replica: ReplicaId }): Fitness => this.fitnessOf(nodeOf(replica));
    const live = progress.filter((p) => !p.learner && network.isUp(nodeOf(p.replica)));
    // If a majority needs this node, writes wait for it under any leader. An unreached node cannot count the live voters.
    if (!isStopping && isReached(self) && 2 * live.length <= conf.voters.length) return [];
    const best = Math.max(...live.map(fitness));
    return isStopping || best > this.fitnessOf(self) ? live.filter((p) => fitness(p) === best) : [];
  }

  private fitnessOf(name: NodeId): Fitness {
    const { self, judge, standingOf, isReached } = this.options;
    const fitness = name === self ? judge.fitness : fitnessOf(standingOf(name), isReached(name));
    const isDraining = this.lastTable?.nodes.some((node) => node.name === name && node.state === 'draining') ?? false;
    return isDraining && fitness > Fitness.draining ? Fitness.draining : fitness;
  }

  /** True if the node has been up for the last rounds. */
  isSteady(name: NodeId): boolean {
    return this.rounds - (this.upSince.get(name) ?? this.rounds) >= STEADY_ROUNDS;
  }

  /** Moves leaderships back to their preferred nodes. Call several times a second. */
  round(topology: Topology): void {
    const { host, self, judge, logger } = this.options;
    this.rounds++;
    this.observe(topology);
    judge.round(this.options.isReached(self));
    if (judge.fitness <= Fitness.lagging) return void this.handOver(false);
    if (this.fitnessOf(self) === Fitness.draining) this.handOver(false, host.groups().filter((group) => this.prefersUnfitNode(topology, group)));
    let moved = 0;
    for (const group of host.groups()) {
      if (!host.isLeader(group)) {
        this.led.delete(group);
        continue;
      }
      const term = host.term(group);
      const known = this.led.get(group);
      const led = known?.term === term ? known : { term, since: this.rounds };
      this.led.set(group, led);
      const preferred = topology.groups[group]?.preferred;
      if (moved === TRANSFERS_MAX || preferred === undefined || preferred === self || !this.mayMove(group, preferred, led.since)) continue;
      const status = host.status(group);
      const replica = placedOn(topology, group, preferred)?.id;
      const target = status?.progress.find((progress) => progress.replica === replica);
      if (status === undefined || target === undefined || !target.active || target.learner || target.match < status.commit) continue;
      if (!host.transferLeadership(group, target.replica)) continue;
      moved++;
      logger.debug({ type: 'transfer', group, term }, 'leadership moves back to the preferred node');
    }
  }

  /** True if the table prefers another node for the group, and that node must not get it. */
  private prefersUnfitNode(topology: Topology, group: GroupId): boolean {
    const preferred = topology.groups[group]?.preferred ?? this.options.self;
    return preferred !== this.options.self && this.fitnessOf(preferred) !== Fitness.sound;
  }

  private observe(topology: Topology): void {
    for (const { name } of topology.nodes) {
      if (!this.options.network.isUp(name)) this.upSince.delete(name);
      else if (!this.upSince.has(name)) this.upSince.set(name, this.rounds);
    }
    if (topology === this.lastTable) return;
    this.lastTable = topology;
    for (const [group, { preferred }] of topology.groups.entries()) {
      const known = this.preferred.get(group);
      if (known?.node !== preferred) this.preferred.set(group, { node: preferred, since: known === undefined ? 0 : this.rounds });
    }
  }

  private mayMove(group: GroupId, preferred: NodeId, ledSince: number): boolean {
    if (!this.isSteady(preferred) || this.fitnessOf(preferred) !== Fitness.sound) return false;
    // The table was changed after this node became the leader.
    if ((this.preferred.get(group)?.since ?? 0) > ledSince) return true;
    return (this.upSince.get(preferred) ?? 0) >= ledSince || this.rounds - ledSince >= HANDED_OVER_ROUNDS;
  }
}
