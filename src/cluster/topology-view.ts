/** Latest topology table that this node knows: where replicas live, and the addresses of the other nodes. */
import type { Directory } from '../../raft/ports.ts';
import type { GroupId, NodeId, ReplicaId } from '../../raft/types.ts';
import { successorRank } from './placement.ts';
import { hostsData, type Topology } from './topology.ts';

export class TopologyView implements Directory {
  private readonly self: NodeId;
  private latest: Topology | null = null;
  /** Node of each replica, by group. Every Raft message is looked up here. */
  private nodesByGroup: readonly ReadonlyMap<ReplicaId, NodeId>[] = [];

  constructor(self: NodeId) {
    this.self = self;
  }

  /** Null before this node belongs to a cluster. */
  get table(): Topology | null {
    return this.latest;
  }

  update(topology: Topology): void {
    this.latest = topology;
    this.nodesByGroup = topology.groups.map((placement) => new Map(placement.replicas.map(({ id, node }) => [id, node])));
  }

  node(group: GroupId, replica: ReplicaId): NodeId | undefined {
    return this.nodesByGroup[group]?.get(replica);
  }

  /** True of a replica number that was issued and has left its group. */
  isGone(group: GroupId, replica: ReplicaId): boolean {
    return replica < (this.latest?.groups[group]?.nextReplica ?? 0) && this.node(group, replica) === undefined;
  }

  successorRank(group: GroupId, lost: NodeId): number {
    return successorRank(this.hosts(group), group, lost, this.self);
  }

  hosts(group: GroupId): NodeId[] {
    return [...(this.nodesByGroup[group]?.values() ?? [])];
  }

  /** Members that may once have had a replica of the group. One that is down and has no groups left counts as gone. */
  mayHaveHosted(group: GroupId, isUp: (node: NodeId) => boolean): NodeId[] {
    const table = this.latest;
    const placement = table?.groups[group];
    if (table === null || placement === undefined || placement.nextReplica === placement.replicas.length + 1) return [];
    return [...this.members().keys()].filter((name) => isUp(name) || hostsData(table, name));
  }

  /** host:port of a node, or undefined if the table does not have it. */
  address(name: NodeId): string | undefined {
    return this.latest?.nodes.find((known) => known.name === name)?.address;
  }

  /** host:port of every member, by name. */
  members(): ReadonlyMap<NodeId, string> {
    const members = this.latest?.nodes.filter((node) => node.state !== 'removed') ?? [];
    return new Map(members.map(({ name, address }) => [name, address]));
  }
}
