/**
 * Nodes in one process for tests of the parts above Raft: real storage, state machine, Raft host, router and store;
 * only the network between them is a stand-in, which can cut links and lose requests or their answers.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { HOST_DEFAULTS, RaftHost } from '../../raft/host.ts';
import type { SnapshotFetcher } from '../../raft/ports.ts';
import { ConfChangeType, NO_CONF, type GroupId, type NodeId, type SnapshotMeta } from '../../raft/types.ts';
import { ArchiveReads } from '../../archiver/index.ts';
import { OWN_FORMATS } from '../../src/cluster/formats.ts';
import { Health } from '../../src/cluster/health.ts';
import type { PeerNetwork, RequestFailure, RequestHandler, RequestKind } from '../../src/transport/peer-network.ts';
import { Router } from '../../src/replication/router.ts';
import { TOPOLOGY_ROW, TopologyMachine } from '../../src/cluster/topology-machine.ts';
import { foundingConf, foundingTopology, placedOn, type Topology } from '../../src/cluster/topology.ts';
import { encodeDocument } from '../../src/transport/documents.ts';
import { TOPOLOGY_GROUP } from '../../src/base/constants.ts';
import { groupOf } from '../../src/base/context-id.ts';
import type { Apps } from '../../src/config/apps.ts';
import type { ContextEvent } from '../../src/contexts/index.ts';
import { Ingest } from '../../src/ingest/ingest.ts';
import { LongReads } from '../../src/reads/long-reads.ts';
import { Machine } from '../../src/replication/machine.ts';
import { createMetrics } from '../../src/telemetry/metrics.ts';
import { Storage } from '../../src/storage/storage.ts';
import { ContextService } from '../../src/service/contexts.ts';
import { byGroup } from '../../src/cluster/cluster-node.ts';

/** Short ticks make short elections, but each group costs CPU in each tick. All groups together tick as often as in a real node. */
const tickMsOf = ({ groups }: MeshOptions): number => Math.max(5, groups.length / 5);

/** All nodes of a process share these, because threads and tokenizers take seconds to start. Idle threads end with the process. */
export const ingest = new Ingest({ defaultModel: 'gpt-4o', limits: { messageBytesMax: 1024 * 1024, depthMax: 64 } });
const longReads = new LongReads();

/** Polls until `condition` holds; throws after a bound. */
export async function until(what: string, condition: () => boolean | Promise<boolean>, ms = 30_000): Promise<void> {
  const deadline = performance.now() + ms;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`timed out waiting for: ${what}`);
    await delay(5);
  }
}

/** Fate of a request: delivered, never delivered, or delivered and its answer lost. */
export type Fate = 'deliver' | 'swallow' | 'lose answer';

class MeshNetwork implements PeerNetwork {
  private readonly self: NodeId;
  private readonly mesh: Mesh;
  private readonly handlers = new Map<RequestKind, RequestHandler>();

  constructor(self: NodeId, mesh: Mesh) {
    this.self = self;
    this.mesh = mesh;
  }

  send(to: NodeId, frame: Uint8Array): boolean {
    if (!this.isUp(to)) return false;
    const copy = frame.slice();
    setImmediate(() => this.isUp(to) && this.mesh.running(to)?.host.receive(this.self, copy));
    return true;
  }

  handle(kind: RequestKind, handler: RequestHandler): void {
    this.handlers.set(kind, handler);
  }

  /** Answers a request of another node. */
  answer(kind: RequestKind, body: Uint8Array, reply: (answer: Uint8Array) => void): void {
    this.handlers.get(kind)?.(body, reply)?.then(reply, () => reply(new Uint8Array()));
  }

  bufferedBytes(): number {
    return 0;
  }

