/** Contexts of one Raft group, which anybody can find: what one client writes there, and what another one notices. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { groupOf } from '../../src/base/context-id.ts';
import { ApiError } from '../../src/base/errors.ts';
import { messageAt } from '../../src/contexts/index.ts';
import { GROUP, Mesh, until } from '../support/mesh.ts';

const MESSAGE = Buffer.from('{"message":{"role":"user","parts":[]}}');

test("a flood of one client's writes to a group is bounded, and another client's write does not wait for all of it", async (t) => {
  const mesh = await Mesh.start(1, { groups: [GROUP], timeoutMs: 60_000 });
  t.after(() => mesh.close());
  const { store } = mesh.node('node-1');
  const ids: string[] = [];
  for (let i = 0; ids.length < 4; i++) if (groupOf(`c-${i}`) === GROUP) ids.push(`c-${i}`);
  for (const id of ids) await store.put(id, { tokenBudget: 8000 });
  // Loads the table of tokens, so that all that follows is counted at once.
  await store.append(ids[0] ?? '', MESSAGE, null);

  const done: string[] = [];
  const refused: unknown[] = [];
  const append = (id: string, client: string): Promise<unknown> =>
    store.append(id, MESSAGE, null, () => client).then(() => done.push(client), (error: unknown) => refused.push(error));
  const flood = Array.from({ length: 4000 }, (_, i) => append(ids[i % 3] ?? '', 'greedy'));
  await append(ids[3] ?? '', 'modest');
  const before = done.indexOf('modest');
  await Promise.all(flood);
  assert.ok(before >= 0 && before < 1600, `${before} of ${done.length} writes came before it`);
  assert.equal(refused.length, 4000 - 768 - 2048, 'one client has 32 MiB waiting, and a write counts 16 KiB');
  const failing = t.mock.method(mesh.node('node-1').router, 'propose', async () => Promise.reject(new Error('proposed')));
  await Promise.allSettled(Array.from({ length: 9000 }, (_, i) => store.append(ids[0] ?? '', MESSAGE, null, () => `client-${i % 9}`)));
  assert.equal(failing.mock.callCount(), 768 + 8192, 'all clients have 128 MiB');
  for (const error of refused) assert.ok(error instanceof ApiError && error.code === 'overloaded' && error.fields['outcome'] === 'not_applied');
});

test('without a quorum, writes that wait for others are refused once their time is over', async (t) => {
  const mesh = await Mesh.start(3, { groups: [GROUP], timeoutMs: 600 });
  t.after(() => mesh.close());
  const { store, host } = await mesh.leader(GROUP);
  const write = () => store.put('c', { tokenBudget: 8000 }).then(() => store.append('c', MESSAGE, null));
  await until('a first write', () => write().then(() => true, () => false));
  for (const { name } of mesh.nodes.values()) mesh.cut(name);
  await until('the leader to step down', () => !host.isLeader(GROUP));

  // The first 768 are tried at once, and the others behind them. All get one deadline, however long it takes to make them.
  const now = performance.now();
  const clock = t.mock.method(performance, 'now', () => now);
  const writes = Promise.allSettled(Array.from({ length: 2800 }, () => store.append('c', MESSAGE, null)));
  await setImmediate();
  clock.mock.restore();
  const results = await writes;
  const codes = results.map((result) => (result.status === 'rejected' && result.reason instanceof ApiError ? result.reason.code : 'applied'));
  const tried = codes.filter((code) => code !== 'overloaded').length;
  assert.ok(tried <= 2 * 768, `${tried} were tried`);
});

test('replicas agree after an upsert that clears large messages, also one that stopped among its copies', async (t) => {
  const mesh = await Mesh.start(3, { groups: [GROUP], timeoutMs: 120_000 });
  t.after(() => mesh.close());
  const leader = await mesh.leader(GROUP);
  const count = 60;
  const messageOf = (n: number, text: string) => ({ id: `m${n}`, role: 'user', parts: [{ type: 'text', text }], token_count: 1 });
  const write = (body: object) => leader.store.append('c', Buffer.from(JSON.stringify(body)), null);
  await leader.store.put('c', { tokenBudget: 8000 });
  for (let n = 0; n < count; n++) await write({ message: messageOf(n, `${n} `.padEnd(900_000, 'some words. ')) });

  const follower = [...mesh.nodes.values()].find((node) => node !== leader) ?? assert.fail();
  const putAhead = follower.storage.putAhead.bind(follower.storage);
  const copying = Promise.withResolvers<void>();
  t.mock.method(follower.storage, 'putAhead', (...row: Parameters<typeof putAhead>) => {
    putAhead(...row);
    copying.resolve();
  });
  const upsert = write({ upsert: true, messages: Array.from({ length: count }, (_, n) => messageOf(n, '[cleared]')) });
  await copying.promise;
  await mesh.stop(follower.name);
  await upsert;
  await mesh.open(follower.name);

  for (const node of mesh.nodes.values()) {
    await until(`${node.name} to apply the upsert`, () => node.machine.rowsOf('c').header('c')?.version === 2 * count);
    const bytesAt = (version: number) => [1, count].map((seq) => messageAt(node.machine.rowsOf('c'), 'c', seq, version)?.bytes.length ?? 0);
    assert.ok(bytesAt(count).every((bytes) => bytes > 900_000) && bytesAt(2 * count).every((bytes) => bytes < 200));
    assert.equal(node.storage.stateHash(GROUP), leader.storage.stateHash(GROUP));
  }
});
