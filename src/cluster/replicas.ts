/**
 * Creates and deletes the replicas of this node as the topology table says. A new replica starts empty and receives a
 * snapshot first. Also stores which replica numbers ever existed here: a replica that existed and is missing has lost its
 * votes, so it never starts again under its number. It counts as damaged, and the coordinator replaces it.
 */
import type { RaftHost } from '../../raft/host.ts';
import { NO_CONF, type GroupId, type NodeId, type ReplicaId } from '../../raft/types.ts';
import { DamageError, type NewGroup, type NodeFacts, type Storage } from '../storage/index.ts';
import { asCount, asList, encodeDocument, readFact } from '../transport/index.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import type { Logger } from '../telemetry/log.ts';
import type { DamagedStatus } from './peer-status.ts';
import { foundingConf, placedOn, type Topology } from './topology.ts';
import { TOPOLOGY_ROW } from './topology-machine.ts';

const REPLICAS_FACT = 'replicas';
/** The rows of a removed replica are deleted after this time, when readers that had begun before have ended. */
const GRACE_MS = 6000;

interface ReplicasOptions {
  readonly self: NodeId;
  readonly storage: Storage;
  readonly host: RaftHost;
  /** A replica stopped serving. */
  readonly onRemoved: (group: GroupId) => void;
  readonly logger: Logger;
  readonly fatal: (error: Error) => void;
}

export class Replicas {
  private readonly options: ReplicasOptions;
  /** Highest replica number that ever lived here, by group. */
  private highest: number[] | null = null;
  private topology: Topology | null = null;
  /** Groups whose new replica is in `highest`, but not on disk yet. */
  private readonly creating = new Set<GroupId>();
  private readonly stoppedAt = new Map<GroupId, number>();
  private running: Promise<void> = Promise.resolve();
  private isScheduled = false;
  private closed = false;
  private timer: NodeJS.Timeout | null = null;

  constructor(options: ReplicasOptions) {
    this.options = options;
  }

  /** True if this directory ever had replicas. */
  existed(): boolean {
    const { storage } = this.options;
    return storage.facts.get(REPLICAS_FACT) !== undefined || storage.groups().length > 0;
  }

  /** Creates the replicas of a founding member, with the founding membership and table. */
  async found(topology: Topology): Promise<void> {
    const { storage, self } = this.options;
    const founded = topology.groups.flatMap((placement, group): NewGroup[] => {
      const placed = placedOn(topology, group, self);
      if (placed === undefined) return [];
      const rows = group === TOPOLOGY_GROUP ? [{ ...TOPOLOGY_ROW, value: encodeDocument(topology) }] : [];
      return [{ group, replica: placed.id, conf: foundingConf(placement), index: 1, term: 1, rows }];
    });
    await storage.createGroups(founded);
  }

  /** Resolves when all replicas of this node run. */
  async open(topology: Topology): Promise<void> {
    const { storage, self } = this.options;
    this.highest = readFact(storage.facts, REPLICAS_FACT, asList(asCount));
    if (this.highest === null) {
      // Founding has created all replicas of the table, or this node joins and has none. After founding a missing one is lost.
      const isFounder = storage.groups().length > 0;
      this.highest = topology.groups.map((_, group) => (isFounder ? (placedOn(topology, group, self)?.id ?? 0) : 0));
      for (const { group, replica } of storage.groups()) this.highest[group] = Math.max(this.highest[group] ?? 0, replica);
      await writeHighest(storage.facts, this.highest);
    }
    for (const { group, damaged } of storage.groups()) {
      if (damaged !== null) this.options.logger.error({ type: 'damage', group, reason: damaged }, `group ${group}: the replica on this node is damaged and stays out: ${damaged}`);
    }
    this.update(topology);
    await this.running;
  }

  /** `topology` is no older than the last one. */
  update(topology: Topology): void {
    this.topology = topology;
    if (this.highest === null || this.isScheduled || this.closed) return;
    this.isScheduled = true;
    this.running = this.running.then(() => this.step()).catch((error: unknown) => {
      // A write that failed stops the node by itself.
      if (!this.closed) this.options.fatal(error instanceof Error ? error : new Error(String(error)));
    });
  }

