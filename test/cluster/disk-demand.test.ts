/** A leader's share of the bytes that should leave short disks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { diskDemand } from '../../src/cluster/disk-demand.ts';

/** Node a leads the groups 0 to 3. Node c has the even groups, node d the odd ones. */
function demandOf(excess: Record<string, number>, match = 1000) {
  const hosts = (group: number): string[] => ['a', 'b', group % 2 === 0 ? 'c' : 'd'];
  const view = { hosts, node: (group: number, replica: number) => hosts(group)[replica - 1] };
  return diskDemand(new Map(Object.entries(excess)), view, (group) => ({
    role: group < 4 ? 'leader' : 'follower',
    commit: 1000,
    progress: [{ replica: 3, match, next: 1001, state: 'replicate', active: true, learner: false }],
  }));
}

test('disks with room ask for nothing', () => {
  assert.deepEqual(demandOf({ a: 0, c: 0 }), { groups: [], bytes: 0 });
});

test('the disk of a follower concerns only its groups', () => {
  assert.deepEqual(demandOf({ c: 1280 }), { groups: [0, 2], bytes: 20 });
});

test('bytes that leave a group count for all its replicas', () => {
  assert.deepEqual(demandOf({ a: 2560, b: 256 }), { groups: [0, 1, 2, 3], bytes: 40 });
});

test('a replica that lags must catch up first', () => {
  assert.deepEqual(demandOf({ c: 1280 }, 900), { groups: [], bytes: 0 });
});
