/** The groups that a starting node waits for, so that another node may stop once it is ready. */
import type { GroupId, NodeId } from '../../raft/types.ts';
import { TOPOLOGY_GROUP } from '../base/constants.ts';
import { REPLICATION_FACTOR, Rendezvous } from './placement.ts';
import { wantedReplicas, type DamagedReplica } from './replica-planner.ts';
import type { Topology } from './topology.ts';

export interface ClusterFacts {
  readonly table: Topology;
  readonly damaged: readonly DamagedReplica[];
  /** Nodes with a link to this one. */
  readonly up: readonly NodeId[];
}

export class CatchUp {
  /** Groups whose replica here has applied a commit index that was confirmed after the start. */
  readonly proven = new Set<GroupId>();
  readonly #self: NodeId;
  readonly #rendezvous = new Rendezvous();
  /** Groups that lacked a voter on this node: its disk was empty or damaged, or the cluster grows. */
  readonly #owed = new Set<GroupId>();

  constructor(self: NodeId) {
    this.#self = self;
  }

  /** A replica that only moves here is not awaited: its group keeps three voters meanwhile. */
  pending({ table, damaged, up }: ClusterFacts): GroupId[] {
    const wanted = wantedReplicas(table);
    const active = table.nodes.filter(({ state }) => state === 'active');
    const areAllUp = active.every(({ name }) => name === this.#self || up.includes(name));
    const isPlacedHere = (group: GroupId): boolean =>
      table.groups[group]?.replicas.some(({ node }) => node === this.#self) === true ||
      this.#rendezvous.order(active, group).slice(0, REPLICATION_FACTOR).includes(this.#self);

    return [...table.groups.keys()].filter((group) => {
      const replicas = table.groups[group]?.replicas ?? [];
      const voters = replicas.filter(({ voter, phase }) => voter && phase !== 'changing');
      const sound = voters.filter(
        ({ id, lost }) =>
          !lost && !damaged.some((one) => one.group === group && one.replica === id),
      );
      // Only a restore repairs such a group. It must not keep the others out of service.
      if (sound.length * 2 <= voters.length) return false;
      const votesHere = sound.some(({ node }) => node === this.#self);
      if (sound.length < wanted) {
        if (!votesHere && isPlacedHere(group)) this.#owed.add(group);
        // When one node grows to three, the second is ready without replicas. The third waits for both.
        if (this.#owed.has(group) && (!votesHere || areAllUp)) return true;
      }
      return (votesHere || group === TOPOLOGY_GROUP) && !this.proven.has(group);
    });
  }
}
