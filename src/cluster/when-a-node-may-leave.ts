/** Whether a node may be drained or removed: a cluster of three or more keeps three active nodes. */
import type { NodeId } from '../../raft/types.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { REPLICATION_FACTOR } from './placement.ts';
import type { Placement, Topology } from './topology.ts';

/** The voters that a group should have. */
export function countVoters(placement: Placement): number {
  return placement.replicas.filter((replica) => replica.voter && replica.phase !== 'leaving')
    .length;
}

/** True if without the node every data group can have as many voters as it has and should have. */
export function canSpare(topology: Topology, name: NodeId): boolean {
  const members = topology.nodes.filter((node) => node.state !== 'removed').length;
  const others = topology.nodes.filter(
    (node) => node.name !== name && node.state === 'active',
  ).length;
  const voters = topology.groups.filter((_, group) => group !== TOPOLOGY_GROUP).map(countVoters);
  return others >= Math.max(1, ...voters, members >= REPLICATION_FACTOR ? REPLICATION_FACTOR : 1);
}
