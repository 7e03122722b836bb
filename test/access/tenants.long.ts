/** Tenants on four nodes, so that reads and streams also cross nodes: ids, limits, erasure, audit. */
import assert from 'node:assert/strict';
import { readFile, rename } from 'node:fs/promises';
import { after, test } from 'node:test';
import { call, until } from '../support/processes.ts';
import { refusal, StreamClient, streamUrl } from '../support/stream-client.ts';
import { ROUNDS, SEED } from '../support/seed.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { fill } from './calls.ts';
import { INTRUDERS, probeIsolation, VICTIMS } from './isolation.ts';
import { bearer, GuardedCluster, jwt, keyOf, OPERATOR, said, SECRET, type Ask } from './setup.ts';

const NODES = [0, 1, 2, 3];
const rights = ['read', 'write', 'admin'];
const names = [
  'a',
  'b',
  'gone',
  'users',
  'few',
  'slow',
  'small',
  'quiet',
  'paced',
  ...VICTIMS,
  ...INTRUDERS,
];
const postgres = await openDatabase();
const cluster = await GuardedCluster.start(
  NODES.length,
  Object.fromEntries(
    names.map((name) => [
      name,
      name === 'plain' ? { rights: ['read', 'write'] } : { tenant: name, rights },
    ]),
  ),
  {
    env: {
      FASTPACA_AUDIT: 'file',
      FASTPACA_JWT_SECRET: SECRET,
      FASTPACA_JWT_AUDIENCE: '*',
      FASTPACA_TENANT_LIMITS:
        'share=100,paced.share=80,paced.streams=4,few.contexts=3,slow.requests=2,small.bytes=200,quiet.streams=1',
      FASTPACA_ARCHIVER_ENABLED: 'true',
      FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
      DATABASE_URL: postgres.url,
    },
  },
);
after(async () => {
  await cluster.stop();
  await postgres.close();
});
const as = (name: string, node = 0): Ask => cluster.as(keyOf(name), node);

async function listed(ask: Ask, query = ''): Promise<string[]> {
  const ids: string[] = [];
  for (let cursor = ''; ;) {
    const { json, text } = await ask('GET', `/contexts?${query}${cursor}`);
    assert.ok('contexts' in json, text);
    ids.push(...(json['contexts'] as { id: string }[]).map(({ id }) => id));
    if (json['next_cursor'] === null) return ids;
    cursor = `&cursor=${json['next_cursor']}`;
  }
}

test('the same id in two tenants is two contexts, on every node', async () => {
  const id = 'ü'.repeat(128);
  const path = `/contexts/${encodeURIComponent(id)}`;
  for (const name of ['a', 'b', 'plain']) await fill(as(name), id, `words of-${name}`);
  const tags = new Set<string | null>();
  for (const name of ['a', 'b', 'plain']) {
    for (const node of NODES) {
      const ask = as(name, node);
      const stream = await StreamClient.open(
        streamUrl(cluster.url(node), id, '?cursor=0'),
        bearer(keyOf(name)),
      );
      await stream.count(2);
      stream.close();
      const window = await ask('GET', `${path}/context?attachments=links`);
      tags.add(window.headers.get('etag'));
      const listing = await ask(
        'GET',
        '/contexts?order=updated_at&metadata.user=u-1&include=last_message',
      );
      for (const text of [window.text, stream.texts.join(), listing.text]) {
        assert.deepEqual([...new Set(text.match(/of-\w+/g))], [`of-${name}`]);
        assert.ok(text.includes(`"/v1${path}/attachments/`) && !/u001f|%1F/i.test(text), text);
      }
      for (const query of ['', 'direction=desc', 'order=created_at']) {
        assert.deepEqual(await listed(ask, query), [id]);
      }
      for (const target of ['messages', 'metadata']) {
        const { text } = await ask('GET', `/search/recent?q=words&in=${target}`);
        assert.deepEqual(text.match(/of-\w+|u001f/g), [`of-${name}`]);
      }
      for (const recall of ['?q=words', `/read?id=${id}`]) {
        const { text } = await ask('GET', `/recall${recall}&metadata.user=u-1`);
        assert.deepEqual(text.match(/of-\w+|u001f/g), [`of-${name}`]);
      }
    }
    const search = async () =>
      (await as(name)('GET', '/search?q=words')).json['results'] as object[];
    await until('the index', async () => (await search()).length > 0);
    const found = (await search()).map((hit) => ({ ...hit, score: 0, inserted_at: '' }));
    assert.deepEqual(found, [
      { context: id, seq: 1, snippet: `words of-${name}`, score: 0, inserted_at: '' },
    ]);
  }
  assert.equal(tags.size, 3);
  const { json } = await as('a')('POST', `${path}/fork`, { id: 'copy' });
  assert.deepEqual([json['id'], (json['forked_from'] as { id: string }).id], ['copy', id]);
  assert.equal((await as('b')('GET', '/contexts/copy')).status, 404);
  const created = String((await as('a')('POST', '/conversations', {})).json['id']);
  assert.equal((await as('a')('GET', `/conversations/${created}`)).json['id'], created);
  assert.equal((await as('b')('GET', `/conversations/${created}`)).status, 404);
});

