/**
 * Topology table: which nodes are members, where the replicas of each group should live, who should lead them, and who
 * coordinates. The table says what is wanted; replica-mover.ts changes the groups accordingly. Decisions are
 * compare-and-set on `epoch`, so that two coordinators cannot undo each other. Pure functions.
 */
import type { ConfState, GroupId, NodeId, ReplicaId } from '../../raft/types.ts';
import { GROUP_COUNT, TOPOLOGY_GROUP } from '../base/constants.ts';
import { compareNames, type FoundingRecord, type Member } from '../transport/index.ts';
import { withBackup, type BackupRecord } from './backup-records.ts';
import { FOUNDING_FORMATS, mayRaise, type Formats } from './formats.ts';
import { REPLICATION_FACTOR, Rendezvous, spreadLeaders, topologyVoterCount, type PreferredLeader } from './placement.ts';

/**
 * `draining`: leads nothing, and its replicas move to other nodes. `removed`: the entry stays until the last of its
 * replicas has left its group.
 */
type NodeState = 'active' | 'draining' | 'removed';

export interface TopologyNode extends Member {
  readonly state: NodeState;
  /** Formats of its program. */
  readonly formats: Formats;
}

/**
 * `changing`: new, or in another role than before, and not yet so in the group's membership. `leaving`: to be removed
 * from its group; until then it counts there, its rows stay, and it can be kept after all.
 */
type ReplicaPhase = 'changing' | 'settled' | 'leaving';

export interface PlacedReplica {
  readonly id: ReplicaId;
  readonly node: NodeId;
  readonly voter: boolean;
  readonly phase: ReplicaPhase;
  /** Leaving because its rows are gone or damaged. Its node may have a new replica at once. */
  readonly lost?: true;
}

export interface Placement {
  readonly replicas: readonly PlacedReplica[];
  /** Lower replica numbers were issued once and are never used again. */
  readonly nextReplica: ReplicaId;
  readonly preferred: NodeId;
}

export interface Topology {
  /** Raised by every decision about nodes and placement. */
  readonly epoch: number;
  /** Raised by every change of the table. */
  readonly revision: number;
  readonly clusterId: string;
  readonly coordinator: NodeId;
  readonly nodes: readonly TopologyNode[];
  /** Stores of members that were replaced or removed. They never return. */
  readonly retired: readonly string[];
  /** Indexed by group; the topology group itself is the last. */
  readonly groups: readonly Placement[];
  /** Formats in use. */
  readonly formats: Formats;
  readonly backups?: readonly BackupRecord[];
}

/** Removes a replica of a group, adds one on a node, or both. A node that still has a leaving replica keeps that one. */
export interface Move {
  readonly group: GroupId;
  readonly remove: ReplicaId | null;
  readonly add: NodeId | null;
}

/** Changes that a group's membership has reached. */
export interface SettledGroup {
  readonly group: GroupId;
  readonly members: readonly { readonly id: ReplicaId; readonly voter: boolean }[];
  readonly gone: readonly ReplicaId[];
}

export interface PlaceCommand {
  readonly type: 'place';
  /** Null for a change that does not depend on the rest of the table. */
  readonly ifEpoch: number | null;
  readonly moves: readonly Move[];
  /** New roles in the topology group. In the others all replicas vote. */
  readonly roles: readonly { readonly id: ReplicaId; readonly voter: boolean }[];
  readonly preferred: readonly PreferredLeader[];
}

export type TopologyCommand =
  | { readonly type: 'coordinator'; readonly ifEpoch: number; readonly name: NodeId }
  /** A member has another address or zone. */
  | ({ readonly type: 'moved' } & Member)
  /** A member's program speaks these formats. */
  | { readonly type: 'speaks'; readonly name: NodeId; readonly storeId: string; readonly formats: Formats }
  /** The cluster uses these formats from now on. */
  | { readonly type: 'formats'; readonly ifEpoch: number; readonly formats: Formats }
  /** A new node, or a member with a new store. `replaces`: the member's store when the node asked; null: no such member. */
  | ({ readonly type: 'join'; readonly replaces: string | null } & Member)
  | { readonly type: 'drain'; readonly name: NodeId; readonly drain: boolean }
  /** `lost`: the node is down, so its replicas cannot be moved first. */
  | { readonly type: 'remove'; readonly name: NodeId; readonly lost: boolean }
  | PlaceCommand
  | ({ readonly type: 'backup' } & BackupRecord)
  | { readonly type: 'settled'; readonly groups: readonly SettledGroup[] };

