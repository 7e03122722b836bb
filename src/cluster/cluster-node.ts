/**
 * Composition of the cluster side of a node: links, Raft groups, topology table and readiness. The rest of the node
 * subscribes to its events.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { HOST_DEFAULTS, RaftHost } from '../../raft/host.ts';
import type { StateMachine } from '../../raft/ports.ts';
import type { GroupId, NodeId } from '../../raft/types.ts';
import type { Config } from '../config/config.ts';
import { GROUP_COUNT, PROGRAM_VERSION, TOPOLOGY_GROUP, WIRE_FORMAT } from '../base/constants.ts';
import { StartError } from '../base/errors.ts';
import type { JobReport } from '../base/jobs/job.ts';
import type { Logger } from '../telemetry/log.ts';
import type { Metrics } from '../telemetry/metrics.ts';
import { Machine, Router, SnapshotReceiver, SnapshotSender } from '../replication/index.ts';
import type { Storage } from '../storage/index.ts';
import type { OtlpTraces } from '../telemetry/tracing.ts';
import { ClusterClock, MACHINE_TIME, PeerDialer, PeerDoor, PeerKeys, PeerLinks, PeerRegistry, StoreFence, Ticker, Turn, type FoundingRecord, type Member, type NodeIdentity, type NodeTls } from '../transport/index.ts';
import { admitNode } from './admission.ts';
import { ClusterApi } from './cluster-api.ts';
import { DelayMeter } from './delay-meter.ts';
import { diskDemand, type DiskDemand, type ExcessReport } from './disk-demand.ts';
import { FormatGate } from './format-gate.ts';
import { FOUNDING_FORMATS, tooOldFor } from './formats.ts';
import { Founding } from './founding.ts';
import { handOverAll } from './graceful-stop.ts';
import { Health, type ReadinessStatus } from './health.ts';
import { History } from './history.ts';
import { causeOf, Fitness, HANG_MS, LagJudge, needsProbe } from './lag.ts';
import { Membership } from './membership.ts';
import { PeerStatuses, type NodeStatus } from './peer-status.ts';
import { Recorder } from './timeline/timeline-recorder.ts';
import { TopologyMachine } from './topology-machine.ts';
import { TopologyView } from './topology-view.ts';

/** Raft's tick: a heartbeat is due every 2 of them (raft/options.ts). */
const TICK_MS = 50;
const DISK_CHECK_MS = 1000;
const CLOCK_EXCHANGE_MS = 250;
const READINESS_LOG_MS = 500;
/** Interval at which changes of the cluster are noted. */
const WATCH_MS = 1000;
/** Interval at which this node looks for a write that hangs. */
const HANG_CHECK_MS = 250;
/** A status must arrive over the slowest link too, or its node could not learn that it lags. */
const STATUS_TIMEOUT_MS = 10_000;

export interface NodeParts {
  readonly config: Config;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly storage: Storage;
  readonly identity: NodeIdentity;
  readonly tls: NodeTls | null;
}

interface ClusterNodeOptions extends NodeParts {
  /** host:port at which peers reach this node. */
  readonly address: string;
  readonly traces: OtlpTraces | null;
  /** Called at most once, when the process must end. */
  readonly fatal: (error: Error) => void;
  /** Close this node and start another one in its place. */
  readonly restart: () => void;
}

interface ClusterListener {
  /** This node became the leader of a data group. Never before `joined`. */
  readonly led?: (group: GroupId) => void;
  /** This node belongs to a cluster whose command format it serves. */
  readonly joined?: (clusterId: string) => void;
  /** The disk is full: no more changes are applied here until the node restarts. */
  readonly halted?: () => void;
  /** An operator asks for the health of the listener's background jobs. */
  readonly jobs?: () => readonly JobReport[];
  /** Read for each status of this node. */
  readonly coolingReport?: () => NodeStatus['cooling'];
}

