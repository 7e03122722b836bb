/**
 * This node as a member: keeps the latest topology table, and runs what follows from it: replicas on this node, moves and
 * leaderships of the groups led here, and the replica plan while this node coordinates.
 */
import type { RaftHost } from '../../raft/host.ts';
import type { GroupId, NodeId } from '../../raft/types.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { StartError } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';
import { StateComparison, type Router } from '../replication/index.ts';
import type { Storage } from '../storage/index.ts';
import { PeerRequests, RequestKind, compareNames, encodeDocument, type Every, type FoundingRecord, type Member, type PeerLinks } from '../transport/index.ts';
import { isSameFormats, OWN_FORMATS, raisableFormats, tooOldFor } from './formats.ts';
import type { LagJudge } from './lag.ts';
import { LeaderTransfers } from './leader-transfers.ts';
import { unlinkedFrom, type PeerStatuses } from './peer-status.ts';
import { ReplicaMover } from './replica-mover.ts';
import { ReplicaPlanner, type DamagedReplica } from './replica-planner.ts';
import { Replicas } from './replicas.ts';
import { latestTable, writeTableCopy, type TopologyMachine } from './topology-machine.ts';
import type { TopologyView } from './topology-view.ts';
import { foundingTopology, type Topology, type TopologyCommand, type TopologyRefusal, type TopologyReply } from './topology.ts';

const PLAN_MS = 100;
const MAINTAIN_MS = 250;
const COMPARE_MS = 1000;
/** Interval at which a node without a replica of the topology group asks a peer for the table. */
const FETCH_MS = 1000;
const FETCH_TIMEOUT_MS = 5000;

interface MembershipOptions {
  readonly every: Every;
  /** This node as the table should have it. */
  readonly self: Member;
  readonly storage: Storage;
  readonly host: RaftHost;
  readonly links: PeerLinks;
  readonly router: Router;
  readonly view: TopologyView;
  readonly machine: TopologyMachine;
  readonly statuses: PeerStatuses;
  readonly judge: LagJudge;
  readonly deadAfterMs: number;
  /** A replica left this node. */
  readonly onReplicaRemoved: (group: GroupId) => void;
  /** This node was removed from the cluster. */
  readonly onRemoved: (reason: string) => void;
  /** The view has a later table. Never called while an entry is applied. */
  readonly onUpdated: () => void;
  readonly logger: Logger;
  readonly fatal: (error: Error) => void;
}

export class Membership {
  readonly comparison: StateComparison;
  readonly mover: ReplicaMover;
  readonly planner: ReplicaPlanner;
  readonly replicas: Replicas;
  readonly transfers: LeaderTransfers;
  private readonly options: MembershipOptions;
  private readonly requests: PeerRequests<object, { readonly table: Topology | null }>;
  private readonly stops: (() => void)[] = [];
  /** A change by correctTable is under way. */
  private isChanging = false;
  private isPlanScheduled = false;
  private isRemoved = false;
  private closed = false;

  constructor(options: MembershipOptions) {
    const { self, storage, host, links, view, statuses, logger, fatal } = options;
    this.options = options;
    const propose = async (command: TopologyCommand): Promise<boolean> => (await this.propose(command)) === null;
    this.replicas = new Replicas({ self: self.name, storage, host, onRemoved: options.onReplicaRemoved, logger, fatal });
    this.comparison = new StateComparison({ host, storage, network: links, nodeOf: (group, replica) => view.node(group, replica), logger });
    this.requests = new PeerRequests(links, RequestKind.topology, () => ({ table: view.table }));
    const isReached = (name: NodeId): boolean => this.unlinked(name).length === 0;
    this.mover = new ReplicaMover({ host, propose, isReached, logger });
    this.transfers = new LeaderTransfers({ self: self.name, host, network: links, view, isReached, judge: options.judge, standingOf: (name) => statuses.last(name), logger, now: () => performance.now() });
    this.planner = new ReplicaPlanner({
      self: self.name,
      deadAfterMs: options.deadAfterMs,
      up: () => links.up(),
      upElsewhere: () => new Set([...statuses.linked().values()].flatMap(({ up }) => up)),
      damaged: () => this.damaged(),
      propose,
      logger,
      now: () => performance.now(),
    });
  }

  /** This directory belongs to the record's cluster: creates the founding replicas once, and runs all replicas. */
  async open(record: FoundingRecord): Promise<void> {
    const { storage, self, machine, view, every } = this.options;
    const isFounder = record.members.some((member) => member.name === self.name && member.storeId === self.storeId);
    // Never twice: a founder whose replicas all left must not found again.
    if (isFounder && !this.replicas.existed()) await this.replicas.found(foundingTopology(record));
    this.update(latestTable(machine, storage.facts) ?? foundingTopology(record));
    if (view.table !== null) await this.replicas.open(view.table);
    this.stops.push(every(COMPARE_MS, () => void this.comparison.round()));
    this.stops.push(every(PLAN_MS, () => this.plan()), every(MAINTAIN_MS, () => this.maintain()), every(FETCH_MS, () => this.fetchTable()));
    this.correctTable();
  }

  /** Damaged replicas of this node and of its linked peers. */
  damaged(): DamagedReplica[] {
    return [...this.replicas.damaged(), ...[...this.options.statuses.linked().values()].flatMap(({ damaged }) => damaged)];
  }

  /** The nodes that are up and have no link to `name`, as far as this node knows. */
  unlinked(name: NodeId): NodeId[] {
    const { self, links, statuses } = this.options;
    const peers = [...statuses.linked()].map(([peer, { up }]) => [peer, up] as const);
    return unlinkedFrom(name, new Map([...peers, [self.name, links.up()]]));
  }

