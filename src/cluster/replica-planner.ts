/**
 * Decides when a replica is replaced or moved, and who should lead each group. Runs on the coordinator, which proposes
 * the next few changes to the topology table. The group's leader carries them out (replica-mover.ts): a replica leaves
 * its group only after its successor has caught up.
 */
import type { GroupId, NodeId, ReplicaId } from '../../raft/types.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import type { Logger } from '../telemetry/log.ts';
import { acrossZones, balancedLeaders, Rendezvous, REPLICATION_FACTOR, topologyVoterCount } from './placement.ts';
import type { Move, PlaceCommand, PlacedReplica, Placement, Topology, TopologyCommand, TopologyNode } from './topology.ts';

/**
 * Groups that move at once: new replicas of one node, and in all. Each costs its sender a read of the group's state, and
 * its group two membership changes.
 */
export const MOVES_PER_NODE = 8;
export const MOVES_MAX = 16;

export interface DamagedReplica {
  readonly group: GroupId;
  readonly replica: ReplicaId;
}

interface Observed {
  /** Nodes with a live link, and this one. */
  readonly up: ReadonlySet<NodeId>;
  /** Nodes silent for so long that their replicas are replaced. */
  readonly dead: ReadonlySet<NodeId>;
  readonly damaged: readonly DamagedReplica[];
}

export interface Plan {
  /** Null: nothing to do, or nothing that can be done. */
  readonly command: PlaceCommand | null;
  /** Changes that are needed but not possible, one line each. */
  readonly waiting: readonly string[];
}

/** Most urgent first. */
const Urgency = { damaged: 0, missing: 1, dead: 2, draining: 3, misplaced: 4 } as const;

interface WantedMove {
  readonly group: GroupId;
  readonly urgency: number;
  readonly remove: ReplicaId | null;
  readonly add: NodeId;
}

/** Inputs of a plan, and what follows from them for all groups. */
interface Context {
  readonly topology: Topology;
  readonly observed: Observed;
  readonly rendezvous: Rendezvous;
  /** Active nodes that are not dead, so that a short failure moves nothing. */
  readonly eligible: readonly TopologyNode[];
  /** Replicas that a data group should have. */
  readonly wanted: number;
  isEligible(node: NodeId): boolean;
  isDamaged(group: GroupId, replica: PlacedReplica): boolean;
}

/** Two voters are no safer than one and fail twice as often: a cluster grows from one replica to three at once. */
export function wantedReplicas({ nodes }: Topology): number {
  return nodes.filter((node) => node.state !== 'removed').length >= REPLICATION_FACTOR ? REPLICATION_FACTOR : 0;
}

/** The next changes to the table. Pure; `rendezvous` only caches. */
export function planReplicas(topology: Topology, observed: Observed, rendezvous: Rendezvous): Plan {
  const damaged = new Set(observed.damaged.map(({ group, replica }) => `${group}/${replica}`));
  const eligible = topology.nodes.filter((node) => node.state === 'active' && !observed.dead.has(node.name));
  const eligibleNames = new Set(eligible.map(({ name }) => name));
  const context: Context = {
    topology,
    observed,
    rendezvous,
    eligible,
    wanted: wantedReplicas(topology),
    isEligible: (node) => eligibleNames.has(node),
    isDamaged: (group, { id }) => damaged.has(`${group}/${id}`),
  };
  const moves: WantedMove[] = [];
  /** Groups that cannot move, by the node that they should leave; '' if they lack a replica. */
  const stuck = new Map<NodeId, number>();
  for (const [group, placement] of topology.groups.entries()) {
    if (group === TOPOLOGY_GROUP) continue;
    const next = planGroup(context, group, placement);
    if (typeof next === 'string') stuck.set(next, (stuck.get(next) ?? 0) + 1);
    else moves.push(...next);
  }
  const table = planTopologyGroup(context);
  const isSettled = moves.length === 0 && topology.groups.every(({ replicas }, group) => group === TOPOLOGY_GROUP || replicas.every(({ phase }) => phase === 'settled'));
  const preferred = balancedLeaders(topology.groups.map((placement) => placement.preferred), topology.groups.map((placement, group) => leadersOf(context, group, placement)), isSettled);
  const command: PlaceCommand = { type: 'place', ifEpoch: topology.epoch, moves: [...withinLimits(topology, moves), ...table.moves], roles: table.roles, preferred };
  const isEmpty = command.moves.length + command.roles.length + command.preferred.length === 0;
  return { command: isEmpty ? null : command, waiting: [...stuck].map(([node, count]) => stuckLine(topology, node, count)) };
}

function stuckLine(topology: Topology, node: NodeId, count: number): string {
  if (node === '') return `${count} groups have fewer replicas than they should, and no node that is up could take another`;
  const state = topology.nodes.find(({ name }) => name === node)?.state;
  const why = state === 'active' ? 'has been silent for too long' : `is ${state ?? 'unknown'}`;
  return `node '${node}' ${why}, but no other node can take ${count} of its replicas now: each node has at most one of a group; add a node`;
}