export class ClusterNode {
  readonly api: ClusterApi;
  readonly clock: ClusterClock;
  readonly dialer: PeerDialer;
  /** Accepts the connections of other nodes. */
  readonly door: PeerDoor;
  readonly formats: FormatGate;
  readonly founding: Founding;
  readonly health: Health;
  readonly history: History;
  readonly host: RaftHost;
  readonly judge: LagJudge;
  readonly keys: PeerKeys;
  readonly links: PeerLinks;
  readonly machine: Machine;
  readonly membership: Membership;
  readonly router: Router;
  readonly sender: SnapshotSender;
  readonly topologyMachine: TopologyMachine;
  readonly view: TopologyView;
  private readonly options: ClusterNodeOptions;
  /** This node as the table should have it. */
  private readonly self: Member;
  private readonly turn = new Turn();
  private readonly ticker: Ticker;
  private readonly meter: DelayMeter;
  private readonly fence: StoreFence;
  private readonly receiver: SnapshotReceiver;
  private readonly statuses: PeerStatuses;
  private readonly recorder: Recorder;
  private readonly startedAt = Date.now();
  private readonly listeners: ClusterListener[] = [];
  private readonly stops: (() => void)[] = [];
  /** Index of the last entry with which rows have left each group. */
  private readonly cooledIndexes = new Map<GroupId, number>();
  private hasOpenGroups = false;
  private runsJobs = false;
  private halted = false;
  private lookups = 0;
  private closing = false;
  /** Creates and opens the replicas; it needs the storage until it ends. */
  private opening: Promise<void> | null = null;