export type TopologyRefusal = 'stale_epoch' | 'unknown_node' | 'invalid_command' | 'retired' | 'would_lose_quorum' | 'not_drained';
export type TopologyReply = { readonly ok: true; readonly epoch: number } | { readonly ok: false; readonly code: TopologyRefusal };

/** The first table of a cluster. Every founding member computes the same. */
export function foundingTopology(record: FoundingRecord): Topology {
  const names = record.members.map((member) => member.name);
  const formats = record.formats ?? FOUNDING_FORMATS;
  const rendezvous = new Rendezvous();
  const hosts = Array.from({ length: GROUP_COUNT }, (_, group) => rendezvous.order(record.members, group).slice(0, REPLICATION_FACTOR));
  const voters = rendezvous.order(record.members, TOPOLOGY_GROUP).slice(0, topologyVoterCount(names.length));
  const preferred = spreadLeaders([...hosts, voters]);
  return {
    epoch: 1,
    revision: 1,
    clusterId: record.clusterId,
    coordinator: names[0] ?? '',
    nodes: record.members.map((member) => ({ ...member, state: 'active', formats })),
    retired: [],
    groups: [...hosts, names].map((nodes, group) => ({
      replicas: [...nodes].sort().map((node, i) => ({ id: i + 1, node, voter: group !== TOPOLOGY_GROUP || voters.includes(node), phase: 'settled' })),
      nextReplica: nodes.length + 1,
      preferred: preferred[group] ?? '',
    })),
    formats,
  };
}

export function foundingConf({ replicas }: Placement): ConfState {
  const ids = (isVoter: boolean): ReplicaId[] => replicas.filter(({ voter }) => voter === isVoter).map(({ id }) => id);
  return { voters: ids(true), votersOutgoing: [], learners: ids(false), learnersNext: [], autoLeave: false };
}

/** Total: every command has a reply; a refused one changes nothing. */
export function applyTopology(topology: Topology, command: TopologyCommand): { topology: Topology; reply: TopologyReply } {
  const next = applyCommand(topology, command);
  if (typeof next === 'string') return { topology, reply: { ok: false, code: next } };
  return { topology: next, reply: { ok: true, epoch: next.epoch } };
}

function applyCommand(topology: Topology, command: TopologyCommand): Topology | TopologyRefusal {
  switch (command.type) {
    case 'coordinator':
      if (command.ifEpoch !== topology.epoch) return 'stale_epoch';
      return topology.nodes.some(({ name }) => name === command.name) ? decide(topology, { coordinator: command.name }) : 'unknown_node';
    case 'moved':
    case 'speaks': {
      const node = topology.nodes.find(({ name, storeId }) => name === command.name && storeId === command.storeId);
      if (node === undefined) return 'unknown_node';
      return command.type === 'moved' ? relocate(topology, node, command) : update(topology, { nodes: withNode(topology.nodes, { ...node, formats: command.formats }) });
    }
    case 'formats':
      if (command.ifEpoch !== topology.epoch) return 'stale_epoch';
      return mayRaise(topology, command.formats) ? decide(topology, { formats: command.formats }) : 'invalid_command';
    case 'join':
      return join(topology, command);
    case 'drain':
      return drain(topology, command);
    case 'remove':
      return remove(topology, command);
    case 'place':
      return place(topology, command);
    case 'backup':
      return update(topology, { backups: withBackup(topology.backups, { at: command.at, error: command.error }) });
    case 'settled':
      return settle(topology, command.groups);
  }
}

/** A change that invalidates decisions made on the earlier table. */
function decide(topology: Topology, change: Partial<Topology>): Topology {
  return update(topology, { ...change, epoch: topology.epoch + 1 });
}

function update(topology: Topology, change: Partial<Topology>): Topology {
  return { ...topology, ...change, revision: topology.revision + 1 };
}

function withNode(nodes: readonly TopologyNode[], changed: TopologyNode): TopologyNode[] {
  return nodes.map((node) => (node.name === changed.name ? changed : node));
}

/** A decision only if the zone changed: placement does not depend on addresses. */
function relocate(topology: Topology, node: TopologyNode, { address, zone }: Member): Topology {
  const { zone: before, ...rest } = node;
  const nodes = withNode(topology.nodes, { ...rest, address, ...(zone === undefined ? {} : { zone }) });
  return before === zone ? update(topology, { nodes }) : decide(topology, { nodes });
}

/** The voters that a group should have. */
function countVoters(placement: Placement): number {
  return placement.replicas.filter((replica) => replica.voter && replica.phase !== 'leaving').length;
}

