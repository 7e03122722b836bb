/** The bounds of fencing, on facts in memory. Whole stories are in wiped-disk.test.ts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { Checkpoints, readFenced, StoreFence } from '../../src/transport/fencing.ts';

/** Generation 3 of a directory that can prove generation 2, which ended at checkpoint 5. */
function open(wasMember = false) {
  const stored = new Map<string, Uint8Array>();
  const facts = {
    get: (key: string) => stored.get(key),
    put: async (key: string, value: Uint8Array) => void stored.set(key, value),
  };
  const lineage = [
    { nonce: 'past', checkpoint: 5 },
    { nonce: 'now', checkpoint: 0 },
  ];
  const identity = { name: 'a', storeId: 's', generation: 3, nonce: 'now', lineage };
  const raft = { promises: 0 };
  const fence = new StoreFence({
    facts,
    identity,
    promises: () => raft.promises,
    wasMember: () => wasMember,
  } as never);
  return { fence, facts, raft };
}

test('a directory is refused if a peer knows a state that it does not descend from', async () => {
  const { fence } = open();
  await fence.writeCheckpoint();
  for (const [generation, nonce, checkpoint, code] of [
    [3, 'now', 1, undefined],
    [3, 'now', 2, 'rolled_back'],
    [3, 'twin', 0, 'duplicate'],
    [4, 'later', 0, 'rolled_back'],
    [2, 'past', 5, undefined],
    [2, 'past', 6, 'rolled_back'],
    [2, 'twin', 0, 'rolled_back'],
    [1, 'first', 0, 'unproven'],
  ] as const) {
    const known = { storeId: 's', generation, nonce, checkpoint };
    assert.equal(fence.check([known], 'b')?.code, code, JSON.stringify(known));
    assert.equal(fence.check([{ ...known, storeId: 'other' }], 'b'), null);
  }
  assert.deepEqual(
    fence.lineage().map(({ checkpoint }) => checkpoint),
    [5, 1],
  );
});

test('the first refusal decides whether the fence lasts and the directory is replaced', async () => {
  for (const [code, wasMember, isStored, isReplaced] of [
    ['rolled_back', true, true, true],
    ['duplicate', true, true, true],
    ['removed', false, true, true],
    ['removed', true, false, false],
    ['store_changed', false, false, false],
    ['unproven', false, true, false],
  ] as const) {
    const { fence, facts } = open(wasMember);
    assert.equal(await fence.fence('b', { code, reason: 'seen' }), isReplaced, code);
    assert.equal(await fence.fence('c', { code: 'duplicate', reason: 'seen' }), false);
    assert.deepEqual([fence.fenced?.code, readFenced(facts) !== null], [code, isStored]);
  }
});

test('news is announced at most once a second, and a promise only after its checkpoint', async () => {
  const { fence, facts, raft } = open();
  const known = { version: 0, stores: () => [] };
  const announced: number[] = [];
  const checkpoints = new Checkpoints(fence, known, ({ checkpoint }) => announced.push(checkpoint));
  const at = async (ms: number): Promise<number[]> => {
    checkpoints.tick(ms);
    await turn();
    return announced.splice(0);
  };
  assert.deepEqual(await at(0), [1]);
  raft.promises++;
  assert.deepEqual([await at(999), await at(1000), await at(2000)], [[], [2], []]);
  known.version++;
  assert.deepEqual([await at(3000), await at(4000)], [[2], []]);
  void fence.writeCheckpoint();
  raft.promises++;
  await checkpoints.last();
  assert.deepEqual(announced.splice(0), [4]);
  facts.put = () => Promise.reject(new Error('EIO'));
  raft.promises++;
  assert.deepEqual(await at(5000), []);
});
