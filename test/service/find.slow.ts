/** `find` on every node of a cluster, over a real archive, and beside released nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient, type Context } from '../../sdk/src/index.ts';
import { checkOutRelease, skip } from '../support/released.ts';
import { PostgresServer } from '../support/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';

const PATIENT = { FASTPACA_REQUEST_TIMEOUT_MS: '60000' };
const user = (content: string) => ({ role: 'user', content, token_count: 10 });
const seqsOf = async (chat: Context, q: string): Promise<number[]> =>
  (await chat.find(q)).map(({ seq }) => seq);

test('every node finds new and trimmed messages, in bounded requests', async (t) => {
  const postgres = await PostgresServer.start();
  // Of four nodes, one has no replica.
  const cluster = await ClusterProcesses.start(4, {
    ...PATIENT,
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '50',
    FASTPACA_TAIL_KEEP: '5',
  });
  t.after(() => cluster.stop().finally(() => postgres.remove()));
  const chatAt = (i: number) =>
    createClient({ baseUrl: cluster.node(i).url }).context('c', { budget: 50 });
  const [chat, url] = [chatAt(0), `${cluster.node(0).url}/v1/contexts/c`];
  await chat.append(Array(5).fill(user('needle')));
  for (let i = 0; i < 6; i++) await chat.append(Array(100).fill(user('straw '.repeat(5000))));
  await until('the trim', async () => (await chat.info()).trimmed_seq > 590);
  await chat.remove(2);
  await chat.remove(3, { erase: true });
  await chat.replace(4, user('other'));

  const { json } = await call(`${url}/find?q=needle`);
  assert.deepEqual([json['messages'], typeof json['next_to_seq']], [[], 'number']);
  for (let i = 0; i < 4; i++) {
    const { seq } = await chat.append(user(`new ${i}`));
    assert.equal((await chatAt(i).find(`new ${i}`, { limit: 1 }))[0]?.seq, seq);
    assert.deepEqual(await seqsOf(chatAt(i), 'needle'), [5, 1]);
  }
  await call(`${url}?purge=true&keep_id=true`, 'DELETE');
  const { seq } = await chat.append(user('needle'));
  for (let i = 0; i < 4; i++) assert.deepEqual(await seqsOf(chatAt(i), 'needle'), [seq]);
});

test('released nodes serve the reads of a new one', { skip }, async (t) => {
  const cluster = await ClusterProcesses.create(4, PATIENT);
  t.after(() => cluster.stop());
  const main = `${checkOutRelease(['src', 'raft', 'archiver', 'console', 'sdk'])}/src/main.ts`;
  for (const [i, node] of cluster.nodes.entries()) node.start({}, i < 3 ? main : undefined);
  await cluster.ready();
  const client = createClient({ baseUrl: cluster.node(3).url });
  for (let i = 0; i < 24; i++) {
    const chat = client.context(`c${i}`);
    await chat.append([user('needle'), user('straw')]);
    assert.deepEqual(await seqsOf(chat, 'needle'), [1]);
  }
});