/** True if the node should have a replica of a data group. */
export function hostsData(topology: Topology, name: NodeId): boolean {
  return topology.groups.some(({ replicas }, group) => group !== TOPOLOGY_GROUP && replicas.some(({ node, phase }) => node === name && phase !== 'leaving'));
}

/** True if the node has a replica of a data group, also one that is leaving and may still vote. */
export function hasDataReplica(topology: Topology, name: NodeId): boolean {
  return topology.groups.some(({ replicas }, group) => group !== TOPOLOGY_GROUP && replicas.some(({ node }) => node === name));
}

/** True if without the node every data group can have as many voters as it has and should have. */
export function canSpare(topology: Topology, name: NodeId): boolean {
  const members = topology.nodes.filter((node) => node.state !== 'removed').length;
  const others = topology.nodes.filter((node) => node.name !== name && node.state === 'active').length;
  const voters = topology.groups.filter((_, group) => group !== TOPOLOGY_GROUP).map(countVoters);
  return others >= Math.max(1, ...voters, members >= REPLICATION_FACTOR ? REPLICATION_FACTOR : 1);
}

/**
 * Adds a node. If it is a member with a new store, all replicas of the old store are lost; the coordinator replaces them
 * one after another. Only the replica of the topology group is added at once: without the table the node can do nothing.
 */
function join(topology: Topology, { name, storeId, replaces, address, zone }: Extract<TopologyCommand, { type: 'join' }>): Topology | TopologyRefusal {
  if (topology.retired.includes(storeId)) return 'retired';
  const member: Member = { name, storeId, address, ...(zone === undefined ? {} : { zone }) };
  const known = topology.nodes.find((node) => node.name === name);
  if (known?.storeId === storeId) return known.state === 'removed' ? 'retired' : relocate(topology, known, member);
  // A delayed command of an earlier store must not replace a later one.
  if ((known?.storeId ?? null) !== replaces) return 'stale_epoch';
  // A removed node keeps its name until its last replica has left.
  if (known?.state === 'removed' || topology.nodes.some((node) => node.storeId === storeId)) return 'invalid_command';
  const others = topology.nodes.filter((node) => node !== known);
  const groups = loseReplicasOf(topology.groups, name).map((placement, group) => (group === TOPOLOGY_GROUP ? addReplica(placement, name, false) : placement));
  return decide(topology, {
    nodes: [...others, { ...member, state: known?.state ?? 'active', formats: FOUNDING_FORMATS }].sort((a, b) => compareNames(a.name, b.name)),
    groups,
    retired: known === undefined ? topology.retired : [...topology.retired, known.storeId],
  });
}

function addReplica(placement: Placement, node: NodeId, voter: boolean): Placement {
  const replica: PlacedReplica = { id: placement.nextReplica, node, voter, phase: 'changing' };
  return { ...placement, replicas: [...placement.replicas, replica], nextReplica: placement.nextReplica + 1 };
}

function loseReplicasOf(groups: readonly Placement[], name: NodeId): Placement[] {
  return groups.map((placement) => {
    if (!placement.replicas.some(({ node, phase }) => node === name && phase !== 'leaving')) return placement;
    return { ...placement, replicas: placement.replicas.map((replica) => (replica.node === name ? { ...replica, phase: 'leaving', lost: true } : replica)) };
  });
}

function drain(topology: Topology, { name, drain }: Extract<TopologyCommand, { type: 'drain' }>): Topology | TopologyRefusal {
  const node = topology.nodes.find((known) => known.name === name);
  if (node === undefined || node.state === 'removed') return 'unknown_node';
  const state = drain ? 'draining' : 'active';
  if (node.state === state) return update(topology, {});
  if (drain && !canSpare(topology, name)) return 'would_lose_quorum';
  return decide(topology, { nodes: withNode(topology.nodes, { ...node, state }) });
}

function remove(topology: Topology, { name, lost }: Extract<TopologyCommand, { type: 'remove' }>): Topology | TopologyRefusal {
  const node = topology.nodes.find((known) => known.name === name);
  if (node === undefined) return 'unknown_node';
  if (node.state === 'removed') return update(topology, {});
  if (!canSpare(topology, name)) return 'would_lose_quorum';
  if (!lost && hostsData(topology, name)) return 'not_drained';
  const nodes = withNode(topology.nodes, { ...node, state: 'removed' });
  return dropRemovedNodes(decide(topology, { nodes, groups: loseReplicasOf(topology.groups, name), retired: [...topology.retired, node.storeId] }));
}