test('a token is valid on every node', async () => {
  const token = await cluster.token(keyOf('a'), { contexts: ['copy'] }, 1);
  for (const node of NODES) {
    assert.equal((await cluster.as(token, node)('GET', '/contexts/copy')).status, 200);
  }
});

test('a tenant is erased, and no other', async () => {
  await Promise.all(Array.from({ length: 3 }, (_, i) => fill(as('gone'), `c${i}`, 'forgotten')));
  await fill(as('b'), 'c1');
  await as('gone')('DELETE', '/contexts/c1');
  const rows = async () =>
    (await postgres.query(`SELECT 1 FROM messages WHERE parts::text LIKE '%forgotten%'`)).length;
  await until('the archive', async () => (await rows()) === 3);
  await until(
    'the erasure',
    async () => (await as('gone', 2)('DELETE', '/tenants/gone')).status === 204,
  );
  assert.deepEqual([await listed(as('gone')), await rows()], [[], 0]);
  assert.equal((await as('b')('GET', '/contexts/c1/messages/1')).status, 200);
});

test('one user is erased on all nodes and in the archive, within the scope of the caller', async () => {
  const users = as('users');
  const mine = Array.from({ length: 12 }, (_, i) => `app/mine-${i}`);
  const add = (ask: Ask, id: string, user: string, text: string) =>
    ask('POST', `/contexts/${encodeURIComponent(id)}/messages`, {
      message: said(text),
      create: { metadata: { user } },
    });
  for (const id of mine) await add(users, id, 'u-17', 'vanishing');
  await users('DELETE', '/contexts/app%2Fmine-0');
  await add(users, 'app/theirs', 'u-170', 'staying');
  await add(users, 'outside', 'u-17', 'staying');
  await add(as('b'), 'app/mine-1', 'u-17', 'staying');
  const rows = async (word: string) =>
    (await postgres.query(`SELECT 1 FROM messages WHERE parts::text LIKE '%${word}%'`)).length;
  await until(
    'the archive',
    async () => (await rows('vanishing')) + (await rows('staying')) === 15,
  );
  const token = await cluster.token(keyOf('users'), { contexts: ['app/*'], rights: ['write'] });
  const erase = (query: string, node = 0) => cluster.as(token, node)('DELETE', `/contexts${query}`);
  for (const query of [
    '',
    '?purge=true',
    '?purge=true&prefix=',
    '?purge=true&prefix=&metadata.user=u-17',
    '?purge=true&prefix=app&metadata.user=',
    '?purge=true&prefix=app&metadata.user',
    '?purge=true&prefix=app&metadata.=u-17',
    '?purge=true&prefix=app&metdata.user=u-17',
    '?purge=true&prefix=app&metadata[user]=u-17',
    '?purge=true&prefix=app&status=tombstoned',
    '?purge=true&metadata.user=u-17&metadata.user=u-170',
    '?metadata.user=u-17',
    '?metadata.user=u-17&purge=false',
  ]) {
    assert.equal((await erase(query)).status, 400, query);
  }
  assert.equal((await erase('?purge=true&prefix=out')).status, 403);
  // No filter of a listing sees so long a value. An erasure compares all of it.
  const long = 'u'.repeat(300);
  await add(users, 'app/long', long, 'Hello');
  await add(users, 'app/longer', `${long}u`, 'Hello');
  const byLong = `?purge=true&prefix=app&metadata.user=${long}`;
  assert.deepEqual((await erase(byLong)).json, { status: 'purging', purged: 1, contexts: 0 });
  await until('the erasure by a long value', async () => (await erase(byLong)).status === 204);
  const query = '?metadata.user=u-17&purge=true';
  const first = await erase(query);
  assert.deepEqual(
    [first.status, first.json],
    [202, { status: 'purging', purged: 12, contexts: 0 }],
  );
  await until('the erasure', async () => (await erase(query, 3)).status === 204);
  for (const id of mine) {
    const path = `/contexts/${encodeURIComponent(id)}?purge=true`;
    assert.equal((await users('DELETE', path)).status, 204, id);
  }
  assert.deepEqual(await listed(users), ['app/longer', 'app/theirs', 'outside']);
  assert.deepEqual([await rows('vanishing'), await rows('staying')], [0, 3]);
  const line = /"eraseContexts".*"metadata.user":"u-17".*"purged":12/;
  const audit = `${cluster.processes.node(0).dir}/audit.jsonl`;
  await until('the audit line', async () => line.test(await readFile(audit, 'utf8')));
});

