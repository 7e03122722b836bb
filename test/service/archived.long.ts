/** Calls on messages that only a real Postgres has: search, find, large texts, refills. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { createClient, type Context } from '../../sdk/src/index.ts';
import { PostgresServer } from '../support/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { assertLarge, DATED, LARGE, TIMES, timesOf } from './stored-samples.ts';

const postgres = await PostgresServer.start();
// Of four nodes, one has no replica of a context.
const cluster = await ClusterProcesses.start(4, {
  FASTPACA_REQUEST_TIMEOUT_MS: '60000',
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '50',
  FASTPACA_TAIL_KEEP: '50',
});
after(() => cluster.stop().finally(() => postgres.remove()));

const urlOf = (id: string, node = 0): string => `${cluster.node(node).url}/v1/contexts/${id}`;
const user = (content: string, tokens = 10) => ({ role: 'user', content, token_count: tokens });
const range = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i);

/** Stores `first` and more, 1,000 messages in all. Of these, 950 are then only in the archive. */
async function trimmed(id: string, first: readonly object[] = []): Promise<void> {
  const more = range(first.length + 1, 1000).map((seq) => ({
    ...user(`Message ${seq}`, 100),
    role: seq % 2 ? 'user' : 'assistant',
  }));
  await call(`${urlOf(id)}/messages`, 'POST', { messages: [...first, ...more], create: true });
  await until('the trim', async () => (await call(urlOf(id))).json['trimmed_seq'] === 950);
}

async function seqsAfterRaise(id: string): Promise<number[]> {
  const policy = { strategy: 'last_n', config: { limit: 5000 } };
  await call(urlOf(id), 'PUT', { token_budget: 200_000, policy });
  const body = { message: { role: 'user', content: 'Go on.' }, window: true };
  const { status, text } = await call(`${urlOf(id, 1)}/messages`, 'POST', body);
  assert.equal(status, 201, text);
  return JSON.parse(text).window.messages.map(({ seq }: { seq: number }) => seq);
}

test('the archive, its views, its search and cold reads have the given times', async () => {
  await trimmed('dated', DATED);
  const search = async (query: string) =>
    JSON.parse((await call(`${cluster.node(0).url}/v1/search?q=brakes${query}`)).text);
  await until('the index', async () => (await search('')).results?.length === TIMES.length);
  let cursor = '';
  for (const time of TIMES.toSorted().toReversed()) {
    const page = await search(`&limit=1${cursor}`);
    assert.deepEqual([page.results.length, page.results[0].inserted_at], [1, time]);
    cursor = `&cursor=${page.next_cursor}`;
  }
  assert.deepEqual(
    await postgres.query('SELECT inserted_at FROM current_messages ORDER BY seq LIMIT 4'),
    TIMES.map((time) => ({ inserted_at: new Date(time) })),
  );
  assert.deepEqual((await timesOf(cluster.node(1), 'dated')).slice(0, 4), TIMES);
});

test('a large text survives the trimming of its message, and a fork from the archive', async () => {
  await trimmed('large', [LARGE]);
  for (const node of cluster.nodes) await assertLarge(node, 'large');
  assert.equal((await call(`${urlOf('large')}/fork`, 'POST', { id: 'fork' })).status, 201);
  const { text } = await call(`${urlOf('fork')}/messages/1`);
  assert.ok(text.includes(JSON.stringify(LARGE.parts)));
});

test('every node finds new and trimmed messages, in bounded requests', async () => {
  const chatAt = (i: number) =>
    createClient({ baseUrl: cluster.node(i).url }).context('c', { budget: 50 });
  const seqsOf = async (chat: Context) => (await chat.find('needle')).map(({ seq }) => seq);
  const chat = chatAt(0);
  await chat.append(Array(5).fill(user('needle')));
  for (let i = 0; i < 6; i++) await chat.append(Array(100).fill(user('straw '.repeat(5000))));
  await until('the trim', async () => (await chat.info()).trimmed_seq > 545);
  await chat.remove(2);
  await chat.remove(3, { erase: true });
  await chat.replace(4, user('other'));

  const { json } = await call(`${urlOf('c')}/find?q=needle`);
  assert.deepEqual([json['messages'], typeof json['next_to_seq']], [[], 'number']);
  for (const i of cluster.nodes.keys()) {
    const { seq } = await chat.append(user(`new ${i}`));
    assert.equal((await chatAt(i).find(`new ${i}`, { limit: 1 }))[0]?.seq, seq);
    assert.deepEqual(await seqsOf(chatAt(i)), [5, 1]);
  }
  await call(`${urlOf('c')}?purge=true&keep_id=true`, 'DELETE');
  const { seq } = await chat.append(user('needle'));
  for (const i of cluster.nodes.keys()) assert.deepEqual(await seqsOf(chatAt(i)), [seq]);
});

test('archived messages return with the next append, on every node', async () => {
  await trimmed('a');
  const before = (await call(`${urlOf('a')}/context`)).text;
  assert.deepEqual(await seqsAfterRaise('a'), range(1, 1001));
  for (const node of cluster.nodes.keys()) {
    assert.match((await call(`${urlOf('a', node)}/context?for=openai`)).text, /"Message 1"/);
    assert.equal((await call(`${urlOf('a', node)}/context?at_version=1000`)).text, before);
  }
});

test('without the archive the append succeeds, with what hot storage has', async () => {
  await trimmed('b');
  await postgres.stop('fast');
  assert.deepEqual(await seqsAfterRaise('b'), range(951, 1001));
});
