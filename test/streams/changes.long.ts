/** The feed of changes on four real nodes, each of which hosts only some groups. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { bearer, GuardedCluster, jwt, keyOf, said, SECRET } from '../access/setup.ts';
import { until } from '../support/processes.ts';
import { refusal, SseClient, StreamClient } from '../support/stream-client.ts';

interface Change {
  readonly id: string;
  readonly version: number;
  readonly status: string;
}
type Frame = Change & { readonly type: string; readonly cursor?: string };

const NODES = [0, 1, 2, 3];
const rights = ['read', 'write'];
const TENANTS = ['follow', 'people', 'acme', 'other', 'limited', 'revoked', 'rooms'];
const cluster = await GuardedCluster.start(
  NODES.length,
  Object.fromEntries(TENANTS.map((tenant) => [tenant, { tenant, rights }])),
  {
    env: {
      FASTPACA_JWT_SECRET: SECRET,
      FASTPACA_JWT_AUDIENCE: '*',
      FASTPACA_JWT_CONTEXTS: '*',
      FASTPACA_TENANT_LIMITS: 'limited.streams=2',
    },
  },
);
after(() => cluster.stop());

const pathOf = (id: string): string => `/contexts/${encodeURIComponent(id)}`;
const feedAt = (node: number, query = ''): string => `${cluster.url(node)}/v1/changes${query}`;
const idsOf = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, i) => prefix + i);

async function write(tenant: string, ids: readonly string[], user = 'nobody'): Promise<void> {
  const body = { message: said('hello'), create: { metadata: { user_id: user } } };
  for (const [i, id] of ids.entries()) {
    const ask = cluster.as(keyOf(tenant), i % NODES.length);
    const { status, text } = await ask('POST', `${pathOf(id)}/messages`, body);
    assert.equal(status, 201, text);
  }
}

async function purge(tenant: string, id: string): Promise<void> {
  const { status, text } = await cluster.as(keyOf(tenant))('DELETE', `${pathOf(id)}?purge=true`);
  assert.ok(status < 300, text);
}

/** The last report of each context. */
function copyOf(changes: readonly Change[]): Record<string, string> {
  return Object.fromEntries(changes.map(({ id, version, status }) => [id, `${status} ${version}`]));
}

function all(ids: readonly string[], report: string): Record<string, string> {
  return Object.fromEntries(ids.map((id) => [id, report]));
}

/** Each page comes from the next node. `cursor` null: from now on. */
async function pages(credential: string, from: string | null, filters = '') {
  const changes: Change[] = [];
  for (let [i, cursor] = [0, from]; ; i++) {
    const path = `/changes?limit=7${filters}${cursor === null ? '' : `&cursor=${cursor}`}`;
    const { status, text, json } = await cluster.as(credential, i % NODES.length)('GET', path);
    assert.equal(status, 200, text);
    changes.push(...(json['changes'] as Change[]));
    cursor = String(json['cursor']);
    if (!json['has_more'] && !json['delayed']) return { copy: copyOf(changes), cursor };
  }
}

async function openSocket(t: TestContext, url: string, credential: string | null) {
  const client = await StreamClient.open(url.replace('http', 'ws'), bearer(credential));
  t.after(() => client.close());
  const copy = () => copyOf(client.of('changed') as unknown as Change[]);
  return { client, copy };
}

async function openEvents(t: TestContext, url: string, headers: Record<string, string>) {
  const client = await SseClient.open(url, headers);
  t.after(() => client.close());
  const frames = () => client.events.map(({ data }) => JSON.parse(data) as Frame);
  return { client, frames, copy: () => copyOf(frames().filter(({ type }) => type === 'changed')) };
}

async function assertReaches(copy: () => Record<string, string>, wanted: Record<string, string>) {
  const hasAll = () => Object.entries(wanted).every(([id, report]) => copy()[id] === report);
  await until('the changes', hasAll, 30_000, async () => JSON.stringify(copy()));
  assert.deepEqual(copy(), wanted);
}

test('pages and streams have all groups at every node, and resume at another', async (t) => {
  const key = keyOf('follow');
  const [old, live, missed] = [idsOf('old-', 20), idsOf('live-', 20), idsOf('missed-', 20)];
  await write('follow', old);
  const sockets = await Promise.all(NODES.map((node) => openSocket(t, feedAt(node), key)));
  const events = await openEvents(t, feedAt(0, '?cursor=0'), bearer(key));
  await write('follow', live);
  for (const { copy } of sockets) await assertReaches(copy, all(live, 'active 1'));
  await assertReaches(events.copy, all([...old, ...live], 'active 1'));
  await until('the cursor', () => events.frames().at(-1)?.type === 'cursor');
  events.client.close();
  const cursor = events.client.events.at(-1)?.id ?? assert.fail();
  assert.equal(events.frames().at(-1)?.cursor, cursor);

  await write('follow', missed);
  await purge('follow', 'old-0');
  const since = { ...all(missed, 'active 1'), 'old-0': 'purged 2' };
  const headers = { ...bearer(key), 'last-event-id': cursor };
  await assertReaches((await openEvents(t, feedAt(1, '?cursor=0'), headers)).copy, since);
  await assertReaches((await openSocket(t, feedAt(2, `?cursor=${cursor}`), key)).copy, since);
  assert.deepEqual((await pages(key, cursor)).copy, since);
});