  request(to: NodeId, kind: RequestKind, body: Uint8Array, timeoutMs: number, done: (failure: RequestFailure | null, answer: Uint8Array | null) => void): void {
    if (!this.isUp(to)) {
      setImmediate(done, 'link_down', null);
      return;
    }
    this.mesh.requests.push({ from: this.self, to, kind });
    const fate = this.mesh.fate(this.self, to, kind);
    let settled = false;
    const settle = (failure: RequestFailure | null, answer: Uint8Array | null): void => {
      if (settled) return;
      settled = true;
      clearTimeout(timer);
      done(failure, answer);
    };
    const timer = setTimeout(() => settle('lost', null), timeoutMs);
    if (fate === 'swallow') return;
    const copy = body.slice();
    setImmediate(() => {
      try {
        this.mesh.running(to)?.answer(kind, copy, (answer) => {
          if (fate === 'deliver') setImmediate(settle, null, answer);
          else setImmediate(settle, 'lost', null);
        });
      } catch {
        settle('remote_error', null);
      }
    });
  }

  isUp(to: NodeId): boolean {
    return to !== this.self && this.mesh.running(to) !== undefined && !this.mesh.isCut(this.self, to);
  }

  up(): readonly NodeId[] {
    return [...this.mesh.nodes.keys()].filter((name) => this.isUp(name));
  }
}

export interface MeshOptions {
  /** The groups that exist here; hosting all 257 would only cost time. */
  readonly groups: readonly GroupId[];
  readonly timeoutMs?: number;
  readonly archive?: ArchiveReads;
  readonly apps?: Pick<Apps, 'defaults' | 'of'>;
  /** Milliseconds since the epoch. */
  readonly now?: () => number;
}

export class MeshNode {
  readonly name: NodeId;
  readonly storage: Storage;
  readonly machine: Machine;
  readonly tables: TopologyMachine;
  readonly host: RaftHost;
  readonly router: Router;
  readonly store: ContextService;
  readonly health: Health;
  readonly network: MeshNetwork;
  readonly events: ContextEvent[] = [];
  readonly damage: string[] = [];
  readonly fatals: Error[] = [];
  isLowOnSpace = false;
  /** Intercepts requests of other nodes; null: the node answers them. */
  answering: ((kind: RequestKind, body: Uint8Array, reply: (answer: Uint8Array) => void) => void) | null = null;
  /** Called once a snapshot has been handed to Raft, in the same turn: its rows are staged and not current yet. */
  onSnapshotCopied: (() => void) | null = null;
  private readonly ticker: ReturnType<typeof setInterval>;

  static async open(mesh: Mesh, name: NodeId, directory: string): Promise<MeshNode> {
    let node: MeshNode | null = null;
    const takeOut = (group: GroupId, reason: string): void => {
      node?.damage.push(reason);
      node?.host.removeGroup(group);
    };
    const storage = await Storage.open(directory, { onDamage: takeOut });
    if (storage.groups().length === 0) {
      await storage.createGroups(
        mesh.options.groups.flatMap((group) => {
          const placement = mesh.topology.groups[group];
          const replica = placedOn(mesh.topology, group, name)?.id;
          if (replica === undefined || placement === undefined) return [];
          const rows = group === TOPOLOGY_GROUP ? [{ ...TOPOLOGY_ROW, value: encodeDocument(mesh.topology) }] : [];
          return [{ group, replica, conf: foundingConf(placement), index: 1, term: 1, rows }];
        }),
      );
    }
    node = new MeshNode(mesh, name, storage, takeOut);
    return node;
  }