  constructor(options: ClusterNodeOptions) {
    const { config, logger, metrics, storage, identity, address, tls, traces, fatal } = options;
    this.options = options;
    this.self = { name: identity.name, storeId: identity.storeId, address, ...(config.zone === null ? {} : { zone: config.zone }) };
    this.view = new TopologyView(identity.name);
    this.meter = new DelayMeter({ now: () => performance.now(), disk: () => storage.stats() });
    this.judge = new LagJudge({ now: () => performance.now(), isStarting: () => this.health.ready().status === 'starting', logger });
    this.ticker = new Ticker({
      tickMs: TICK_MS,
      isIdle: () => this.host.isIdle,
      onLate: (ms) => {
        metrics.loopLate(ms);
        this.meter.timerWasLate(ms);
      },
    });
    const keys = new PeerKeys(config.clusterSecrets);
    this.keys = keys;
    this.dialer = new PeerDialer(keys, tls === null ? null : () => tls.peer());
    this.door = new PeerDoor(keys, () => metrics.peerRefused('unauthorized'));
    this.clock = new ClusterClock({ ...MACHINE_TIME, self: identity.name, members: () => [...this.view.members().keys()], logger });
    this.fence = new StoreFence({ facts: storage.facts, identity, promises: () => this.countPromises(), wasMember: () => this.health.wasMember });
    this.links = this.createLinks();
    this.statuses = new PeerStatuses(this.links, (isDetailed, hasJobs) => ({ ...(isDetailed ? this.recorder.detailedStatus() : this.status()), ...(hasJobs ? { jobs: this.jobs() } : {}) }), this.meter);
    this.machine = new Machine(storage, (group, reason) => {
      // If the mark cannot be written, the storage stops the node.
      storage.markDamaged(group, reason).catch(() => undefined);
      this.takeOut(group, reason);
    });
    // The host advances its applied index only after the machine returns.
    this.machine.subscribe({ cooled: (group) => this.cooledIndexes.set(group, this.host.applied(group) + 1) });
    this.machine.subscribe({ workerFailed: (group, error) => logger.error({ type: 'worker_failed', group, err: error }, 'worker thread failed at a long command') });
    this.topologyMachine = new TopologyMachine(storage, (topology) => this.membership.update(topology));
    this.sender = new SnapshotSender(storage, () => performance.now());
    this.receiver = new SnapshotReceiver({ storage, logger, address: (name) => this.view.address(name), dialer: this.dialer });
    this.host = this.createHost();
    this.router = new Router(this.host, this.links, {
      self: identity.name,
      timeoutMs: config.requestTimeoutMs,
      isReadOnly: (group) => this.isReadOnly(group),
      placement: () => this.view.table,
      lagOf: (name) => causeOf(name === identity.name ? this.judge.lag : this.statuses.last(name)?.lag),
      screen: (group, command, screening) => this.machine.screen(group, command, screening),
      onApplied: (ms) => metrics.commitDuration.observe(ms),
      traces,
      now: () => this.clock.now(),
    });
    this.membership = new Membership({
      every: this.ticker.every,
      self: this.self,
      storage,
      host: this.host,
      links: this.links,
      router: this.router,
      view: this.view,
      machine: this.topologyMachine,
      statuses: this.statuses,
      judge: this.judge,
      deadAfterMs: config.nodeDeadAfterMs,
      onReplicaRemoved: (group) => (group === TOPOLOGY_GROUP ? this.topologyMachine.forget() : this.machine.forget(group)),
      onRemoved: (reason) => this.health.stop('refused', reason),
      onUpdated: () => this.startJobs(),
      logger,
      fatal,
    });
    const { host, view, statuses, membership, links: network } = this;
    this.formats = new FormatGate({ storeId: identity.storeId, view, router: this.router, isSettled: () => membership.hasSettledFormats() });
    this.history = new History({
      self: identity.name,
      metrics,
      network,
      members: () => view.members().keys(),
      storageBytes: () => storage.stats().sizeBytes,
      isArchiving: config.archiver !== null,
      now: () => this.clock.now(),
    });
    this.recorder = new Recorder({ self: identity.name, config, host, network, view, statuses, status: () => this.status(), isReady: () => this.health.ready().ready, now: () => this.clock.now(), logger });
    const commandFormat = () => this.formats.commandFormat(performance.now() + config.requestTimeoutMs);
    this.api = new ClusterApi({ self: identity.name, host, network, router: this.router, commandFormat, view, membership, statuses, recorder: this.recorder, history: this.history, status: () => this.status(), jobs: () => this.jobs(), now: () => this.clock.now() });
    this.health = new Health({
      self: identity.name,
      host,
      cluster: () => (view.table === null ? null : { table: view.table, damaged: membership.damaged(), up: network.up() }),
      unlinked: () => membership.unlinked(identity.name),
      isStopped: (name) => network.isStopped(name),
      isLow: (name) => statuses.isLow(name),
      starting: () => this.startingReason(),
      hasSettledFormats: () => this.formats.isOpen && membership.hasSettledFormats(),
      logger,
    });
    this.founding = new Founding({
      facts: storage.facts,
      identity,
      self: this.self,
      clusterSize: config.clusterSize,
      founder: config.clusterFounder,
      seeds: config.clusterSeeds,
      keys,
      dialer: this.dialer,
      logger,
      onFounded: (record) => void (this.opening = this.onFounded(record).catch(fatal)),
      admit: (member, record) => admitNode(member, { self: identity.name, record, view, network, statuses, membership }),
      onRolledBack: (by, reason) => this.links.fence(by, { code: 'rolled_back', reason }),
      fatal,
    });
  }

  subscribe(listener: ClusterListener): void {
    this.listeners.push(listener);
  }

  /** Throws StartError if the cluster uses a format that this program does not know. */
  checkFormats(): void {
    const tooOld = tooOldFor(this.topologyMachine.table()?.formats ?? FOUNDING_FORMATS);
    if (tooOld !== null) throw new StartError(tooOld);
  }

  /** Takes part in the cluster, or founds it. The node must be listening: others call it. */
  async open(): Promise<void> {
    this.stops.push(this.ticker.every(READINESS_LOG_MS, () => this.health.logChange()), this.ticker.every(CLOCK_EXCHANGE_MS, () => this.clock.agree()));
    this.links.open();
    await this.founding.open();
  }

  /** True if this is the only member: no other node can take over. */
  get isAlone(): boolean {
    return (this.view.table?.nodes.length ?? 1) === 1;
  }

  /** True while a request from or to another node is under way. */
  get isBusy(): boolean {
    return this.router.pending > 0 || this.host.groups().some((group) => (this.host.status(group)?.proposalsWaiting ?? 0) > 0);
  }