  /** Replicas of this node that cannot serve: the coordinator replaces each by one with a new number. */
  damaged(): DamagedStatus[] {
    const { topology, highest } = this;
    if (topology === null || highest === null) return [];
    const { storage, self } = this.options;
    const damaged: DamagedStatus[] = [];
    for (let group = 0; group < topology.groups.length; group++) {
      const placed = placedOn(topology, group, self);
      if (placed === undefined || placed.phase === 'leaving' || storage.isSound(group, placed.id)) continue;
      // Not created yet.
      if (placed.id > (highest[group] ?? 0) || this.creating.has(group)) continue;
      const info = storage.groups().find((stored) => stored.group === group);
      damaged.push({ group, replica: placed.id, reason: info?.damaged ?? 'its rows are gone' });
    }
    return damaged;
  }

  async close(): Promise<void> {
    this.closed = true;
    if (this.timer !== null) clearTimeout(this.timer);
    await this.running;
  }

  private async step(): Promise<void> {
    this.isScheduled = false;
    const { topology, highest } = this;
    if (topology === null || highest === null || this.closed) return;
    const { storage, self, host } = this.options;
    const stored = new Map(storage.groups().map((info) => [info.group, info]));
    const fresh: NewGroup[] = [];
    const stopped: GroupId[] = [];
    for (const [group, placement] of topology.groups.entries()) {
      const placed = placedOn(topology, group, self);
      const info = stored.get(group);
      const isNew = placed !== undefined && placed.phase !== 'leaving' && placed.id > (highest[group] ?? 0);
      if (info === undefined) {
        if (isNew) fresh.push({ group, replica: placed.id, conf: NO_CONF, index: 0, term: 0 });
        continue;
      }
      // The table is older than the replica.
      const isAhead = info.replica >= placement.nextReplica;
      const isPlaced = placed?.id === info.replica;
      if (isPlaced || isAhead || (info.replica === 0 && placed !== undefined && !isNew)) {
        if (isPlaced && info.damaged === null) this.run(group, info.replica);
        continue;
      }
      this.stop(group, info.replica);
      // A damaged replica has no readers.
      const since = this.stoppedAt.get(group) ?? 0;
      if (isNew || info.damaged !== null || performance.now() - since >= GRACE_MS) stopped.push(group);
      else this.wakeLater();
      if (isNew) fresh.push({ group, replica: placed.id, conf: NO_CONF, index: 0, term: 0 });
    }
    for (const group of stopped) {
      this.stoppedAt.delete(group);
      await storage.deleteGroup(group);
    }
    if (fresh.length === 0) return;
    // Durable before the replicas exist: one that is missing later must not start empty under its number.
    for (const { group, replica } of fresh) {
      highest[group] = replica;
      this.creating.add(group);
    }
    await writeHighest(storage.facts, highest);
    await storage.createGroups(fresh);
    this.creating.clear();
    if (this.closed) return;
    for (const { group, replica } of fresh) this.run(group, replica);
    this.options.logger.info({ type: 'replicas_made', groups: fresh.map(({ group }) => group), hosted: host.groups().length }, 'replicas created, waiting for their snapshots');
  }

  private run(group: GroupId, replica: ReplicaId): void {
    const { host } = this.options;
    if (host.status(group) !== undefined) return;
    try {
      host.addGroup(group, replica);
    } catch (error) {
      // Storage has marked and logged it.
      if (!(error instanceof DamageError)) throw error;
    }
  }

  private stop(group: GroupId, replica: ReplicaId): void {
    if (this.stoppedAt.has(group)) return;
    this.stoppedAt.set(group, performance.now());
    this.options.host.removeGroup(group);
    this.options.onRemoved(group);
    this.options.logger.info({ type: 'replica_removed', group, replica }, 'replica removed');
  }

  private wakeLater(): void {
    this.timer ??= setTimeout(() => {
      this.timer = null;
      if (this.topology !== null) this.update(this.topology);
    }, GRACE_MS);
    this.timer.unref();
  }
}

/** Stores the highest replica number that ever existed here, by group; resolves when synced. */
export function writeHighest(facts: NodeFacts, highest: readonly number[]): Promise<void> {
  return facts.put(REPLICAS_FACT, encodeDocument(highest));
}