  private constructor(mesh: Mesh, name: NodeId, storage: Storage, takeOut: (group: GroupId, reason: string) => void) {
    this.name = name;
    this.storage = storage;
    this.network = new MeshNetwork(name, mesh);
    this.machine = new Machine(storage, (group, reason) => {
      storage.markDamaged(group, reason).catch(() => undefined);
      takeOut(group, reason);
    });
    this.machine.subscribe({ changed: (_group, event) => void this.events.push(event) });
    this.tables = new TopologyMachine(storage, () => undefined);
    const snapshots: SnapshotFetcher = {
      fetch: (group, from, _index, done) => {
        copySnapshot(mesh.node(from).storage, storage, group).then(
          (meta) => {
            done(null, meta);
            this.onSnapshotCopied?.();
          },
          (error: unknown) => done(error instanceof Error ? error : new Error(String(error)), null),
        );
      },
    };
    this.host = new RaftHost(
      // With these short ticks, one slow sync of a busy machine would move the leadership.
      { ...HOST_DEFAULTS, node: name, random: Math.random },
      {
        storage,
        transport: this.network,
        machine: byGroup(this.tables, this.machine),
        snapshots,
        directory: { node: (group, replica) => mesh.topology.groups[group]?.replicas.find(({ id }) => id === replica)?.node },
        schedule: setImmediate,
        fatal: (error) => void this.fatals.push(error),
        onLeader: (group) => this.router.onLeader(group),
      },
    );
    const timeoutMs = mesh.options.timeoutMs ?? 5000;
    this.router = new Router(this.host, this.network, { self: name, timeoutMs, isReadOnly: () => this.isLowOnSpace, placement: () => mesh.topology, screen: (group, command, screening) => this.machine.screen(group, command, screening), now: mesh.options.now ?? Date.now });
    this.store = new ContextService({
      now: mesh.options.now ?? Date.now,
      machine: this.machine,
      router: this.router,
      network: this.network,
      ingest,
      longReads,
      archive: mesh.options.archive ?? new ArchiveReads(null),
      metrics: createMetrics(),
      commandFormat: () => mesh.topology.formats.command,
      timeoutMs,
      ...(mesh.options.apps && { apps: mesh.options.apps }),
      drafts: { bytesMax: 65_536, openMax: 16 },
      appliedIndex: (group) => this.host.status(group)?.applied ?? 0,
    });
    const cluster = () => ({
      table: { ...mesh.topology, groups: mesh.topology.groups.map((placement, group) => (mesh.options.groups.includes(group) ? placement : { ...placement, replicas: [] })) },
      damaged: [],
      up: this.network.up(),
    });
    this.health = new Health({ self: name, host: this.host, cluster, unlinked: () => [], isStopped: (other) => mesh.running(other) === undefined, isLow: () => false, starting: () => null, hasSettledFormats: () => true, logger: { info: () => undefined, warn: () => undefined } });
    for (const { group, replica, damaged } of storage.groups()) if (damaged === null) this.host.addGroup(group, replica);
    if (mesh.topology.nodes.length === 1) for (const group of this.host.groups()) this.host.campaign(group);
    this.ticker = setInterval(() => this.host.tick(), tickMsOf(mesh.options));
  }

  answer(kind: RequestKind, body: Uint8Array, reply: (answer: Uint8Array) => void): void {
    if (this.answering !== null) return this.answering(kind, body, reply);
    this.network.answer(kind, body, reply);
  }

  async close(): Promise<void> {
    this.health.close();
    this.router.close();
    clearInterval(this.ticker);
    this.host.stop();
    await this.machine.close();
    await this.storage.close();
  }
}

async function copySnapshot(source: Storage, target: Storage, group: GroupId): Promise<SnapshotMeta> {
  const snapshot = source.openSnapshot(group);
  const staged = target.stage(group);
  try {
    for (let cursor: string | null = ''; cursor !== null; ) {
      const { chunk, next } = await snapshot.read(cursor, 1024 * 1024);
      await staged.write(chunk);
      cursor = next;
    }
    return await staged.finish(snapshot.meta);
  } finally {
    await snapshot.close();
  }
}

export class Mesh {
  readonly options: MeshOptions;
  topology: Topology;
  readonly nodes = new Map<NodeId, MeshNode>();
  readonly requests: { from: NodeId; to: NodeId; kind: RequestKind }[] = [];
  fate: (from: NodeId, to: NodeId, kind: RequestKind) => Fate = () => 'deliver';
  private readonly cuts = new Set<string>();
  private readonly directory: string;

  private constructor(size: number, directory: string, options: MeshOptions) {
    this.options = options;
    this.directory = directory;
    const members = Array.from({ length: size }, (_, i) => ({ name: `node-${i + 1}`, storeId: `store-${i + 1}`, address: `127.0.0.1:${i + 1}` }));
    this.topology = { ...foundingTopology({ clusterId: 'cluster', members, mintedKey: '00' }), formats: OWN_FORMATS };
  }