  /** host:port of the other nodes with a replica of the group: linked ones that do not lag first, starting with another one each time. */
  hostAddresses(group: GroupId): string[] {
    const nodes = this.router.hostsOf(group);
    const linked = nodes.filter((name) => this.links.isUp(name) && !this.router.lags(name));
    const first = this.lookups++ % Math.max(1, linked.length);
    const inTurn = [...linked.slice(first), ...linked.slice(0, first), ...nodes.filter((name) => !linked.includes(name))];
    return inTurn.flatMap((name) => this.view.address(name) ?? []);
  }

  /** The rows that should leave the groups led here, because disks of their replicas are short. */
  diskDemand(): DiskDemand {
    const reports = new Map<NodeId, ExcessReport>([[this.self.name, this.excessReport()], ...this.statuses.linked()]);
    return diskDemand(reports, { view: this.view, statusOf: (group) => this.host.status(group), cooledIndexes: this.cooledIndexes });
  }

  get isDiskHanging(): boolean {
    return this.options.storage.stats().stalledMs > HANG_MS;
  }

  /** True if a full disk has halted this node. */
  get isHalted(): boolean {
    return this.halted;
  }

  /** True if a full disk has halted this node, and the ballast has left room to delete rows. */
  get canResume(): boolean {
    return this.halted && !this.closing && this.options.storage.hasRoomToDelete;
  }

  /** Starts a halted node again, so that conversations can leave its disk. */
  resume(): void {
    if (!this.canResume) return;
    this.options.logger.info({ type: 'disk_freed' }, 'the archive can take conversations, restarting');
    this.options.restart();
  }

  /** This node is about to close: it is not ready, and ignores a full or freed disk from now on. */
  announceStop(): void {
    this.closing = true;
    this.health.stop('draining', 'the node is stopping');
  }

  /** Hands over every leadership; returns how many are still here. */
  handOver(): number {
    return this.membership.transfers.handOver();
  }

  /** Stops planning and moving replicas, while links and groups still run. */
  async closeMembership(): Promise<void> {
    await this.founding.close();
    await this.opening;
    await this.membership.close();
  }

  async closeLinks(): Promise<void> {
    this.health.close();
    for (const stop of this.stops) stop();
    await this.recorder.close();
    await this.receiver.close();
    await this.sender.close();
    await this.links.close();
  }

