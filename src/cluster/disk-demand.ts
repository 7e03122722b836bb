/** Turns the bytes that nodes with short disks want to shed into the share of one leader. */
import type { GroupId, NodeId, RaftStatus } from '../../raft/types.ts';
import { GROUP_COUNT } from '../base/constants.ts';
import type { TopologyView } from './topology-view.ts';

/** A replica that is further behind has not seen what has left, and would ask for it again. */
const LAG_ENTRIES_MAX = 32;

export interface DiskDemand {
  /** The groups led here that have a replica on a short disk. */
  readonly groups: readonly GroupId[];
  /** Bytes of rows that should leave them. */
  readonly bytes: number;
}

/** `excess`: by node. Each node's bytes are spread evenly over its groups. */
export function diskDemand(
  excess: ReadonlyMap<NodeId, number>,
  view: Pick<TopologyView, 'hosts' | 'node'>,
  statusOf: (group: GroupId) => Pick<RaftStatus, 'role' | 'commit' | 'progress'> | undefined,
): DiskDemand {
  const shares = new Map<GroupId, number>();
  for (const [node, bytes] of excess) {
    if (bytes === 0) continue;
    const all = Array.from({ length: GROUP_COUNT }, (_, group) => group);
    const hosted = all.filter((group) => view.hosts(group).includes(node));
    for (const group of hosted) {
      const status = statusOf(group);
      if (status?.role !== 'leader') continue;
      const progress = status.progress.find(({ replica }) => view.node(group, replica) === node);
      if (progress !== undefined && progress.match < status.commit - LAG_ENTRIES_MAX) continue;
      shares.set(group, Math.max(shares.get(group) ?? 0, bytes / hosted.length));
    }
  }
  return { groups: [...shares.keys()], bytes: [...shares.values()].reduce((a, b) => a + b, 0) };
}
