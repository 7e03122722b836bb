/** Limits and shares of tenants at the HTTP edge: who pays, and for what. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { get, listening } from '../support/http-wire.ts';
import { until } from '../support/mesh.ts';
import { jwt, OPERATOR, SECRET } from './setup.ts';

const PATH = '/v1/contexts/c/messages';
const MESSAGE = '{"message":{"role":"user","content":"a"}}';
type Headers = Record<string, string>;
const backend = (tenant: string): Headers => ({
  authorization: `Bearer ${OPERATOR}`,
  'fastpaca-tenant': tenant,
});
const ACME = backend('acme');
const lines = (headers: Headers): string =>
  Object.entries(headers).reduce((text, [name, value]) => `${text}${name}: ${value}\r\n`, '');
const announce = (headers: Headers, bytes: number): string =>
  `POST ${PATH} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n` +
  `Content-Length: ${bytes}\r\n${lines(headers)}\r\n`;

/** The clock stands still unless the test moves it, so no debt is repaid and no minute ends. */
async function start(t: TestContext, env: Record<string, string> = {}) {
  const node = await listening(t, {
    FASTPACA_API_KEY: OPERATOR,
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_REQUEST_TIMEOUT_MS: '100',
    ...env,
  });
  const clock = { now: Math.ceil(performance.now()) };
  t.mock.method(performance, 'now', () => clock.now);
  t.mock.method(performance, 'eventLoopUtilization', () => ({ idle: 0 }));
  // `until` reads that clock for its deadline.
  const giveUp = setTimeout(() => (clock.now += 3_600_000), 30_000);
  t.after(() => clearTimeout(giveUp));
  const read = (headers: Headers, url = PATH) => node.app.inject({ url, headers });
  const post = (headers: Headers, url: string, payload: string) => {
    const all = { ...headers, 'content-type': 'application/json' };
    return node.app.inject({ method: 'POST', url, headers: all, payload });
  };
  const append = (headers: Headers, bytes = 0) => post(headers, PATH, MESSAGE.padEnd(bytes));
  const tokenOf = async (subject: string): Promise<Headers> => {
    const body = JSON.stringify({ contexts: ['c'], rights: ['read', 'write'], subject });
    return { authorization: `Bearer ${(await post(ACME, '/v1/tokens', body)).json().token}` };
  };
  /** Another tenant is active from now on. */
  const contend = async (): Promise<void> => {
    for (let i = 0; i < 8; i++) await read(backend('other'));
  };
  return { ...node, clock, read, post, append, tokenOf, contend };
}

async function personOf(sub: string): Promise<Headers> {
  const claims = { sub, tenant: 'acme', contexts: ['c'], scope: 'read write' };
  return { authorization: `Bearer ${await jwt(claims)}` };
}

async function statuses(count: number, call: () => Promise<{ statusCode: number }>) {
  const all: number[] = [];
  while (all.length < count) all.push((await call()).statusCode);
  return all;
}

for (const env of [{ FASTPACA_TENANT_LIMITS: 'requests=4' }, { FASTPACA_RATE_LIMIT: '4' }]) {
  test(`with ${Object.keys(env)}, a user uses up only its own requests`, async (t) => {
    const { read, tokenOf } = await start(t, env);
    const tokens = [await tokenOf('u-1'), await tokenOf('u-2')];
    for (const user of [...tokens, await personOf('u-3'), await personOf('u-4')]) {
      assert.deepEqual(await statuses(5, () => read(user)), [200, 200, 200, 200, 429]);
    }
    assert.deepEqual(await statuses(3, () => read(ACME)), [200, 200, 429]);
  });
}

test('a user uses up only its own bytes', async (t) => {
  const { append } = await start(t, { FASTPACA_TENANT_LIMITS: 'bytes=200' });
  for (const caller of [await personOf('u-1'), await personOf('u-2'), ACME]) {
    assert.deepEqual(await statuses(3, () => append(caller, 100)), [201, 201, 429]);
  }
});