  /** Whether the table has this program's formats, and uses the highest that all members speak. */
  hasSettledFormats(): boolean {
    const { view: { table }, host, self } = this.options;
    // Without a replica of the table, a node does not depend on that group for its start.
    if (table === null || host.status(TOPOLOGY_GROUP) === undefined) return true;
    const own = table.nodes.find((node) => node.storeId === self.storeId);
    return own === undefined || (isSameFormats(own.formats, OWN_FORMATS) && raisableFormats(table) === null);
  }

  async close(): Promise<void> {
    this.closed = true;
    for (const stop of this.stops) stop();
    this.mover.close();
    await this.replicas.close();
  }

  /** A table was applied here or came from a peer. Ignored unless it is later than the last one. */
  update(topology: Topology): void {
    const { view, links, fatal } = this.options;
    const before = view.table;
    if (this.closed || (before !== null && topology.revision <= before.revision)) return;
    const tooOld = tooOldFor(topology.formats);
    if (tooOld !== null) return fatal(new StartError(tooOld));
    view.update(topology);
    links.setPeers(view.members());
    this.replicas.update(topology);
    this.mover.update(topology);
    if (before?.nodes !== topology.nodes || before.formats !== topology.formats) this.nodesOrFormatsChanged(topology);
    if (this.isPlanScheduled) return;
    this.isPlanScheduled = true;
    setImmediate(() => {
      this.isPlanScheduled = false;
      this.plan();
      this.correctTable();
      this.options.onUpdated();
    });
  }

  /** Null if the command was applied, else why not. Throws ApiError if it could not be committed. */
  async propose(command: TopologyCommand): Promise<TopologyRefusal | null> {
    const reply = (await this.options.router.propose(TOPOLOGY_GROUP, encodeDocument(command), 'essential')) as TopologyReply;
    return reply.ok ? null : reply.code;
  }

  private plan(): void {
    const { view, host } = this.options;
    // Only with an own, current replica of the table: a decision must know all earlier ones.
    if (!this.closed && view.table !== null && !this.isRemoved && host.serves(TOPOLOGY_GROUP)) this.planner.round(view.table);
  }

  private maintain(): void {
    const { table } = this.options.view;
    if (table === null) return;
    this.transfers.round(table);
    this.correctTable();
  }

  private correctTable(): void {
    const { table } = this.options.view;
    const command = table === null || this.closed || this.isChanging ? null : this.nextCorrection(table);
    if (command === null) return;
    this.isChanging = true;
    const { logger } = this.options;
    this.propose(command)
      .then(
        (refusal) => logger.info({ type: refusal === null ? 'topology_changed' : 'topology_change_refused', command: command.type, refusal }, refusal === null ? 'topology changed' : 'topology change refused, will retry'),
        (error: unknown) => logger.info({ type: 'topology_change_failed', command: command.type, reason: String(error) }, 'topology change failed, will retry'),
      )
      .finally(() => {
        this.isChanging = false;
      });
  }

  /** Keeps this node's entry in the table current, and on the table's leader the coordinator and the formats in use. */
  private nextCorrection(topology: Topology): TopologyCommand | null {
    const { host, self } = this.options;
    const { name, storeId } = self;
    const own = topology.nodes.find((node) => node.name === name && node.storeId === storeId);
    if (host.isLeader(TOPOLOGY_GROUP)) {
      const coordinator = this.nextCoordinator(topology);
      if (coordinator !== null) return { type: 'coordinator', ifEpoch: topology.epoch, name: coordinator };
    }
    if (own !== undefined && (own.address !== self.address || own.zone !== self.zone)) return { type: 'moved', ...self };
    if (own !== undefined && !isSameFormats(own.formats, OWN_FORMATS)) return { type: 'speaks', name, storeId, formats: OWN_FORMATS };
    const formats = host.isLeader(TOPOLOGY_GROUP) ? raisableFormats(topology) : null;
    return formats === null ? null : { type: 'formats', ifEpoch: topology.epoch, formats };
  }

  /** The lowest live member if it should take over, else null. A live coordinator stays until a lower one is steady. */
  private nextCoordinator({ nodes, coordinator }: Topology): string | null {
    const { links, self } = this.options;
    const members = nodes.filter((node) => node.state !== 'removed').map((node) => node.name);
    const [lowest] = members.filter((name) => name === self.name || this.transfers.isSteady(name)).sort(compareNames);
    if (lowest === undefined || lowest === coordinator) return null;
    const isAlive = members.includes(coordinator) && (coordinator === self.name || links.isUp(coordinator));
    return isAlive && compareNames(coordinator, lowest) < 0 ? null : lowest;
  }

  private fetchTable(): void {
    const { host, links } = this.options;
    if (this.closed || host.serves(TOPOLOGY_GROUP)) return;
    const up = links.up();
    const node = up[Math.floor(performance.now() / FETCH_MS) % up.length];
    if (node === undefined) return;
    this.requests.send(node, {}, FETCH_TIMEOUT_MS).then(({ table }) => table !== null && this.update(table), () => undefined);
  }

  private nodesOrFormatsChanged(topology: Topology): void {
    const { self, storage, onRemoved } = this.options;
    // A write that fails stops the node by itself.
    writeTableCopy(storage.facts, topology).catch(() => undefined);
    if (this.isRemoved || !topology.retired.includes(self.storeId)) return;
    this.isRemoved = true;
    onRemoved(`node '${self.name}' was removed from the cluster, or replaced by one with another data directory; stop it`);
  }
}
