/** Fencing of stale disks: a data directory that was wiped, copied or rolled back never votes as the member it was. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { PeerHello } from '../../src/transport/link-frames.ts';
import { type Generation, IdentityError, LINEAGE_MAX, openIdentity } from '../../src/transport/identity.ts';
import { type StoreState, StoreFence } from '../../src/transport/fencing.ts';
import { PeerRegistry } from '../../src/transport/peer-registry.ts';
import { FileFacts } from '../support/cluster-facts.ts';
import { newDirectory } from '../storage/stores.ts';

const directory = newDirectory();

test('name and store id are kept, and each open takes a new generation and nonce', async () => {
  const first = await openIdentity(new FileFacts(join(directory, 'minted')), null);
  const second = await openIdentity(new FileFacts(join(directory, 'minted')), null);
  assert.deepEqual([second.name, second.storeId, second.clusterId], [first.name, first.storeId, '']);
  assert.deepEqual([first.generation, second.generation], [1, 2]);
  assert.deepEqual(second.lineage, [{ nonce: first.nonce, checkpoint: 0 }, { nonce: second.nonce, checkpoint: 0 }]);
});

test('a configured name that differs from the stored one is an error with both names', async () => {
  const path = join(directory, 'named');
  await openIdentity(new FileFacts(path), 'a');
  await assert.rejects(openIdentity(new FileFacts(path), 'b'), (error: Error) => error instanceof IdentityError && /'b'.*'a'/.test(error.message));
});

test('a damaged identity is an error, and is never replaced', async () => {
  const facts = new FileFacts(join(directory, 'damaged'));
  await facts.put('identity', Buffer.from('{"name":"a"}'));
  await assert.rejects(openIdentity(facts, 'a'), IdentityError);
});


/** Generations of one directory, written `nonce:checkpoint`. */
function generations(...texts: string[]): Generation[] {
  return texts.map((text) => {
    const [nonce = '', checkpoint = '0'] = text.split(':');
    return { nonce, checkpoint: Number(checkpoint) };
  });
}

function hello(name: string, lineage: Generation[], options: { stores?: StoreState[]; generation?: number } = {}): PeerHello {
  return {
    name, storeId: `store-${name}`, clusterId: 'c', address: 'x:1', wireFormat: 1, lineage,
    generation: options.generation ?? lineage.length, nonce: lineage.at(-1)?.nonce ?? '', stores: options.stores ?? [],
  };
}

function stateOf(name: string, generation: number, open: string): StoreState {
  const [{ nonce, checkpoint }] = generations(open) as [Generation];
  return { storeId: `store-${name}`, generation, nonce, checkpoint };
}

function registryOn(facts: FileFacts): PeerRegistry {
  return new PeerRegistry({ facts, storeId: 'own', clusterId: () => 'c', memberStore: () => null, isRetired: () => false });
}

test('a wiped disk never votes: its new store is not the one of the member, and the old one is retired', async () => {
  const registry = new PeerRegistry({ facts: new FileFacts(join(directory, 'wiped')), storeId: 'own', clusterId: () => 'c', memberStore: () => 'store-before', isRetired: (store) => store === 'store-before' });
  assert.equal((await registry.admit(hello('p', generations('1'))))?.code, 'stale');
  assert.equal((await registry.admit({ ...hello('p', generations('1')), storeId: 'store-before' }))?.code, 'removed');
});

test('a peer is admitted once its generation is durable, also after a restart of the registry', async () => {
  const path = join(directory, 'registry');
  const crashing = registryOn(new FileFacts(path, { put: 0, when: 'before' }));
  assert.equal((await crashing.admit(hello('p', generations('1', '2'))))?.code, 'failed');
  assert.equal((await crashing.admit(hello('p', generations('1', '2'))))?.code, 'failed', 'what could not be kept is not admitted at the second try either');
  assert.equal(await registryOn(new FileFacts(path)).admit(hello('p', generations('1', '2'))), null);
  const restarted = registryOn(new FileFacts(path));
  assert.equal((await restarted.admit(hello('p', generations('1'))))?.code, 'rolled_back');
  assert.equal((await restarted.admit(hello('p', generations('1', 'x'))))?.code, 'duplicate');
  assert.equal((await restarted.admit(hello('p', generations('1', 'x', '3'))))?.code, 'rolled_back');
  assert.equal(await restarted.admit(hello('p', generations('1', '2', '3'))), null);
  assert.equal((await restarted.admit({ ...hello('p', generations('1', '2', '3')), clusterId: 'd' }))?.code, 'other_cluster');
});

