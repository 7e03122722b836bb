/** Whether a search may read the archive, on a node that hosts all groups but the first. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AckedGroup, StoredGroup } from '../../../archiver/positions/ports.ts';
import { isUpToDate } from '../../../archiver/positions/up-to-date.ts';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { memoryCluster, memoryNode } from '../../support/archive/memory-positions.ts';

const STORED: StoredGroup = { term: 1, count: 5, repair: null };
const DEAD = new Promise<never>(() => undefined);
const node = { ...memoryNode(), hosts: (group: number) => group > 0 };
const GROUPS = Array.from({ length: GROUP_COUNT }, (_, group) => group);
/** The answer of a member that hosts all groups. */
const acked = async (count: number) =>
  GROUPS.map((group) => ({ group, acked: { term: 1, count } }));

function check(answers: Promise<AckedGroup[]>[], first = STORED): Promise<boolean> {
  const groups = GROUPS.map(() => STORED).with(0, first);
  const unaccepted = { cluster: null, acceptance: null, adoptedBy: null, newestImages: [] };
  const store = { read: async (owner: string) => ({ owner, groups, ...unaccepted }) };
  const cluster = { ...memoryCluster(), askAcked: () => answers };
  return isUpToDate('cluster', { store, cluster, node });
}

test('two replicas of a group suffice, so a dead member delays no search', async () => {
  assert.equal(await check([acked(5), DEAD, acked(5)]), true);
});

test('a replica that lags does not hide a lost write', async () => {
  const late = new Promise(setImmediate).then(() => acked(6));
  assert.equal(await check([acked(5), late]), false);
});

test('the only replica that answers decides, and without any the archive is in doubt', async () => {
  assert.equal(await check([acked(5), Promise.resolve([])]), true);
  assert.equal(await check([Promise.resolve([])]), false);
});

test('a group that is being written again may have erased text at any position', async () => {
  assert.equal(await check([acked(5)], { ...STORED, repair: 'rewrite' }), false);
});

test('only the own database is up to date, at the confirmed step and without an adoption', async () => {
  const mayRead = (owner: string | null, step: number | null, acceptance: string | null = null) => {
    const groups = GROUPS.map(() => STORED);
    const found = { owner, cluster: step && { step }, acceptance, groups };
    const cluster = { askAcked: () => [acked(5)], record: () => ({ confirmed: { step: 7 } }) };
    return isUpToDate('us', { store: { read: async () => found }, cluster, node } as never);
  };
  const answers = [mayRead('us', 7), mayRead('us', 6), mayRead('us', null)];
  assert.deepEqual(await Promise.all(answers), [true, false, false]);
  assert.equal(await mayRead('us', 7, 'adoption'), false);
  await assert.rejects(mayRead('them', 7), /belongs to another cluster/);
  await assert.rejects(mayRead(null, null), /has no archive/);
});

test('a write that is acknowledged while the database is read does not count as lost', async () => {
  const late = Promise.withResolvers<AckedGroup[]>();
  const read = async (owner: string) => {
    late.resolve(acked(6));
    await new Promise(setImmediate);
    return { owner, acceptance: null, groups: GROUPS.map(() => STORED) };
  };
  const cluster = { ...memoryCluster(), askAcked: () => [acked(5), acked(5), late.promise] };
  assert.equal(await isUpToDate('us', { store: { read }, cluster, node } as never), true);
});
