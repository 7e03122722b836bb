/** A client with several addresses calls the leader of each context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient } from '../../../sdk/src/index.ts';
import { groupIn } from '../../../sdk/src/client/routes.ts';
import { groupOf } from '../../../src/base/context-id.ts';
import { startCluster, until, PATIENT } from '../../support/processes.ts';
import { user } from '../cases.ts';

const apiKey = 'a-key-of-24-characters-x';
// Of four nodes, one has no replica of a group.
const cluster = await startCluster(4, { FASTPACA_API_KEY: apiKey });
const urls = cluster.nodes.map(({ url }) => url);
const IDS = Array.from({ length: 24 }, (_, i) => `chat/${i} ü🙂%`);

/** `round` appends to each context, and returns the attempts. */
function watch(baseUrl: readonly string[], send: typeof fetch = fetch) {
  let attempts: { origin: string; isLeader: boolean }[] = [];
  const watching: typeof fetch = async (to, init) => {
    const attempt = { origin: new URL(String(to)).origin, isLeader: false };
    attempts.push(attempt);
    const answer = await send(to, init);
    const leader = cluster.nodes.find(({ name }) => name === answer.headers.get('fastpaca-leader'));
    attempt.isLeader = leader?.url === attempt.origin;
    return answer;
  };
  const client = createClient({ baseUrl, apiKey, fetch: watching, ...PATIENT });
  const round = async () => {
    attempts = [];
    for (const id of IDS) await client.context(id).append(user('Hi'));
    return attempts;
  };
  const isDirect = async () => (await round()).every(({ isLeader }) => isLeader);
  return { client, round, settle: () => until('calls of leaders only', isDirect, 30_000) };
}

test('the client computes the group of an id as the server does', () => {
  for (const id of [...IDS, "a!'()*~", '%41', '?']) {
    assert.equal(groupIn(`/contexts/${encodeURIComponent(id)}/messages`), groupOf(id));
  }
  assert.equal(groupIn('/contexts'), null);
});

test('a node tells no names without a key', async () => {
  const { headers } = await fetch(`${urls[0]}/v1/contexts/a`, { method: 'HEAD' });
  assert.deepEqual([headers.get('fastpaca-node'), headers.get('fastpaca-leader')], [null, null]);
});

test('calls go only to configured addresses', async () => {
  const some = urls.slice(0, 2);
  const { round } = watch(some);
  await round();
  assert.ok((await round()).every(({ origin }) => some.includes(origin)));
});

test('the client stays with one address if nodes name no leader', async () => {
  const { round } = watch(urls, async (to, init) =>
    Response.json(await (await fetch(to, init)).json()),
  );
  await round();
  assert.equal(new Set((await round()).map(({ origin }) => origin)).size, 1);
});

test('a leader that only this client cannot reach is tried once, and again later', async (t) => {
  let cut = '';
  const { round, settle } = watch(urls, async (to, init) => {
    if (new URL(String(to)).origin === cut) throw new TypeError('fetch failed');
    return fetch(to, init);
  });
  await settle();
  cut = (await round())[0]?.origin ?? '';
  const now = performance.now();
  const clock = t.mock.method(performance, 'now', () => now);
  const attempts = [...(await round()), ...(await round())];
  clock.mock.mockImplementation(() => process.uptime() * 1000 + 60_000);
  assert.equal(attempts.filter(({ origin }) => origin === cut).length, 1);
  cut = '';
  await settle();
});

test('calls follow new leaders when a node is killed, and each is applied once', async () => {
  const { client, round, settle } = watch(urls);
  const counts = () =>
    Promise.all(IDS.map(async (id) => (await client.context(id).info()).last_seq));
  await settle();
  const before = await counts();
  await cluster.node(0).kill('SIGKILL');
  await round();
  assert.deepEqual(
    await counts(),
    before.map((count) => count + 1),
  );
  await settle();
});