/** The moves that a data group needs next; or, if no node can take a replica, the node that it should leave ('': none). */
function planGroup(context: Context, group: GroupId, placement: Placement): WantedMove[] | NodeId {
  const { observed, rendezvous, eligible, wanted, isEligible } = context;
  // Never founded: a group that this cluster does not run.
  if (placement.nextReplica === 1) return [];
  const staying = placement.replicas.filter(({ phase }) => phase !== 'leaving');
  const hosts = new Set(staying.map(({ node }) => node));
  const order = rendezvous.order(eligible, group);
  const leaving = new Set(placement.replicas.filter((replica) => replica.phase === 'leaving' && replica.lost !== true).map(({ node }) => node));
  const able = order.filter((node) => !hosts.has(node) && observed.up.has(node));
  // A replica that is leaving is kept only if no other node can take one.
  const free = [...able.filter((node) => !leaving.has(node)), ...able.filter((node) => leaving.has(node))];
  const isChanging = placement.replicas.some(({ phase }) => phase !== 'settled');
  // One change at a time, but a change that cannot end is replaced.
  const open = staying.filter(({ phase }) => !isChanging || phase === 'changing');

  const damaged = open.find((replica) => context.isDamaged(group, replica) && isEligible(replica.node));
  if (damaged !== undefined) return observed.up.has(damaged.node) ? [{ group, urgency: Urgency.damaged, remove: damaged.id, add: damaged.node }] : [];
  if (staying.length < wanted) {
    return free.length === 0 ? '' : free.slice(0, wanted - staying.length).map((add) => ({ group, urgency: Urgency.missing, remove: null, add }));
  }
  const lost = open.find(({ node, phase }) => (phase === 'changing' ? observed.dead.has(node) : !isEligible(node)));
  if (lost !== undefined) {
    const [add] = free;
    return add === undefined ? lost.node : [{ group, urgency: observed.dead.has(lost.node) ? Urgency.dead : Urgency.draining, remove: lost.id, add }];
  }
  if (isChanging || wanted === 0) return [];
  const ideal = order.slice(0, staying.length);
  const add = ideal.find((node) => !hosts.has(node));
  const [extra] = staying.filter(({ node }) => !ideal.includes(node)).sort((a, b) => order.indexOf(b.node) - order.indexOf(a.node));
  return add === undefined || extra === undefined || !observed.up.has(add) ? [] : [{ group, urgency: Urgency.misplaced, remove: extra.id, add }];
}

/** The most urgent moves that the limits allow beside those under way. */
function withinLimits(topology: Topology, wanted: readonly WantedMove[]): Move[] {
  const receiving = new Map<NodeId, number>();
  const moving = new Set<GroupId>();
  for (const [group, { replicas }] of topology.groups.entries()) {
    if (group === TOPOLOGY_GROUP) continue;
    for (const { node, phase } of replicas) {
      if (phase !== 'changing') continue;
      moving.add(group);
      receiving.set(node, (receiving.get(node) ?? 0) + 1);
    }
  }
  const moves: Move[] = [];
  for (const { group, remove, add } of [...wanted].sort((a, b) => a.urgency - b.urgency || a.group - b.group)) {
    const received = receiving.get(add) ?? 0;
    if (received >= MOVES_PER_NODE || (moving.size >= MOVES_MAX && !moving.has(group))) continue;
    moving.add(group);
    receiving.set(add, received + 1);
    moves.push({ group, remove, add });
  }
  return moves;
}

/** The topology group has a replica on every member, of which topologyVoterCount vote. */
function planTopologyGroup(context: Context): { moves: Move[]; roles: { id: ReplicaId; voter: boolean }[] } {
  const { topology, observed, rendezvous, eligible } = context;
  const staying = (topology.groups[TOPOLOGY_GROUP]?.replicas ?? []).filter(({ phase }) => phase !== 'leaving');
  const moves = topology.nodes.flatMap(({ name, state }): Move[] => {
    const own = staying.find(({ node }) => node === name);
    const isMissing = own === undefined || (context.isDamaged(TOPOLOGY_GROUP, own) && observed.up.has(name));
    return state !== 'removed' && isMissing ? [{ group: TOPOLOGY_GROUP, remove: own?.id ?? null, add: name }] : [];
  });
  // Never together with a replacement: both would rely on the same replicas.
  if (moves.length > 0) return { moves, roles: [] };
  const order = rendezvous.order(topology.nodes.filter(({ name }) => staying.some(({ node }) => node === name)), TOPOLOGY_GROUP);
  const byOrder = (a: PlacedReplica, b: PlacedReplica): number => order.indexOf(a.node) - order.indexOf(b.node);
  const zones = new Map(topology.nodes.map(({ name, zone }) => [name, zone]));
  const isSound = (replica: PlacedReplica): boolean => context.isEligible(replica.node) && !context.isDamaged(TOPOLOGY_GROUP, replica);
  const voters = staying.filter(({ voter }) => voter);
  const wanted = eligible.length >= REPLICATION_FACTOR ? topologyVoterCount(eligible.length) : Math.max(voters.length, context.wanted);
  const others = staying.filter((replica) => !replica.voter && isSound(replica) && observed.up.has(replica.node)).sort(byOrder);
  const candidates = [
    // Voters first, so that one changes only for a better spread over zones.
    ...acrossZones([...voters.filter(isSound).sort(byOrder), ...others.filter(({ phase }) => phase === 'settled')], ({ node }) => ({ name: node, zone: zones.get(node) })),
    // New replicas, and voters that become learners: these stay voters if there are too few others.
    ...others.filter(({ phase }) => phase === 'changing'),
    // A lost voter keeps its vote until another replica can take it.
    ...voters.filter((replica) => !isSound(replica)),
  ];
  const chosen = new Set(candidates.slice(0, wanted));
  // One change of voters at a time. Only missing voters are added meanwhile: without them no change can end.
  const isChanging = voters.some(({ phase }) => phase === 'changing');
  const roles = staying.filter((replica) => replica.voter !== chosen.has(replica) && !(isChanging && (replica.voter || voters.length >= wanted)));
  return { moves, roles: roles.map(({ id, voter }) => ({ id, voter: !voter })) };
}

