/**
 * Coverage of reads at followers: counts the checked reads in each case where a leader must not
 * answer at once, and in the case where it may.
 */
import type { GroupStatus } from '../../../raft/host.ts';
import type { GroupId, ReplicaId } from '../../../raft/types.ts';
import type { SimNode, World } from './node.ts';
import { leaderOf } from './steward.ts';

export const READ_CASES = [
  'threeVoters',
  'fiveVoters',
  'learner',
  'joint',
  'deposedLeader',
] as const;
export type ReadCase = (typeof READ_CASES)[number];

export class ReadCases {
  readonly counts: Record<ReadCase, number> = {
    threeVoters: 0,
    fiveVoters: 0,
    learner: 0,
    joint: 0,
    deposedLeader: 0,
  };
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** A read begins at `node`. Call the result when the read is served or refused. */
  begin(group: GroupId, node: SimNode): (isServed: boolean) => void {
    const leader = this.#leaderAskedBy(node, group);
    if (leader === undefined) return () => {};
    // A later leader has committed more, so this leader's commit index would make the read stale.
    const hasSuccessor = (leaderOf(this.#world, group)?.status.term ?? 0) > leader.term;
    const isDeposed = hasSuccessor && leader.commit < this.#world.history.floor(group);
    const before = membershipCase(leader, node.replica(group));
    return (isServed) => {
      // A refusal counts here: it is the correct answer of a deposed leader.
      if (isDeposed) this.counts.deposedLeader += 1;
      const now = this.#leaderAskedBy(node, group);
      if (!isServed || before === null || now?.term !== leader.term) return;
      if (membershipCase(now, node.replica(group)) === before) this.counts[before] += 1;
    };
  }

  /** Status of the replica that `node` follows, if that replica still acts as the leader. */
  #leaderAskedBy(node: SimNode, group: GroupId): GroupStatus | undefined {
    const { memberships, nodes } = this.#world;
    const home = memberships.home(group, node.host?.leader(group) ?? 0);
    if (home === undefined || home === node.id) return undefined;
    const status = nodes.get(home)?.host?.status(group);
    return status?.role === 'leader' && status.term === node.host?.term(group) ? status : undefined;
  }
}

function membershipCase({ conf }: GroupStatus, reader: ReplicaId): ReadCase | null {
  if (conf.votersOutgoing.length > 0) return 'joint';
  if (conf.learners.includes(reader)) return 'learner';
  if (!conf.voters.includes(reader)) return null;
  if (conf.voters.length === 5) return 'fiveVoters';
  return conf.voters.length === 3 ? 'threeVoters' : null;
}
