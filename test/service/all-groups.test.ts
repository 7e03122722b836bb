/** Reads of groups that other nodes host: slow, silent and failing hosts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ApiError } from '../../src/base/errors.ts';
import { FairQueue } from '../../src/base/fair-queue.ts';
import { readGroups, readInTurn } from '../../src/catalog/all-groups.ts';

const silent = (): Promise<string> => new Promise(() => {});
const down = (): Promise<string> => Promise.reject(new ApiError('raft_unavailable', 'down'));

/** Reads group 0 here, and group 1 from the hosts, in their order. */
function read(hosts: Record<string, () => Promise<string>>): Promise<string[]> {
  const router = {
    hosts: (group: number) => group === 0,
    readsHere: (group: number) => group === 0,
    hostsOf: () => Object.keys(hosts),
    barrier: async () => true,
  };
  return readGroups(
    router,
    { groups: [0, 1], deadline: performance.now() + 4000 },
    { here: async () => 'here', there: (node) => hosts[node]?.() ?? assert.fail(node) },
  );
}

test('a late answer counts, also after the next host has failed', async () => {
  const late = Promise.withResolvers<string>();
  const next = (): Promise<string> => {
    setImmediate(() => late.resolve('slow'));
    return down();
  };
  assert.deepEqual(await read({ slow: () => late.promise, next }), ['here', 'slow']);
});

test('a silent host and one that is down leave time for the next', async () => {
  assert.deepEqual(await read({ silent, down, last: async () => 'last' }), ['here', 'last']);
});

test('a node whose disk lags reads its own groups elsewhere', async () => {
  const router = {
    hosts: () => true,
    readsHere: () => false,
    hostsOf: () => ['peer'],
    barrier: async () => true,
  };
  const readers = { here: async () => 'here', there: async (node: string) => node };
  const wanted = { groups: [0], deadline: performance.now() + 4000 };
  assert.deepEqual(await readGroups(router, wanted, readers), ['peer']);
});

test('a host that gives up one group during a read is asked again for the others', async () => {
  const all = ['a', 'b', 'c'];
  const hosts = [all, all, all, all];
  const router = {
    hosts: () => false,
    readsHere: () => false,
    hostsOf: (group: number) => hosts[group] ?? [],
    barrier: async () => true,
  };
  const moves = [0, 1, 2];
  const there = async (node: string, groups: readonly number[]): Promise<readonly number[]> => {
    const moved = moves.shift();
    if (moved === undefined) return groups;
    hosts[moved] = [...all.filter((host) => host !== node), 'new'];
    throw new ApiError('raft_unavailable', 'moved');
  };
  const wanted = { groups: [0, 1, 2, 3], deadline: performance.now() + 4000 };
  const parts = await readGroups(router, wanted, { here: () => assert.fail(), there });
  assert.deepEqual(parts.flat().toSorted(), wanted.groups);
});

test('a silent host is not asked again, even if one of its groups has moved', async () => {
  const asked: string[] = [];
  const router = {
    hosts: () => false,
    readsHere: () => false,
    hostsOf: (group: number) => (group === 0 && asked.length > 0 ? ['next'] : ['silent', 'next']),
    barrier: async () => true,
  };
  const there = async (node: string): Promise<string> => {
    asked.push(node);
    return node === 'silent' ? silent() : node;
  };
  const wanted = { groups: [0, 1], deadline: performance.now() + 4000 };
  await readGroups(router, wanted, { here: () => assert.fail(), there });
  assert.deepEqual(asked, ['silent', 'next']);
});

test('without any answer, the error names the group', async () => {
  await assert.rejects(read({ a: down, b: down }), /Raft group 1 cannot be read/);
});

test('waiting reads confirm their groups at once, a refused one never, and all leave the queue', async () => {
  const bounds = { running: 1, runningPerClient: 1, waiting: 2, waitingPerClient: 2 };
  const queue = new FairQueue({ what: 'reads', ...bounds });
  const barriers: ((isHosted: boolean) => void)[] = [];
  const barrier = () => new Promise<boolean>((resolve) => barriers.push(resolve));
  const router = { hosts: () => true, readsHere: () => true, hostsOf: () => [], barrier };
  const reads = ['a', 'b', 'c', 'd'].map((name) => {
    const hosted = { groups: [0], deadline: 0, turn: queue.enter(() => '') };
    return readInTurn(router, hosted, async () => name).catch(({ code }: ApiError) => code);
  });
  await nextTurn();
  assert.equal(barriers.length, 3);
  for (const [i, end] of barriers.entries()) end(i !== 1);
  assert.deepEqual(await Promise.all(reads), ['a', 'raft_unavailable', 'c', 'overloaded']);
});
