/** Membership changes across restarts: the disk must keep the commit index, or two majorities decide differently. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfChangeType } from '../../raft/types.ts';
import type { ReplicaId } from '../../raft/types.ts';
import { Cluster } from './golden/cluster.ts';

const LIMITS = { messageBytesMax: 4096, inflightMessagesMax: 16, inflightBytesMax: 65536, uncommittedBytesMax: 65536, committedBytesMax: 65536 };
const ALL = [1, 2, 3, 4, 5];

function remove(cluster: Cluster, leader: ReplicaId, replica: ReplicaId): void {
  const change = { changes: [{ type: ConfChangeType.remove, replica }], joint: false, autoLeave: false, context: new Uint8Array() };
  assert.equal(cluster.raft(leader).proposeConfChange(change).ok, true);
}

function cut(cluster: Cluster, side: readonly ReplicaId[]): void {
  for (const a of side) {
    for (const b of ALL.filter((id) => !side.includes(id))) {
      cluster.cut(a, b);
      cluster.cut(b, a);
    }
  }
}

/**
 * 1 removes 5 and then 4. Neither hears of it, and 3 restarts with both changes in its log. The old majority of 3, 4 and 5
 * and the new one of 1 and 2 share nobody. Returns the terms of what was committed anywhere at the next index: one, or the log
 * has split.
 */
function termsCommitted(losesCommit: boolean): number[] {
  const cluster = new Cluster(ALL, { voters: ALL, votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false }, LIMITS);
  cluster.raft(1).campaign();
  cluster.stabilize();
  const { disk } = cluster.node(3);
  const { appliedIndex, conf } = disk;
  disk.losesCommit = losesCommit;
  cut(cluster, [4, 5]);
  remove(cluster, 1, 5);
  cluster.stabilize();
  remove(cluster, 1, 4);
  cluster.stabilize();
  assert.deepEqual(cluster.raft(1).status().conf.voters, [1, 2, 3]);
  const changed = cluster.raft(1).commit;
  cluster.crash(3);
  // Applied state is never asked to be durable: the log repeats it.
  Object.assign(disk, { appliedIndex, conf });
  cluster.restart(3);
  cluster.heal();
  cut(cluster, [1, 2]);
  for (let tick = 0; tick < 60; tick++) {
    for (const id of ALL) cluster.raft(id).tick();
    cluster.stabilize();
  }
  cluster.raft(1).propose([new TextEncoder().encode('x')]);
  cluster.stabilize();
  const committed = ALL.filter((id) => cluster.raft(id).commit > changed);
  return [...new Set(committed.map((id) => cluster.node(id).disk.term(changed + 1)))];
}

test('two membership changes in the log elect no second leader after a restart', () => {
  assert.deepEqual(termsCommitted(false), [1]);
});

test('without the commit index on disk, two leaders commit different entries', () => {
  assert.deepEqual(termsCommitted(true), [1, 2]);
});