/** Drops the entries of removed nodes without replicas. Their stores stay retired. */
function dropRemovedNodes(topology: Topology): Topology {
  const nodes = topology.nodes.filter(({ name, state }) => state !== 'removed' || topology.groups.some(({ replicas }) => replicas.some(({ node }) => node === name)));
  return nodes.length === topology.nodes.length ? topology : { ...topology, nodes };
}

/** All or nothing. Refuses to leave a group with fewer than three voters, unless it had fewer. */
function place(topology: Topology, command: PlaceCommand): Topology | TopologyRefusal {
  if (command.ifEpoch !== null && command.ifEpoch !== topology.epoch) return 'stale_epoch';
  const groups = [...topology.groups];
  const states = new Map(topology.nodes.map((node) => [node.name, node.state]));
  for (const move of command.moves) {
    const placement = groups[move.group];
    const next = placement === undefined ? null : moveReplica(placement, move, states);
    if (next === null) return 'invalid_command';
    groups[move.group] = next;
  }
  const table = groups[TOPOLOGY_GROUP];
  if (table === undefined) return 'invalid_command';
  const roles = new Map(command.roles.map(({ id, voter }) => [id, voter]));
  for (const id of roles.keys()) if (!table.replicas.some((replica) => replica.id === id && replica.phase !== 'leaving')) return 'invalid_command';
  const replicas = table.replicas.map((replica): PlacedReplica => {
    const voter = roles.get(replica.id) ?? replica.voter;
    return voter === replica.voter ? replica : { ...replica, voter, phase: 'changing' };
  });
  groups[TOPOLOGY_GROUP] = { ...table, replicas };
  for (const { group, node } of command.preferred) {
    const placement = groups[group];
    if (placement === undefined || !placement.replicas.some((replica) => replica.node === node && replica.phase !== 'leaving')) return 'invalid_command';
    groups[group] = { ...placement, preferred: node };
  }
  for (const [group, before] of topology.groups.entries()) {
    const placement = groups[group] ?? before;
    if (placement !== before && countVoters(placement) < Math.min(REPLICATION_FACTOR, countVoters(before))) return 'invalid_command';
  }
  return decide(topology, { groups });
}

/** Null if the move is not possible. */
function moveReplica(placement: Placement, { group, remove, add }: Move, states: ReadonlyMap<NodeId, NodeState>): Placement | null {
  const removed = remove === null ? undefined : placement.replicas.find(({ id, phase }) => id === remove && phase !== 'leaving');
  if (remove !== null && removed === undefined) return null;
  const isReplaced = removed?.node === add;
  const replicas = placement.replicas.map((replica): PlacedReplica => (replica === removed ? { ...replica, phase: 'leaving', ...(isReplaced ? { lost: true } : {}) } : replica));
  if (add === null) return { ...placement, replicas };
  const isTable = group === TOPOLOGY_GROUP;
  const state = states.get(add);
  if (isTable ? state === undefined || state === 'removed' : state !== 'active') return null;
  if (replicas.some(({ node, phase }) => node === add && phase !== 'leaving')) return null;
  const kept = replicas.find((replica) => replica.node === add && replica.lost !== true);
  if (kept !== undefined) return { ...placement, replicas: replicas.map((replica) => (replica === kept ? { ...replica, phase: 'changing' } : replica)) };
  return addReplica({ ...placement, replicas }, add, !isTable || (removed?.voter ?? false));
}

/** Needs no epoch: each replica is compared with its own phase, so that reports of different groups do not conflict. */
function settle(topology: Topology, reports: readonly SettledGroup[]): Topology | TopologyRefusal {
  const groups = [...topology.groups];
  for (const { group, members, gone } of reports) {
    const placement = groups[group];
    if (placement === undefined) return 'invalid_command';
    const roles = new Map(members.map(({ id, voter }) => [id, voter]));
    const replicas = placement.replicas
      .filter(({ id, phase }) => phase !== 'leaving' || !gone.includes(id))
      .map((replica): PlacedReplica => (replica.phase === 'changing' && roles.get(replica.id) === replica.voter ? { ...replica, phase: 'settled' } : replica));
    groups[group] = { ...placement, replicas };
  }
  return dropRemovedNodes(update(topology, { groups }));
}

/** The replica that `node` should have of `group`, or else the one that is leaving it. */
export function placedOn(topology: Topology, group: GroupId, node: NodeId): PlacedReplica | undefined {
  let leaving: PlacedReplica | undefined;
  for (const replica of topology.groups[group]?.replicas ?? []) {
    if (replica.node !== node) continue;
    if (replica.phase !== 'leaving') return replica;
    leaving ??= replica;
  }
  return leaving;
}