  /** Handles an upgrade of the common port by another node. */
  handleUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    if (this.options.tls?.refusesPeer(socket) === true) this.options.metrics.peerRefused('certificate');
    else this.door.handleUpgrade(request, socket, head);
  }

  /** Stops a damaged replica. Its mark is on disk or being written. */
  takeOut(group: GroupId, reason: string): void {
    this.options.logger.error({ type: 'damage', group, reason }, 'damaged replica stopped; it never votes again');
    this.host.removeGroup(group);
    this.machine.forget(group);
  }

  private createLinks(): PeerLinks {
    const { storage, identity, address, logger, metrics, restart } = this.options;
    const clusterId = (): string => this.founding.record?.clusterId ?? identity.clusterId;
    return new PeerLinks({
      every: this.ticker.every,
      turn: this.turn,
      clock: this.clock,
      dialer: this.dialer,
      self: () => ({ ...identity, clusterId: clusterId(), address, wireFormat: WIRE_FORMAT }),
      wireFormatInUse: () => this.view.table?.formats.wire ?? 0,
      fence: this.fence,
      registry: new PeerRegistry({
        facts: storage.facts,
        storeId: identity.storeId,
        clusterId,
        memberStore: (name) => this.view.table?.nodes.find((known) => known.name === name)?.storeId ?? null,
        isRetired: (store) => this.view.table?.retired.includes(store) ?? false,
      }),
      onFrame: (from, frame) => this.host.receive(from, frame),
      onUp: (peer) => {
        this.host.peerUp(peer.name);
        void this.exchangeStatuses();
        this.campaignIfPreferred();
      },
      onDown: (name) => {
        this.host.peerDown(name);
        this.statuses.lost(name);
      },
      onFenced: (reason) => this.health.stop('refused', reason),
      onPermanentlyFenced: restart,
      onRefused: (reason) => metrics.peerRefused(reason),
      logger,
    });
  }

  private createHost(): RaftHost {
    const { config, logger, storage, identity, traces, fatal } = this.options;
    const machine = byGroup(this.topologyMachine, this.machine);
    return new RaftHost(
      { ...HOST_DEFAULTS, node: identity.name, random: Math.random, logKeepBytesMax: config.logKeepBytes, logKeepBytesNodeMax: storage.limits.logBytes },
      {
        storage,
        transport: this.links,
        machine: traces === null ? machine : { ...machine, apply: traces.timed(machine.apply) },
        snapshots: this.receiver,
        directory: this.view,
        schedule: (work) => this.turn.soon(work),
        afterSends: (work) => this.turn.afterSends(work),
        fatal,
        onLeader: (group, leader, term, isLeader) => {
          this.router.onLeader(group);
          logger.debug({ type: 'leader', group, leader, term, led: isLeader }, 'group has a new leader or term');
          if (isLeader) this.announceLead(group);
        },
      },
    );
  }

  private async onFounded(record: FoundingRecord): Promise<void> {
    await this.membership.open(record);
    if (this.closing) return;
    void this.recorder.open(record.clusterId);
    this.stops.push(this.history.open(this.ticker.every), this.ticker.every(WATCH_MS, () => this.watch()));
    this.stops.push(this.ticker.every(TICK_MS, () => this.host.tick()), this.ticker.every(DISK_CHECK_MS, () => void this.checkDisk()));
    this.stops.push(this.ticker.every(HANG_CHECK_MS, () => this.checkHang()));
    if (this.view.table?.nodes.length === 1) for (const group of this.host.groups()) this.host.campaign(group);
    this.health.open();
    this.hasOpenGroups = true;
    this.startJobs();
  }

  /** Jobs propose commands and migrate the archive, so they wait for the format as requests do. */
  private startJobs(): void {
    const { record } = this.founding;
    if (this.runsJobs || this.closing) return;
    if (record === null || !this.hasOpenGroups || !this.formats.isOpen) return;
    this.runsJobs = true;
    for (const listener of this.listeners) listener.joined?.(record.clusterId);
    for (const group of this.host.groups()) if (this.host.isLeader(group)) this.announceLead(group);
  }

  private announceLead(group: GroupId): void {
    if (!this.runsJobs || group === TOPOLOGY_GROUP) return;
    for (const listener of this.listeners) listener.led?.(group);
  }

  private watch(): void {
    // The groups of a stopping or halted node say nothing about the cluster.
    if (!this.closing && !this.halted) this.recorder.observe(this.api.state());
  }

  /** In groups without a leader the preferred node campaigns first, without waiting for an election timeout. */
  private campaignIfPreferred(): void {
    for (const group of this.host.groups()) {
      if (this.view.table?.groups[group]?.preferred === this.self.name && this.host.status(group)?.leader === 0) this.host.campaignWithin(group, 1);
    }
  }

  /** Changes with every write of Raft state, when it begins and when it is durable. */
  private countPromises(): number {
    const { writes, entriesPersisted, snapshotsInstalled } = this.host.stats;
    return writes + entriesPersisted + snapshotsInstalled;
  }

  private jobs(): JobReport[] {
    return this.listeners.flatMap((listener) => listener.jobs?.() ?? []);
  }

  private status(): NodeStatus {
    const { storage } = this.options;
    const { sizeBytes, freeBytes } = storage.stats();
    const leads = this.host.groups().filter((group) => this.host.isLeader(group));
    const { status, reason } = this.health.ready();
    return {
      space: storage.spaceState,
      ...this.judge.standing(this.meter.sample()),
      leads,
      up: this.links.up(),
      damaged: this.membership.replicas.damaged(),
      refused: this.links.refusals(),
      version: PROGRAM_VERSION,
      ...this.excessReport(),
      storageBytes: sizeBytes,
      freeBytes,
      startedAt: this.startedAt,
      cooling: this.listeners.find((listener) => listener.coolingReport)?.coolingReport?.(),
      ...(status === 'starting' && reason !== null ? { starting: reason } : {}),
    };
  }

  /** A halted node applies no deletion, so it would ask until everything is cold. */
  private excessReport(): ExcessReport {
    const excessBytes = this.halted ? 0 : this.options.storage.reclaimer.excessBytes;
    if (excessBytes === 0) return { excessBytes };
    return { excessBytes, appliedIndexes: Array.from({ length: GROUP_COUNT }, (_, group) => this.host.applied(group)) };
  }

  /** Asks the peers for their statuses, and compares this node's delays with theirs. */
  private async exchangeStatuses(): Promise<void> {
    const sample = this.meter.sample();
    this.judge.note(sample);
    const peers = await this.statuses.refresh(STATUS_TIMEOUT_MS);
    this.judge.compare(sample, peers);
    if (needsProbe(sample, peers)) this.fence.makeDue();
  }

  /** Leaders cannot wait for the next exchange while a write hangs. */
  private checkHang(): void {
    if (this.isDiskHanging && this.judge.fitness !== Fitness.hanging) void this.exchangeStatuses();
  }

  private async checkDisk(): Promise<void> {
    const { storage, logger } = this.options;
    if (this.closing) return;
    void this.exchangeStatuses();
    if (this.halted) {
      if (!storage.hasRoom) return;
      // A stopped host cannot go on: the node starts again as after a crash.
      logger.info({ type: 'disk_freed' }, 'disk space is available again, restarting');
      return this.options.restart();
    }
    if (storage.spaceState !== 'hard') return;
    this.halted = true;
    logger.error({ type: 'disk_full' }, 'free disk space is below FASTPACA_DISK_HARD_FREE_BYTES, or too small for a compaction: writes stopped, stale reads only');
    this.health.stop('read_only', 'the disk is full; the node returns by itself when there is space');
    for (const listener of this.listeners) listener.halted?.();
    await storage.releaseBallast();
    await handOverAll(() => this.handOver());
    this.host.stop();
  }

  /** False while this node knows of no low disk, and of no group that may lack its quorum. */
  mayRefuseWrites(): boolean {
    const others = [...this.view.members().keys()].filter((name) => name !== this.options.identity.name);
    if (this.options.storage.spaceState !== 'ok' || others.some((name) => this.statuses.isLow(name))) return true;
    const sparable = others.length >= 2 ? 1 : 0;
    return others.filter((name) => !this.links.isUp(name)).length > sparable;
  }

  /** A leader refuses new data while its own disk, or those of most replicas, are low. */
  private isReadOnly(group: GroupId): boolean {
    if (this.options.storage.spaceState !== 'ok') return true;
    const hosts = this.view.hosts(group);
    return hosts.filter((host) => this.statuses.isLow(host)).length > hosts.length / 2;
  }

  /** Why this node belongs to no cluster yet, has no peer, or waits for older members; else null. */
  private startingReason(): { status: ReadinessStatus; reason: string } | null {
    const { founding } = this;
    if (founding.state !== 'founded') return { status: founding.state, reason: founding.missing().join('; ') };
    const refusal = this.links.refusals()[0];
    if (refusal !== undefined && this.links.up().length === 0) return { status: 'refused', reason: `node '${refusal.node}': ${refusal.reason}` };
    const obstacle = this.formats.obstacle();
    return obstacle === null ? null : { status: 'starting', reason: obstacle };
  }
}

/** One state machine for the host: the topology table in its own group, contexts in all others. */
export function byGroup(topology: StateMachine, contexts: Machine): StateMachine {
  const of = (group: GroupId): StateMachine => (group === TOPOLOGY_GROUP ? topology : contexts);
  return {
    apply: (group, entry, ready) => of(group).apply(group, entry, ready),
    prepare: (group, entry, ready) => group === TOPOLOGY_GROUP || contexts.prepare(group, entry, ready),
    bytesOf: (entry) => contexts.bytesOf(entry),
    restored: (group, meta) => of(group).restored(group, meta),
  };
}