/** Nodes that may lead the group. */
function leadersOf(context: Context, group: GroupId, { replicas }: Placement): NodeId[] {
  return replicas.filter((replica) => replica.voter && replica.phase === 'settled' && context.isEligible(replica.node) && !context.isDamaged(group, replica)).map(({ node }) => node);
}

interface ReplicaPlannerOptions {
  readonly self: NodeId;
  readonly deadAfterMs: number;
  /** Nodes with a live link to this one. */
  readonly up: () => readonly NodeId[];
  /** Nodes with a live link to one of those. */
  readonly upElsewhere: () => ReadonlySet<NodeId>;
  readonly damaged: () => readonly DamagedReplica[];
  /** Resolves to whether the command was applied. */
  readonly propose: (command: TopologyCommand) => Promise<boolean>;
  readonly logger: Logger;
  /** Monotonic milliseconds. */
  readonly now: () => number;
}

/** Runs planReplicas while this node coordinates. A node counts as dead only after this process missed it for that long. */
export class ReplicaPlanner {
  private readonly options: ReplicaPlannerOptions;
  private readonly rendezvous = new Rendezvous();
  private readonly heardAt = new Map<NodeId, number>();
  private isProposing = false;
  /** The last plan and its inputs. */
  private last: { readonly topology: Topology; readonly key: string; readonly plan: Plan } | null = null;
  private logged = '';

  constructor(options: ReplicaPlannerOptions) {
    this.options = options;
  }

  /** Call often, on every node: the next coordinator must know how long each node has been silent. */
  round(topology: Topology): void {
    const { self, logger, propose } = this.options;
    const nodes = this.observeNodes(topology);
    if (topology.coordinator !== self || this.isProposing) return;
    const { command, waiting } = this.plan(topology, nodes);
    const line = waiting.join('; ');
    if (line !== this.logged && line !== '') logger.warn({ type: 'placement_waits', waiting }, `coordinator waits: ${line}`);
    this.logged = line;
    if (command === null) return;
    this.isProposing = true;
    propose(command)
      .then(
        (isApplied) => {
          const { moves, roles, preferred } = command;
          if (isApplied) logger.info({ type: 'placement_changed', moves, roles, leaders: preferred.length }, 'placement changed');
        },
        (error: unknown) => logger.info({ type: 'topology_change_failed', command: 'place', reason: String(error) }, 'topology change failed, will retry'),
      )
      .finally(() => {
        this.isProposing = false;
      });
  }

  /** Changes that are needed but not possible, as this node sees it. */
  waiting(topology: Topology): readonly string[] {
    return this.plan(topology, this.observeNodes(topology)).waiting;
  }

  /** Milliseconds since the node was heard, here or by another node; null if it is unknown. */
  silentMs(node: NodeId): number | null {
    const at = this.heardAt.get(node);
    return at === undefined ? null : this.options.now() - at;
  }

  private plan(topology: Topology, nodes: Pick<Observed, 'up' | 'dead'>): Plan {
    const observed = { ...nodes, damaged: this.options.damaged() };
    const key = [[...observed.up].sort(), [...observed.dead].sort(), observed.damaged.map(({ group, replica }) => `${group}/${replica}`).sort()].map((part) => part.join(' ')).join('|');
    if (this.last?.topology !== topology || this.last.key !== key) this.last = { topology, key, plan: planReplicas(topology, observed, this.rendezvous) };
    return this.last.plan;
  }

  private observeNodes(topology: Topology): Pick<Observed, 'up' | 'dead'> {
    const now = this.options.now();
    const up = new Set([this.options.self, ...this.options.up()]);
    const upElsewhere = this.options.upElsewhere();
    const dead = new Set<NodeId>();
    for (const { name } of topology.nodes) {
      const heardAt = this.heardAt.get(name);
      if (up.has(name) || upElsewhere.has(name) || heardAt === undefined) this.heardAt.set(name, now);
      else if (now - heardAt >= this.options.deadAfterMs) dead.add(name);
    }
    for (const name of this.heardAt.keys()) if (!topology.nodes.some((node) => node.name === name)) this.heardAt.delete(name);
    return { up, dead };
  }
}
