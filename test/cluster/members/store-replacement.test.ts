/** A store that was fenced for good is set aside, and an empty one takes its place, through a crash at any step. */
import assert from 'node:assert/strict';
import { access, mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, test } from 'node:test';
import { encodeDocument } from '../../../src/transport/documents.ts';
import {
  openIdentity,
  storedIdentity,
  writeFounded,
  type NodeIdentity,
} from '../../../src/transport/identity.ts';
import { type RefusalCode, StoreFence } from '../../../src/transport/fencing.ts';
import { deleteSetAside, openStore, readRejoin } from '../../../src/cluster/store-replacement.ts';
import { writeTableCopy } from '../../../src/cluster/topology-machine.ts';
import { foundingTopology } from '../../../src/cluster/topology.ts';
import { Storage } from '../../../src/storage/storage.ts';
import { newDirectory } from '../../storage/stores.ts';

const MEMBERS = ['a', 'b', 'c'].map((name, i) => ({
  name,
  storeId: `store-${name}`,
  address: `127.0.0.1:${7001 + i}`,
}));
let directory = '';
const setAside: { path: string; reason: string }[] = [];

beforeEach(() => {
  directory = newDirectory();
  setAside.length = 0;
});

const path = (...names: string[]): string => join(directory, ...names);
const exists = (...names: string[]): Promise<boolean> =>
  access(path(...names)).then(
    () => true,
    () => false,
  );
const openOrReplace = (
  prepare = (at: string): Promise<Storage> => Storage.open(at),
): Promise<Storage> =>
  openStore(directory, {
    open: () => Storage.open(directory),
    prepare,
    onSetAside: (path, reason) => setAside.push({ path, reason }),
  });

/** A member's store, fenced by a peer. */
async function fenced(code: RefusalCode, wasMember = false): Promise<NodeIdentity> {
  const storage = await openOrReplace();
  const identity = await openIdentity(storage.facts, 'c');
  await writeFounded(storage.facts, { clusterId: 'c0ffee', members: MEMBERS, mintedKey: 'beef' });
  await storage.facts.put('mine', encodeDocument({ of: identity.storeId }));
  await new StoreFence({
    facts: storage.facts,
    identity,
    promises: () => 0,
    wasMember: () => wasMember,
  }).fence('a', { code, reason: 'it forgot' });
  await storage.close();
  return identity;
}

async function assertReplaces(old: NodeIdentity): Promise<void> {
  const storage = await openOrReplace();
  assert.deepEqual(readRejoin(storage.facts), {
    clusterId: 'c0ffee',
    mintedKey: 'beef',
    addresses: ['127.0.0.1:7001', '127.0.0.1:7002'],
    reason: 'it forgot',
  });
  assert.equal(storage.facts.get('mine'), undefined, 'nothing else is taken over');
  assert.deepEqual(storage.groups(), []);
  const identity = await openIdentity(storage.facts, null);
  assert.equal(identity.name, 'c');
  assert.notEqual(identity.storeId, old.storeId);
  await storage.close();
  assert.equal(await exists('db.next'), false);
  // The directory that was set aside is complete.
  await mkdir(path('look'));
  await rename(path('db.set-aside'), path('look', 'db'));
  const before = await Storage.open(path('look'));
  assert.notEqual(before.facts.get('mine'), undefined);
  await before.close();
}

test('a store that was fenced for good is set aside, and the next one has its name, cluster and key', async () => {
  const old = await fenced('rolled_back');
  await (await openOrReplace()).close();
  assert.deepEqual(setAside, [{ path: path('db.set-aside'), reason: 'it forgot' }]);
  await assertReplaces(old);
  assert.equal(setAside.length, 1, 'once');
});

test('a store that was removed while it was down is set aside', async () => {
  await assertReplaces(await fenced('removed'));
});

test('a removed store is deleted only if its drain had ended', async () => {
  const founded = foundingTopology({ clusterId: 'c0ffee', members: MEMBERS, mintedKey: '' });
  for (const isDrained of [true, false]) {
    const old = await fenced('removed');
    const storage = await Storage.open(directory);
    // Until the drain ends, one replica is still leaving.
    const leaving = (group: number) =>
      isDrained || group !== 7
        ? []
        : [{ id: 3, node: 'c', voter: true, phase: 'leaving' as const }];
    const groups = founded.groups.map((placement, group) => ({
      ...placement,
      replicas: [...placement.replicas.slice(0, 2), ...leaving(group)],
    }));
    await writeTableCopy(storage.facts, { ...founded, groups });
    await storage.close();
    const next = await openOrReplace();
    assert.notEqual(storedIdentity(next.facts)?.storeId, old.storeId);
    await next.close();
    assert.deepEqual(
      [setAside.length, await exists('db.set-aside')],
      isDrained ? [0, false] : [1, true],
    );
  }
});

test('sound stores, unexpected ones and those that were removed while they ran are kept', async () => {
  for (const code of ['removed', 'store_changed'] as const) {
    const old = await fenced(code, true);
    const storage = await openOrReplace();
    assert.equal((await openIdentity(storage.facts, 'c')).storeId, old.storeId);
    await storage.close();
  }
  assert.deepEqual([setAside, await exists('db.set-aside')], [[], false]);
});

test('a crash while the next store is prepared leaves the old one, and the next start tries again', async () => {
  const old = await fenced('duplicate');
  const crash = async (at: string): Promise<Storage> => {
    // Half of one: opened and named, but without what it needs to join.
    const half = await Storage.open(at);
    await openIdentity(half.facts, 'half');
    await half.close();
    throw new Error('crash');
  };
  await assert.rejects(openOrReplace(crash), /crash/);
  assert.deepEqual(
    [await exists('db'), await exists('db.next', 'db'), await exists('db.set-aside')],
    [true, true, false],
  );
  await (await openOrReplace()).close();
  await assertReplaces(old);
});

test('after a crash between the two renames the next start uses the prepared store', async () => {
  const old = await fenced('rolled_back');
  await (await openOrReplace()).close();
  await mkdir(path('db.next'));
  await rename(path('db'), path('db.next', 'db'));
  await assertReplaces(old);
});

test('only the last store that was set aside is kept', async () => {
  await fenced('rolled_back');
  await (await openOrReplace()).close();
  const second = await openOrReplace();
  const identity = await openIdentity(second.facts, 'c');
  await new StoreFence({
    facts: second.facts,
    identity,
    promises: () => 0,
    wasMember: () => false,
  }).fence('a', { code: 'rolled_back', reason: 'again' });
  await second.close();
  const third = await openOrReplace();
  assert.equal(readRejoin(third.facts)?.reason, 'again');
  assert.equal(storedIdentity(third.facts)?.name, 'c');
  await third.close();
  assert.equal(setAside.length, 2);
});

test('a store that was set aside is deleted only while all groups can be read', async () => {
  const noQuorum = () => Promise.reject(new Error('no quorum'));
  assert.equal(await deleteSetAside(directory, noQuorum), null);
  await fenced('rolled_back');
  await (await openOrReplace()).close();
  await assert.rejects(deleteSetAside(directory, noQuorum), /no quorum/);
  assert.equal(await exists('db.set-aside'), true);
  assert.equal(await deleteSetAside(directory, async () => 0), path('db.set-aside'));
  assert.deepEqual([await exists('db.set-aside'), await exists('db')], [false, true]);
});
