/** A leader's share of the bytes that should leave short disks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diskDemand } from '../../src/cluster/disk-demand.ts';

interface Replicas {
  readonly match?: number;
  readonly state?: 'replicate' | 'snapshot';
  /** Of the groups 0 to 3, as the reports state them. */
  readonly appliedIndexes?: number[];
}

/**
 * Node a leads the groups 0 to 3. Node c has the even groups, node d the odd ones. Rows have last
 * left group 2, at index 990.
 */
function demandOf(excess: Record<string, number>, replicas: Replicas = {}) {
  const { match = 1000, state = 'replicate', appliedIndexes } = replicas;
  const hosts = (group: number): string[] => ['a', 'b', group % 2 === 0 ? 'c' : 'd'];
  const reports = Object.entries(excess).map(
    ([node, excessBytes]) => [node, { excessBytes, appliedIndexes }] as const,
  );
  return diskDemand(new Map(reports), {
    view: { hosts, node: (group, replica) => hosts(group)[replica - 1] },
    statusOf: (group) => ({
      role: group < 4 ? 'leader' : 'follower',
      commit: 1000,
      progress: [{ replica: 3, match, next: 1001, state, active: true, learner: false }],
    }),
    cooledIndexes: new Map([[2, 990]]),
  });
}

test('disks with space ask for nothing', () => {
  assert.deepEqual(demandOf({ a: 0, c: 0 }), { groups: [], bytes: 0 });
});

test('the disk of a follower concerns only its groups', () => {
  assert.deepEqual(demandOf({ c: 1280 }), { groups: [0, 2], bytes: 20 });
});

test('bytes that leave a group count for all its replicas', () => {
  assert.deepEqual(demandOf({ a: 2560, b: 256 }), { groups: [0, 1, 2, 3], bytes: 40 });
});

test('a replica that lags must catch up first', () => {
  assert.deepEqual(demandOf({ c: 1280 }, { match: 900 }), { groups: [], bytes: 0 });
});

test('a report counts only if its node had applied the last cooling', () => {
  const outdated = { appliedIndexes: [1000, 0, 989, 0] };
  assert.deepEqual(demandOf({ c: 1280 }, outdated), { groups: [], bytes: 0 });
  const current = { appliedIndexes: [980, 0, 990, 0] };
  assert.deepEqual(demandOf({ c: 1280 }, current), { groups: [0, 2], bytes: 20 });
});

test('a replica that is stopped or needs a snapshot does not keep its disk full', () => {
  const stopped = { appliedIndexes: [1000, 0, 0, 0] };
  assert.equal(demandOf({ c: 1280 }, stopped).bytes, 20);
  const appliedIndexes = [1000, 0, 989, 0];
  assert.equal(demandOf({ c: 1280 }, { appliedIndexes, state: 'snapshot' }).bytes, 20);
});
