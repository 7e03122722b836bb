/** The steps by which a leader replaces a replica of its group. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfChangeType, type RaftStatus } from '../../../raft/types.ts';
import { nextStep } from '../../../src/cluster/replica-mover.ts';
import type { PlacedReplica } from '../../../src/cluster/topology.ts';
import { confOf } from '../../storage/stores.ts';

/** Replica 1 leads the voters 1 to 3. Replica 3 leaves, and the learner 4 is its successor. */
function step({ silent = [] as number[], learnerMatch = 1000, isLost = false }) {
  const progress = [2, 3, 4].map((replica) => {
    const match = replica === 4 ? learnerMatch : 1000;
    return { replica, match, state: 'replicate', active: !silent.includes(replica) };
  });
  const conf = confOf([1, 2, 3], [4]);
  const status = { id: 1, commit: 1000, conf, progress } as unknown as RaftStatus;
  const replicas: PlacedReplica[] = [
    { id: 1, node: 'a', voter: true, phase: 'settled' },
    { id: 2, node: 'b', voter: true, phase: 'settled' },
    { id: 3, node: 'c', voter: true, phase: 'leaving', ...(isLost && { lost: true }) },
    { id: 4, node: 'd', voter: true, phase: 'changing' },
  ];
  return nextStep(status, { replicas, nextReplica: 5, preferred: 'a' });
}

test('a voter leaves only in one joint change with a successor that has caught up', () => {
  assert.equal(step({ learnerMatch: 0 }).type, 'wait');
  assert.equal(step({ learnerMatch: 0, isLost: true }).type, 'wait');
  assert.equal(step({ silent: [4] }).type, 'wait');
  const changes = [
    { type: ConfChangeType.addVoter, replica: 4 },
    { type: ConfChangeType.remove, replica: 3 },
  ];
  assert.partialDeepStrictEqual(step({}), { type: 'change', change: { changes, joint: true } });
});