test("a person's token learns only the ids that it may read", async (t) => {
  const token = await jwt({ sub: 'ada', tenant: 'people', contexts: ['ada/*'], scope: 'read' });
  const filters = ['', '&prefix=ad', '&user=bob', '&metadata.user_id=bob'];
  const readers = [];
  for (const [node, filter] of filters.entries()) {
    const socket = await openSocket(t, feedAt(node, `?access_token=${token}${filter}`), null);
    readers.push({ filter, socket, ...(await pages(token, null, filter)) });
  }
  await write('people', ['bob/1', 'bob/gone', 'adam/1', 'ada'], 'bob');
  await write('people', ['ada/1', 'ada/gone'], 'ada');
  for (const id of ['bob/gone', 'ada/gone']) await purge('people', id);
  for (const { filter, socket, cursor } of readers) {
    const listed = filter.includes('bob') ? {} : { 'ada/1': 'active 1' };
    const changed = filter === '&user=bob' ? {} : { ...listed, 'ada/gone': 'purged 2' };
    assert.deepEqual((await pages(token, '0', filter)).copy, listed, filter);
    assert.deepEqual((await pages(token, cursor, filter)).copy, changed, filter);
    await assertReaches(socket.copy, changed);
  }

  const ofAll = (await pages(keyOf('people'), null)).cursor;
  assert.equal((await cluster.as(token)('GET', `/changes?cursor=${ofAll}`)).status, 400);
  const oneId = await jwt({ sub: 'ada', tenant: 'people', contexts: ['ada'], scope: 'read' });
  for (const [credential, query] of [
    [token, '?prefix=bob/'],
    [token, '?prefix=adam'],
    [oneId, '?prefix=ada/'],
  ] as const) {
    assert.equal((await cluster.as(credential)('GET', `/changes${query}`)).status, 403, query);
    assert.equal((await refusal(feedAt(1, query), bearer(credential))).status, 403, query);
  }
});

test('a token with a shared room lists, searches and follows it beside her own chats', async (t) => {
  const holding = (...contexts: string[]) =>
    jwt({ sub: 'ada', tenant: 'rooms', contexts, scope: 'read' });
  const [alone, invited] = [await holding('ada/*'), await holding('ada/*', 'room/1')];
  const chats = idsOf('ada/', 9);
  const own = [...chats, 'room/1'];
  await write('rooms', [...own, 'room/10', 'room/2', 'bob/1']);
  for (const node of NODES) {
    const ask = cluster.as(invited, node);
    const listed = (await ask('GET', '/contexts')).json['contexts'] as { id: string }[];
    assert.deepEqual(
      listed.map(({ id }) => id),
      own,
    );
  }
  const found: string[] = [];
  for (let next: unknown = ''; next !== null;) {
    const path = `/search/recent?q=hello&limit=4${next && `&cursor=${next}`}`;
    const { json } = await cluster.as(invited)('GET', path);
    found.push(...(json['results'] as { context: string }[]).map(({ context }) => context));
    next = json['next_cursor'];
  }
  assert.deepEqual(found.toSorted(), own);

  const before = await pages(alone, '0');
  const socket = await openSocket(t, feedAt(1, `?cursor=${before.cursor}`), invited);
  await assertReaches(socket.copy, all(own, 'active 1'));
  assert.equal(socket.client.of('reset').length, 1);
  const { cursor } = await pages(invited, null);
  await write('rooms', ['room/10', 'bob/1', 'room/1']);
  await assertReaches(socket.copy, { ...before.copy, 'room/1': 'active 2' });
  assert.deepEqual((await pages(invited, cursor)).copy, { 'room/1': 'active 2' });
  assert.equal((await cluster.as(alone)('GET', `/changes?cursor=${cursor}`)).json['reset'], true);
});

test("a tenant learns nothing of another's, and cannot use its cursor", async (t) => {
  const [own, none] = [keyOf('other'), await jwt({ scope: 'read' })];
  const { cursor } = await pages(own, null);
  const ofNone = await pages(none, null);
  const socket = await openSocket(t, feedAt(3), own);
  await write('acme', ['same', 'secret', 'gone']);
  await purge('acme', 'gone');
  await write('other', ['same', 'same']);
  await assertReaches(socket.copy, { same: 'active 2' });
  for (const from of ['0', cursor]) assert.deepEqual((await pages(own, from)).copy, socket.copy());
  for (const from of ['0', ofNone.cursor]) assert.deepEqual((await pages(none, from)).copy, {});
  for (const credential of [keyOf('acme'), none]) {
    assert.equal((await cluster.as(credential)('GET', `/changes?cursor=${cursor}`)).status, 400);
  }
});

test("the feed's streams count towards a tenant's limit, and its pages do not", async (t) => {
  const key = keyOf('limited');
  await write('limited', ['c']);
  const { client } = await openEvents(t, feedAt(0), bearer(key));
  await openSocket(t, `${cluster.url()}/v1/contexts/c/stream`, key);
  const { status, json } = await refusal(feedAt(0), bearer(key));
  assert.deepEqual([client.status, status, json['error']], [200, 429, 'rate_limited']);
  assert.equal((await cluster.as(key)('GET', '/changes')).status, 200);
  client.close();
  const opens = async () => (await openEvents(t, feedAt(0), bearer(key))).client.status === 200;
  await until('room for a stream', opens);
});

test('a stream ends with 1008 when its credential does, and with 1012 when its node stops', async (t) => {
  const staying = await openSocket(t, feedAt(3), keyOf('follow'));
  const socket = await openSocket(t, feedAt(1), keyOf('revoked'));
  const events = await openEvents(t, feedAt(2), bearer(keyOf('revoked')));
  const brief = await jwt({ tenant: 'follow', scope: 'read', exp: Date.now() / 1000 + 3 });
  const expiring = await openSocket(t, feedAt(0), brief);
  await cluster.change({ revoked: null });
  for (const { client } of [socket, expiring]) assert.equal((await client.end()).code, 1008);
  await until('the end of the events', () => events.client.isOver);
  assert.equal(staying.client.closed, null);
  await cluster.processes.node(3).kill('SIGTERM');
  assert.equal((await staying.client.end()).code, 1012);
});