test('a past generation with a lower checkpoint than the known one is refused', async () => {
  const cases: [remembered: string, claimed: string[], code: string | null][] = [
    ['2:7', ['1', '2:7', '3'], null],
    ['2:7', ['1', '2:9', '3'], null],
    ['2:7', ['1', '2:6', '3'], 'rolled_back'],
    ['2:7', ['1', '2:0', '3'], 'rolled_back'],
    // Restarts do not wash it off: the end of generation 2 stays in the lineage.
    ['2:7', ['1', '2:6', '3:50', '4:50', '5'], 'rolled_back'],
    ['2:7', ['1', '2:7', '3:50', '4:50', '5'], null],
    // A second link of the running process: its hello may be older than a checkpoint announced on the first link.
    ['2:7', ['1', '2:6'], null],
  ];
  for (const [i, [remembered, claimed, code]] of cases.entries()) {
    const path = join(directory, `checkpoint-${i}`);
    const registry = registryOn(new FileFacts(path));
    const [open] = generations(remembered) as [Generation];
    const peer = hello('p', generations('1', `${open.nonce}:0`));
    assert.equal(await registry.admit(peer), null);
    registry.update(peer, { checkpoint: open.checkpoint, stores: [] });
    await registry.settled();
    for (const judge of [registry, registryOn(new FileFacts(path))]) {
      assert.equal((await judge.admit(hello('p', generations(...claimed))))?.code ?? null, code, `${remembered} against ${claimed.join(' ')}`);
    }
  }
});

test('states that one peer announces of another count here too, also after a restart', async () => {
  const path = join(directory, 'shared');
  const registry = registryOn(new FileFacts(path));
  const rolledBack = hello('x', generations('1', '2:3', '3'));
  assert.equal(await registry.admit(rolledBack), null, 'nobody knows better yet');
  assert.equal(registry.check(rolledBack), null);
  const teller = hello('a', generations('1'), { stores: [stateOf('x', 2, '2:3')] });
  assert.equal(await registry.admit(teller), null);
  assert.equal(registry.check(rolledBack), null, 'the teller agrees');
  registry.update(teller, { checkpoint: 1, stores: [stateOf('x', 2, '2:9')] });
  assert.equal(registry.check(rolledBack)?.code, 'rolled_back');
  assert.match(registry.check(rolledBack)?.reason ?? '', /seen by node 'a' at checkpoint 9, but .* only 3/);
  await registry.settled();
  const restarted = registryOn(new FileFacts(path));
  assert.equal((await restarted.admit(rolledBack))?.code, 'rolled_back');
  assert.equal(await restarted.admit(hello('y', generations('1'))), null);
  // A teller that forgets does not take back what it said.
  assert.equal(await restarted.admit(hello('a', generations('1:1', '2'), { stores: [stateOf('x', 1, '1')] })), null);
  assert.equal((await restarted.admit(rolledBack))?.code, 'rolled_back');
  assert.deepEqual(restarted.stores().map(({ storeId, generation }) => [storeId, generation]), [['store-x', 3], ['store-a', 2], ['store-y', 1]]);
});

test('two opens of one generation, admitted by different peers, are both refused once the peers are linked', async () => {
  const [one, two] = [hello('x', generations('1', '2a')), hello('x', generations('1', '2b'))];
  const registry = registryOn(new FileFacts(join(directory, 'split')));
  assert.equal(await registry.admit(one), null);
  assert.equal(await registry.admit(hello('a', generations('1'), { stores: [stateOf('x', 2, '2b')] })), null);
  assert.equal(registry.check(one)?.code, 'duplicate');
  assert.equal((await registry.admit(two))?.code, 'duplicate');
});

test('a node with more generations than it can prove is refused only by a peer that was away', async () => {
  const lineage = generations(...Array.from({ length: LINEAGE_MAX }, (_, i) => `n${i}`));
  const path = join(directory, 'unproven');
  const away = registryOn(new FileFacts(path));
  assert.equal(await away.admit(hello('x', generations('1'))), null);
  assert.equal((await away.admit(hello('x', lineage, { generation: 5000 })))?.code, 'unproven');
  const present = registryOn(new FileFacts(join(directory, 'proven')));
  assert.equal(await present.admit(hello('a', generations('1'), { stores: [stateOf('x', 1, '1')] })), null);
  assert.equal(await present.admit(hello('x', lineage, { generation: 5000 })), null);
});