test('all users of a tenant together get ten times the limit, and leave its backend', async (t) => {
  const { read } = await start(t, { FASTPACA_TENANT_LIMITS: 'requests=1' });
  let user = 0;
  const all = await statuses(11, async () => read(await personOf(`u-${user++}`)));
  assert.deepEqual(all, [...Array(10).fill(200), 429]);
  assert.equal((await read(ACME)).statusCode, 200);
});

test('a refused request uses up neither requests nor bytes', async (t) => {
  const env = { FASTPACA_TENANT_LIMITS: 'requests=2,bytes=200' };
  const { append, store, clock } = await start(t, env);
  assert.equal((await append(ACME, 201)).statusCode, 413);
  store.failure = new ApiError('overloaded', 'Too many appends.');
  assert.equal((await append(ACME, 200)).json().error, 'overloaded');
  store.failure = new ApiError('raft_unavailable', 'No leader.');
  assert.equal((await append(ACME, 200)).statusCode, 503);
  store.failure = null;
  assert.equal((await append(ACME, 150)).statusCode, 201);
  assert.equal((await append(ACME, 51)).json().limit, 'bytes');
  assert.equal((await append(ACME, 50)).statusCode, 201);
  assert.equal((await append(ACME)).json().limit, 'requests');
  clock.now += 60_000;
  assert.equal((await append(ACME, 200)).statusCode, 201);
});

test('a request that lacks its right is not counted', async (t) => {
  const { read } = await start(t, { FASTPACA_TENANT_LIMITS: 'requests=1' });
  const user = await personOf('u-1');
  assert.deepEqual(await statuses(2, () => read(user, '/v1/contexts/other')), [403, 403]);
  assert.deepEqual(await statuses(2, () => read(user)), [200, 429]);
});

test('a request that the node has worked on counts, also if it fails', async (t) => {
  const { append, post } = await start(t, { FASTPACA_TENANT_LIMITS: 'requests=2,bytes=200' });
  assert.equal((await post(ACME, PATH, '{'.padEnd(190))).statusCode, 400);
  assert.equal((await append(ACME)).json().limit, 'bytes');
  assert.deepEqual(await statuses(2, () => post(ACME, PATH, '{')), [400, 429]);
});

test('a body that never arrives costs nothing', async (t) => {
  const env = { FASTPACA_TENANT_LIMITS: 'requests=2,bytes=4000000' };
  const { append, open, contend, clock, metrics } = await start(t, env);
  await contend();
  const wire = (await open()).send(announce({ ...ACME, expect: '100-continue' }, 4e6));
  assert.deepEqual(await wire.answers(1), [100]);
  assert.equal((await append(ACME, 2e6)).statusCode, 201, 'while it is awaited');
  clock.now += 10_000;
  await contend();
  wire.socket.destroy();
  await until('the end of the request', async () => {
    const text = await metrics.registry.metrics();
    return text.split('tenant_requests_total{tenant="acme"').length > 2;
  });
  assert.equal((await append(ACME, 2e6)).statusCode, 201);
});

test('a body that is too large, and a Content-Length on a GET, cost nothing', async (t) => {
  const env = { FASTPACA_TENANT_LIMITS: 'bytes=200000000' };
  const { append, read, open, contend } = await start(t, env);
  await contend();
  assert.deepEqual(await (await open()).send(announce(ACME, 200e6)).answers(1), [413]);
  for (const bytes of ['200000000', '1000000000000']) {
    const head = get(PATH, lines({ ...ACME, 'content-length': bytes }));
    assert.deepEqual(await (await open()).send(head).answers(1), [200]);
  }
  assert.equal((await append(ACME, 100_000)).statusCode, 201);
  assert.equal((await read(ACME)).statusCode, 200);
});

