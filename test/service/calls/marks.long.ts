/** Marks in a cluster: every node finds them, whether it has their group or not. */
import assert from 'node:assert/strict';
import { afterEach, beforeEach, test } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { RIGHTS } from '../../../src/base/rights.ts';
import { findMarks } from '../../../src/contexts/index.ts';
import type { Consistency } from '../../../src/queries/index.ts';
import type { Ending } from '../../../src/service/index.ts';
import { madeCall } from '../../models/calls/made-call.ts';
import { GROUP, Mesh, until, type MeshNode } from '../../support/mesh.ts';

const GROUPS = [GROUP, groupOf('d'), groupOf('fork')];

let mesh: Mesh;
let calls = 0;
beforeEach(async () => {
  mesh = await Mesh.start(5, { groups: GROUPS, timeoutMs: 3000 });
});
afterEach(() => mesh.close());

function said(role: string) {
  return [{ role, parts: [{ type: 'text', text: 'Hello' }] }];
}

/** Stores a question. The result stores its answer. */
async function ask({ store }: MeshNode, context: string) {
  const writes = await store.atomicCalls();
  const name = { context, call: `call-${++calls}`, client: () => '', model: '' };
  const report = madeCall({ id: name.call });
  const stored = await store.reads.read(context, { verb: 'get' }, 'linearizable').catch(() => null);
  const version: number = stored === null ? 0 : JSON.parse(String(stored.body)).version;
  const unchanged = { replaces: null, key: null, settings: null, edits: [], rewindTo: null };
  const added = { messages: said('user'), copies: [] };
  const turn = { ifVersion: version, arrivalVersion: version, ...unchanged, ...added };
  await writes.begin({ ...name, report, request: '', rights: RIGHTS, create: {}, turn });
  const plain = { isAside: false, chunks: [], key: null, takeBack: null };
  return (answer: Pick<Ending, 'messages' | 'marks'>) =>
    writes.end({ ...name, report, ...plain, ...answer });
}

async function answer(context: string, ...marks: string[]): Promise<void> {
  const end = await ask(await mesh.leader(groupOf(context)), context);
  await end({ messages: said('assistant'), marks });
}

async function found(node: MeshNode, mark: string, consistency: Consistency = 'linearizable') {
  const hits = await node.store.marks.find({ groups: GROUPS, marks: [mark] }, consistency);
  return hits.map(({ context, seq, isLast }) => `${context}:${seq}${isLast ? '!' : ''}`).sort();
}

async function assertFoundEverywhere(mark: string, hits: readonly string[]): Promise<void> {
  for (const node of mesh.nodes.values()) assert.deepEqual(await found(node, mark), hits);
}

function stranger(): MeshNode {
  return mesh.strangers(GROUP)[0] ?? assert.fail();
}

test('every node finds a mark in the groups that it is given, and in no other', async () => {
  await assertFoundEverywhere('shared', []);
  await answer('c', 'shared');
  await answer('c', 'own');
  await answer('d', 'shared');
  await assertFoundEverywhere('shared', ['c:2', 'd:2!']);
  for (const node of mesh.nodes.values()) {
    await until('a stale hit', async () => (await found(node, 'own', 'stale')).join() === 'c:4!');
    const hits = await node.store.marks.find(
      { groups: [GROUP], marks: ['shared'] },
      'linearizable',
    );
    assert.deepEqual(hits, [{ mark: 'shared', context: 'c', seq: 2, isLast: false }]);
  }
});

test('a node that is cut off answers a stale search of its own groups, and refuses others', async () => {
  await answer('c', 'a');
  const [host, other] = [await mesh.leader(GROUP), stranger()];
  mesh.cut(host.name);
  mesh.cut(other.name);
  const query = { groups: [GROUP], marks: ['a'] };
  assert.equal((await host.store.marks.find(query, 'stale')).length, 1);
  const unavailable = { code: 'raft_unavailable' };
  await assert.rejects(other.store.marks.find(query, 'stale'), unavailable);
  await assert.rejects(host.store.marks.find(query, 'linearizable'), unavailable);
});

test('marks survive a failover and a restart of all nodes', async () => {
  await answer('c', 'a');
  const { name } = await mesh.leader(GROUP);
  await mesh.stop(name);
  await answer('c', 'b');
  await assertFoundEverywhere('a', ['c:2']);
  const names = [name, ...mesh.nodes.keys()];
  for (const other of names.slice(1)) await mesh.stop(other);
  for (const other of names) await mesh.open(other);
  await assertFoundEverywhere('a', ['c:2']);
  await assertFoundEverywhere('b', ['c:4!']);
});

test('a replica that is built from a snapshot finds the marks in it', async () => {
  await answer('c', 'a');
  const joiner = stranger();
  // This gives it a filter over the rows that the snapshot is about to replace.
  joiner.onSnapshotCopied = () => void findMarks(joiner.machine.rows(GROUP), ['a']);
  await mesh.join(GROUP, joiner.name);
  await until('the replica to serve', () => joiner.router.hosts(GROUP));
  assert.deepEqual(await found(joiner, 'a'), ['c:2!']);
});

test('a fork has no marks, and an erasure takes those of its source', async () => {
  await answer('c', 'a');
  const { store } = stranger();
  await store.fork('c', { id: 'fork', atSeq: 2, metadata: null });
  await assertFoundEverywhere('a', ['c:2!']);
  await store.removeMessage('c', { seq: 2, id: '' }, { ifVersion: -1, erase: true });
  await assertFoundEverywhere('a', []);
});

test('an end without its answer puts no mark into the log', async () => {
  const leader = await mesh.leader(GROUP);
  const end = await ask(leader, 'c');
  const entries: Uint8Array[] = [];
  const apply = leader.machine.apply.bind(leader.machine);
  leader.machine.apply = (group, entry) => {
    entries.push(entry.data);
    return apply(group, entry);
  };
  await end({ messages: [], marks: ['the-mark'] });
  assert.ok(Buffer.concat(entries).includes(`call-${calls}`));
  assert.ok(!Buffer.concat(entries).includes('the-mark'));
});