test('checkpoints announced during a write are stored by one more write', async () => {
  const facts = new FileFacts(join(directory, 'coalesced'));
  const registry = registryOn(facts);
  const peers = ['p', 'q'].map((name) => hello(name, generations('1')));
  for (const peer of peers) await registry.admit(peer);
  const before = facts.puts;
  for (let checkpoint = 1; checkpoint <= 50; checkpoint++) for (const peer of peers) registry.update(peer, { checkpoint, stores: [] });
  await registry.settled();
  assert.ok(facts.puts - before <= 2, `${facts.puts - before} writes`);
  assert.deepEqual(registryOn(new FileFacts(join(directory, 'coalesced'))).stores().map(({ checkpoint }) => checkpoint), [50, 50]);
});

async function fenceOn(path: string, promises: () => number = () => 0): Promise<StoreFence> {
  const facts = new FileFacts(path);
  return new StoreFence({ facts, identity: await openIdentity(facts, 'x'), promises, wasMember: () => false });
}

test('a checkpoint counts once it is durable, and the next generation keeps it in its lineage', async () => {
  const path = join(directory, 'fence');
  const fence = await fenceOn(path);
  const writing = fence.writeCheckpoint();
  assert.equal(fence.checkpoint, 0);
  await writing;
  await fence.writeCheckpoint();
  assert.deepEqual([fence.checkpoint, fence.lineage().map((open) => open.checkpoint)], [2, [2]]);
  assert.deepEqual((await fenceOn(path)).lineage().map((open) => open.checkpoint), [2, 0]);
  // A generation without a checkpoint does not inherit the one before.
  assert.deepEqual((await fenceOn(path)).lineage().map((open) => open.checkpoint), [2, 0, 0]);
});

test('a checkpoint is due at first and after each promise, and not without one', async () => {
  let promises = 0;
  const fence = await fenceOn(join(directory, 'due'), () => promises);
  assert.equal(fence.isDue, true);
  const writing = fence.writeCheckpoint();
  promises += 1;
  await writing;
  assert.equal(fence.isDue, true, 'promised while the checkpoint was written');
  await fence.writeCheckpoint();
  assert.equal(fence.isDue, false);
});

test('a checkpoint that could not be written does not count', async () => {
  const path = join(directory, 'torn');
  const facts = new FileFacts(path, { put: 1, when: 'after' });
  const fence = new StoreFence({ facts, identity: await openIdentity(facts, 'x'), promises: () => 0, wasMember: () => false });
  await assert.rejects(fence.writeCheckpoint());
  assert.deepEqual([fence.checkpoint, fence.isDue], [0, false]);
});

test('a node fences itself by what peers know of its directory, for good', async () => {
  const path = join(directory, 'self');
  const first = await fenceOn(path);
  const nonce = first.lineage()[0]?.nonce ?? '';
  const facts = new FileFacts(path);
  const identity = await openIdentity(facts, 'x');
  const fence = new StoreFence({ facts, identity, promises: () => 0, wasMember: () => false });
  const stores = (generation: number, nonce: string, checkpoint: number): StoreState[] => [{ storeId: identity.storeId, generation, nonce, checkpoint }];
  assert.equal(fence.check([], 'a'), null);
  assert.equal(fence.check(stores(1, nonce, 0), 'a'), null);
  assert.equal(fence.check(stores(2, identity.nonce, 0), 'a'), null);
  assert.equal(fence.check(stores(1, nonce, 1), 'a')?.code, 'rolled_back');
  assert.equal(fence.check(stores(1, 'other', 0), 'a')?.code, 'rolled_back');
  assert.equal(fence.check(stores(2, 'other', 0), 'a')?.code, 'duplicate');
  assert.equal(fence.check(stores(3, 'later', 0), 'a')?.code, 'rolled_back');
  // A resumed image of the whole machine: the very process has been further than it knows.
  assert.equal(fence.check(stores(2, identity.nonce, 1), 'a')?.code, 'rolled_back');
  await fence.fence('a', { code: 'store_changed', reason: 'another directory' });
  assert.equal((await fenceOn(path)).fenced, null);
  const again = await fenceOn(path);
  await again.fence('a', { code: 'rolled_back', reason: 'it forgot' });
  assert.deepEqual((await fenceOn(path)).fenced, { by: 'a', reason: 'it forgot', code: 'rolled_back' });
});