test('a GET with a Content-Length takes no room from uploads', async (t) => {
  const { append, open, store } = await start(t);
  store.slices = () => new Readable({ read() {} });
  const headers = { ...ACME, accept: 'application/x-ndjson', 'content-length': '40000000' };
  (await open()).send(get(PATH, lines(headers)));
  await until('the export', () => store.calls.length === 1);
  assert.equal((await append(ACME, 100_000)).statusCode, 201);
});

test('ten users each send a photo and list their chats at once, beside another tenant', async (t) => {
  const { append, read, contend } = await start(t, { FASTPACA_REQUEST_TIMEOUT_MS: '60000' });
  await contend();
  const calls = Array.from({ length: 10 }, async (_, i) => {
    const claims = { sub: `u-${i}`, tenant: 'acme', contexts: ['c*'], scope: 'read write' };
    const user = { authorization: `Bearer ${await jwt(claims)}` };
    return [(await append(user, 4e6)).statusCode, (await read(user, '/v1/contexts')).statusCode];
  });
  assert.deepEqual(
    await Promise.all(calls),
    calls.map(() => [201, 200]),
  );
});

test("one user's exports leave room for those of its tenant's backend", async (t) => {
  const { read, open, store } = await start(t);
  const accept = 'application/x-ndjson';
  const user = { ...(await personOf('u-1')), accept };
  const { slices } = store;
  store.slices = () => new Readable({ read() {} });
  for (let i = 0; i < 4; i++) (await open()).send(get(PATH, lines(user)));
  await until('the exports', () => store.calls.length === 4);
  store.slices = slices;
  assert.equal((await read(user)).statusCode, 429);
  assert.equal((await read({ ...ACME, accept })).statusCode, 200);
});

test('long work beyond the share gets 429, reaches no store, and delays no short call', async (t) => {
  const { app, append, read, contend, store } = await start(t);
  await contend();
  const exported = Buffer.alloc(60_000_000, '\n');
  store.slices = () => Readable.from([exported]);
  const { rawPayload } = await read({ ...ACME, accept: 'application/x-ndjson' });
  assert.ok(rawPayload.equals(exported));
  const calls = store.calls.length;
  const { statusCode, headers, json } = await append(ACME, 100_000);
  assert.deepEqual([statusCode, json().limit, headers['retry-after']], [429, 'share', '4']);
  assert.equal(headers.connection, 'close', 'the body is not read');
  assert.equal((await read(ACME, '/v1/contexts')).statusCode, 429);
  const url = '/v1/contexts?prefix=u&purge=true';
  assert.equal((await app.inject({ method: 'DELETE', url, headers: ACME })).statusCode, 429);
  assert.equal(store.calls.length, calls);
  assert.equal((await append(ACME)).statusCode, 201);
  assert.equal((await read(ACME)).statusCode, 200);
});

test('a read is long work once its context has given a large answer', async (t) => {
  const { read, contend, store, clock } = await start(t);
  const { messages } = store;
  t.mock.method(store, 'messages', async (...query: Parameters<typeof messages>) => {
    clock.now += 400;
    return { ...(await messages.apply(store, query)), body: Buffer.alloc(100_000, ' ') };
  });
  const answers = await statuses(6, async () => {
    for (let i = 0; i < 8; i++) await read(backend('other'), '/v1/contexts/c');
    return read(ACME);
  });
  assert.deepEqual([answers[0], answers[1], answers[5]], [200, 200, 429]);
  await contend();
  assert.equal((await read(ACME, '/v1/contexts/another/messages')).statusCode, 200);
});

test('a search pays for its duration, though its answer is short', async (t) => {
  const { read, store, clock } = await start(t);
  t.mock.method(store, 'search', async () => {
    clock.now += 400;
    return Buffer.from('{}');
  });
  const answers = await statuses(6, async () => {
    for (let i = 0; i < 8; i++) await read(backend('other'), '/v1/contexts/c');
    return read(ACME, '/v1/search?q=a');
  });
  assert.deepEqual([answers[0], answers[5]], [200, 429]);
});