test('a tenant at its limit of contexts can use them, and creates no more', async () => {
  const few = as('few');
  const create = { message: said('a'), create: true };
  const first = await Promise.all([1, 2, 3, 4, 5].map((i) => few('PUT', `/contexts/c${i}`, {})));
  assert.deepEqual(first.map(({ status }) => status).sort(), [201, 201, 201, 429, 429]);
  const [id] = await listed(few);
  for (const refused of [
    await as('few', 1)('PUT', '/contexts/new', {}),
    await few('POST', '/contexts/new/messages', create),
    await few('POST', `/contexts/${id}/fork`, { id: 'new' }),
    await few('POST', '/conversations', {}),
    await few('POST', '/contexts/new/usage', { id: 'a', create: true }),
  ]) {
    assert.deepEqual([refused.status, refused.headers.get('retry-after')], [429, '60']);
  }
  assert.equal((await few('POST', `/contexts/${id}/messages`, create)).status, 201);
  await few('DELETE', `/contexts/${id}?purge=true`);
  assert.equal((await few('PUT', '/contexts/new', {})).status, 201);
});

test('requests, bytes and streams of a tenant are limited', async () => {
  const token = await cluster.token(keyOf('slow'), { contexts: ['*'] });
  assert.equal((await as('slow')('GET', '/contexts')).status, 200);
  const refused = await as('slow')('GET', '/contexts');
  assert.equal((await cluster.as(token)('GET', '/contexts')).status, 200);
  assert.deepEqual([refused.status, refused.json['limit']], [429, 'requests']);
  assert.ok(Number(refused.headers.get('retry-after')) >= 1);

  const put = (bytes: number) => as('small')('PUT', '/contexts/c', '{}'.padEnd(bytes));
  const answers = [await put(201), await put(150), await put(51), await put(50)];
  assert.deepEqual(
    answers.map(({ status }) => status),
    [413, 201, 429, 200],
  );

  await fill(as('quiet'), 'c');
  const [url, headers] = [streamUrl(cluster.url(), 'c'), bearer(keyOf('quiet'))];
  assert.equal((await refusal(streamUrl(cluster.url(), 'none'), headers)).status, 404);
  const scraped = async () =>
    (await call(`${cluster.url()}/metrics`, 'GET', undefined, bearer(OPERATOR))).text;
  const closed = async () => (await scraped()).includes('streams_open{tenant="quiet"} 0');
  await until('the refused stream to end', closed);
  const stream = await StreamClient.open(url, headers);
  assert.equal((await refusal(url, headers)).json['limit'], 'streams');
  assert.match(await scraped(), /tenant_requests_total\{tenant="slow",status="429"\} 1/);
  stream.close();
  await until('the stream to end', closed);
  (await StreamClient.open(url, headers)).close();
});

test("one user gets half of its tenant's streams", async () => {
  await fill(as('paced'), 'c');
  const url = streamUrl(cluster.url(1), 'c');
  const user = bearer(await cluster.token(keyOf('paced'), { contexts: ['c'] }));
  const streams = [await StreamClient.open(url, user), await StreamClient.open(url, user)];
  assert.match(String((await refusal(url, user)).json['message']), /^This user has 2 open streams/);
  streams.push(await StreamClient.open(url, bearer(keyOf('paced'))));
  for (const stream of streams) stream.close();
});