  /** `size` running nodes with a leader in every group. */
  static async start(size: number, options: MeshOptions): Promise<Mesh> {
    const mesh = new Mesh(size, await mkdtemp(join(tmpdir(), 'mesh-')), options);
    for (const { name } of mesh.topology.nodes) await mesh.open(name);
    for (const group of options.groups) await mesh.leader(group);
    return mesh;
  }

  /** Makes an empty replica on `name`, as on a node whose disk was replaced, and takes it into the group; it is built from a snapshot. */
  async join(group: GroupId, name: NodeId): Promise<void> {
    const { host, storage } = this.node(name);
    const leader = await this.leader(group);
    const groups = this.topology.groups.map((placement, at) => {
      if (at !== group) return placement;
      return { ...placement, nextReplica: placement.nextReplica + 1, replicas: [...placement.replicas, { id: placement.nextReplica, node: name, voter: true, phase: 'changing' as const }] };
    });
    const replica = this.topology.groups[group]?.nextReplica ?? 0;
    this.topology = { ...this.topology, groups };
    await storage.createGroups([{ group, replica, conf: NO_CONF, index: 0, term: 0 }]);
    host.addGroup(group, replica);
    await new Promise<void>((resolve, reject) => {
      const change = { changes: [{ type: ConfChangeType.addLearner, replica }], joint: false, autoLeave: false, context: new Uint8Array() };
      leader.host.proposeConfChange(group, change, (outcome) => (outcome.status === 'applied' ? resolve() : reject(new Error(outcome.reason))));
    });
  }

  directoryOf(name: NodeId): string {
    return join(this.directory, name);
  }

  async open(name: NodeId): Promise<MeshNode> {
    const node = await MeshNode.open(this, name, this.directoryOf(name));
    this.nodes.set(name, node);
    return node;
  }

  /** Stops a node; it can be opened again. */
  async stop(name: NodeId): Promise<void> {
    const node = this.node(name);
    this.nodes.delete(name);
    for (const other of this.nodes.values()) other.host.peerDown(name);
    await node.close();
  }

  async close(): Promise<void> {
    for (const name of [...this.nodes.keys()]) await this.stop(name);
    await rm(this.directory, { recursive: true, force: true });
  }

  node(name: NodeId): MeshNode {
    const node = this.nodes.get(name);
    if (node === undefined) throw new Error(`${name} is not running`);
    return node;
  }

  running(name: NodeId): MeshNode | undefined {
    return this.nodes.get(name);
  }

  /** Cuts all links of `name`, or the one to `other`. */
  cut(name: NodeId, other: NodeId | null = null): void {
    for (const to of this.nodes.keys()) if (to !== name && (other === null || other === to)) this.cuts.add([name, to].sort().join(' '));
  }

  heal(): void {
    this.cuts.clear();
  }

  isCut(a: NodeId, b: NodeId): boolean {
    return this.cuts.has([a, b].sort().join(' '));
  }

  /** Waits until a majority follows one leader, and answers with its node. */
  async leader(group: GroupId): Promise<MeshNode> {
    let found: MeshNode | undefined;
    await until(`a leader of group ${group}`, () => {
      found = [...this.nodes.values()].find((node) => node.host.isLeader(group) && [...this.nodes.values()].filter((other) => other.host.leader(group) === node.host.leader(group)).length * 2 > this.hosts(group).length);
      return found !== undefined;
    });
    if (found === undefined) throw new Error('no leader');
    return found;
  }

  /** Names of the nodes with a replica of the group. */
  hosts(group: GroupId): NodeId[] {
    return this.topology.groups[group]?.replicas.map(({ node }) => node) ?? [];
  }

  /** Running nodes without a replica of the group. */
  strangers(group: GroupId): MeshNode[] {
    return [...this.nodes.values()].filter((node) => !this.hosts(group).includes(node.name));
  }
}

/** The group that the tests' one context lives in. */
export const GROUP = groupOf('c');