test('exports and replays that wait for their share are complete', async (t) => {
  const messages = Array.from({ length: 1000 }, (_, i) => said(`${i} `.repeat(50)));
  const append = () => as('paced')('POST', '/contexts/long/messages', { messages, create: true });
  await Promise.all([append(), append()]);
  const neighbour = setInterval(() => void as('a')('GET', '/contexts/copy').catch(() => {}), 100);
  t.after(() => clearInterval(neighbour));
  const read = async (): Promise<number[]> => {
    const url = streamUrl(cluster.url(), 'long', '?cursor=0');
    const stream = await StreamClient.open(url, bearer(keyOf('paced')));
    const accept = 'application/x-ndjson';
    const { status, text } = await as('paced')('GET', '/contexts/long/messages', undefined, {
      accept,
    });
    assert.equal(status, 200, text);
    await until('the replay', () => stream.of('context').length > 0);
    stream.close();
    return [stream.of('message').length, text.trim().split('\n').length];
  };
  const counts = await Promise.all(Array.from({ length: 4 }, read));
  assert.deepEqual(new Set(counts.flat()), new Set([2000]));
});

test('the audit trail has changes, exports, cluster commands and refusals, and follows a rotation', async () => {
  const path = `${cluster.processes.node(3).dir}/audit.jsonl`;
  const read = () => readFile(path, 'utf8').catch(() => '');
  await rename(path, `${path}.1`);
  await until('a new file', async () => {
    await cluster.as(null, 3)('GET', '/access');
    return (await read()) !== '';
  });
  const ask = as('a', 3);
  const token = await cluster.token(keyOf('a'), { contexts: ['x'], subject: 'ada' }, 3);
  // Only a JWT can bring a line break into the trail.
  const sub = 'ada\n"';
  const refused = await as('a')('POST', '/tokens', { contexts: ['x'], subject: sub });
  assert.deepEqual([refused.status, refused.json['path']], [400, 'subject']);
  const foreign = await jwt({ sub, tenant: 'a', scope: 'read' });
  await ask('POST', '/contexts/x/messages', { message: said('private'), create: true });
  await ask('GET', '/contexts/x/messages');
  await ask('GET', '/contexts/none');
  await ask('GET', '/contexts/x/messages', undefined, { accept: 'application/x-ndjson' });
  await cluster.as(token, 3)('DELETE', '/contexts/x');
  await refusal(streamUrl(cluster.url(3), 'y', `?access_token=${token}`));
  await ask('DELETE', '/contexts/x?purge=true');
  await cluster.as(OPERATOR, 3)('DELETE', '/cluster/nodes/node-2/drain');
  await cluster.as(foreign, 3)('DELETE', '/contexts/x');
  const text = await read();
  for (const secret of ['private', token, foreign, keyOf('a')]) assert.ok(!text.includes(secret));
  const lines = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  assert.deepEqual(
    lines.map(({ who, tenant, what, context, outcome, status }) => [
      who,
      tenant,
      what,
      context,
      outcome,
      status,
    ]),
    [
      [null, null, 'getAccess', null, 'refused', 401],
      ['a', 'a', 'createToken', null, 'ok', 201],
      ['a', 'a', 'appendMessages', 'x', 'ok', 201],
      ['a', 'a', 'getMessages', 'x', 'ok', 200],
      ['ada', 'a', 'deleteContext', 'x', 'refused', 403],
      ['ada', 'a', 'streamContext', 'y', 'refused', 403],
      ['a', 'a', 'deleteContext', 'x', 'ok', 202],
      ['FASTPACA_API_KEY', null, 'undrainNode', null, 'ok', 200],
      [sub, 'a', 'deleteContext', 'x', 'refused', 403],
    ],
  );
  assert.deepEqual(
    [lines[4].issuer, lines[6].details, lines[7].details],
    ['a', { purge: 'true' }, { node: 'node-2' }],
  );
  assert.ok(lines.every(({ address, node }) => address === '127.0.0.1' && node === 'node-4'));
});

test('generated requests for the data of other tenants find nothing', async () => {
  await probeIsolation(cluster, { requests: 240 * ROUNDS, seed: SEED });
});
