/** Limits and shares of tenants at the HTTP edge: who pays, and for what. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test, type TestContext } from 'node:test';
import type { Lane } from '../../src/access/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { get } from '../support/http-wire.ts';
import { until } from '../support/mesh.ts';
import { endless, GUARDED, openApp, times } from './app.ts';
import { bearer, jwt, keyOf, OPERATOR } from './setup.ts';

const PATH = '/v1/contexts/c/messages';
const MESSAGE = '{"message":{"role":"user","content":"a"}}';
const accept = 'application/x-ndjson';

type Headers = Record<string, string>;
const backend = (tenant: string): Headers => ({ ...bearer(OPERATOR), 'fastpaca-tenant': tenant });
const ACME = backend('acme');
const lines = (headers: Headers): string =>
  Object.entries(headers).reduce((text, [name, value]) => `${text}${name}: ${value}\r\n`, '');
const announce = (headers: Headers, bytes: number): string =>
  `POST ${PATH} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n` +
  `Content-Length: ${bytes}\r\n${lines(headers)}\r\n`;

/** The clock stands still unless the test moves it, so no debt is repaid and no minute ends. */
async function start(t: TestContext, env: Record<string, string> = {}, extra = {}) {
  const node = await openApp(t, { ...GUARDED, FASTPACA_REQUEST_TIMEOUT_MS: '100', ...env }, extra);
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
  const tokenOf = async (subject: string) =>
    bearer(await node.token(keyOf('app'), { contexts: ['c'], rights: ['read', 'write'], subject }));
  /** Another tenant is active from now on. */
  const contend = async (): Promise<void> => {
    for (let i = 0; i < 8; i++) await read(backend('other'));
  };
  return { ...node, clock, read, post, append, tokenOf, contend };
}

async function personOf(sub: string, contexts = ['c']): Promise<Headers> {
  return bearer(await jwt({ sub, tenant: 'acme', contexts, scope: 'read write' }));
}

function statuses(count: number, call: () => Promise<{ statusCode: number }>) {
  return times(count, async () => (await call()).statusCode);
}

for (const env of [{ FASTPACA_TENANT_LIMITS: 'requests=4' }, { FASTPACA_RATE_LIMIT: '4' }]) {
  test(`with ${Object.keys(env)}, a user uses up only its own requests`, async (t) => {
    const { read, tokenOf, clock } = await start(t, env);
    const tokens = [await tokenOf('u-1'), await tokenOf('u-2')];
    for (const user of [...tokens, await personOf('u-3'), await personOf('u-4')]) {
      assert.deepEqual(await statuses(5, () => read(user)), [200, 200, 200, 200, 429]);
    }
    assert.deepEqual(await statuses(3, () => read(ACME)), [200, 200, 429]);
    const another = () => read(bearer(keyOf('reader')));
    assert.equal((await another()).headers['retry-after'], '60');
    clock.now += 59_999;
    assert.equal((await another()).headers['retry-after'], '1');
    clock.now += 1;
    assert.equal((await another()).statusCode, 200);
  });
}

test("a tenant's own limit replaces that of all tenants, and FASTPACA_RATE_LIMIT", async (t) => {
  const limits = 'acme.requests=3,requests=2';
  const { read } = await start(t, { FASTPACA_TENANT_LIMITS: limits, FASTPACA_RATE_LIMIT: '1' });
  assert.deepEqual(await statuses(4, () => read(ACME)), [200, 200, 200, 429]);
  assert.deepEqual(await statuses(3, () => read(backend('other'))), [200, 200, 429]);
  assert.deepEqual(await statuses(2, () => read(bearer(OPERATOR))), [200, 429]);
  assert.deepEqual((await read(await personOf('u-1'), '/v1/access')).json().limits, {
    requests: 3,
  });
});

test("a tenant gets half of the node's streams, and a user with some contexts half of those", async (t) => {
  const { status } = await start(t, { FASTPACA_TENANT_LIMITS: 'other.streams=1' });
  const opened = async (headers: Headers) =>
    (await times(5, () => status(null, 'GET /contexts/c/stream', headers))).indexOf(429);
  assert.deepEqual([await opened(await personOf('u-1')), await opened(ACME)], [2, 2]);
  assert.equal(await opened(bearer(await jwt({ tenant: 'whole', scope: 'read' }))), 4);
  assert.equal(await opened(backend('other')), 1);
});

test('a user uses up only its own bytes', async (t) => {
  const { append, metrics } = await start(t, { FASTPACA_TENANT_LIMITS: 'bytes=200' });
  for (const caller of [await personOf('u-1'), await personOf('u-2'), ACME]) {
    assert.deepEqual(await statuses(3, () => append(caller, 100)), [201, 201, 429]);
  }
  const name = 'fastpaca_tenant_body_bytes_total';
  assert.match(await metrics.registry.getSingleMetricAsString(name), /\{tenant="acme"\} 600$/);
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

test('a GET with a Content-Length takes no space from uploads', async (t) => {
  const { append, open, store } = await start(t);
  store.slices = endless;
  const headers = { ...ACME, accept, 'content-length': '40000000' };
  (await open()).send(get(PATH, lines(headers)));
  await until('the export', () => store.calls.length === 1);
  assert.equal((await append(ACME, 100_000)).statusCode, 201);
});

test('ten users each send a photo and list their chats at once, beside another tenant', async (t) => {
  const { append, read, contend } = await start(t, { FASTPACA_REQUEST_TIMEOUT_MS: '60000' });
  await contend();
  const calls = Array.from({ length: 10 }, async (_, i) => {
    const user = await personOf(`u-${i}`, ['c*']);
    return [(await append(user, 4e6)).statusCode, (await read(user, '/v1/contexts')).statusCode];
  });
  assert.deepEqual(
    await Promise.all(calls),
    calls.map(() => [201, 200]),
  );
});

test('of 64 exports a client gets 4, and the clients of a tenant three quarters', async (t) => {
  const { status, store } = await start(t);
  store.slices = endless;
  const begun = async (headers: Headers) => {
    const all = await times(5, () =>
      status(null, 'GET /contexts/c/messages', { ...headers, accept }),
    );
    return all.indexOf(429);
  };
  assert.equal(await begun(ACME), 4);
  const users = await times(12, async (i) => begun(await personOf(`u-${i}`)));
  assert.deepEqual(users, [...Array(11).fill(4), 0]);
  assert.deepEqual(await times(5, (i) => begun(backend(`other-${i}`))), [4, 4, 4, 4, 0]);
});

test('each kind of call pays its price in its lane', async (t) => {
  const paid = { short: 0, long: 0 };
  const pay = (_: string, lane: Lane, ms: number, since = Infinity) => {
    paid[lane] += ms + (since === Infinity ? 0 : 1000);
  };
  const enter = t.mock.fn((name: string, lane: Lane, work: { costMs: number; waitMs: number }) => {
    pay(name, lane, work.costMs);
    return null;
  });
  const shares = { touch: t.mock.fn((_: string) => {}), pay, enter };
  const { append, read, post, store } = await start(t, {}, { shares });
  store.slices = () => Readable.from([Buffer.alloc(1e6, '\n')]);
  // A duration counts 1000 here.
  const cases: [call: () => Promise<unknown>, short: number, long: number][] = [
    [() => read(bearer(OPERATOR)), 0, 0],
    [() => read(ACME), 0.3, 0],
    [() => append(ACME, 65_536), 6.85, 0],
    [() => append(ACME, 65_537), 0, 1000],
    [() => read(ACME, '/v1/contexts'), 0, 1000],
    [() => read(ACME, '/v1/search?q=a'), 0, 1000],
    [() => read(ACME, '/v1/contexts/c/find?q=a'), 0, 1000],
    [() => post(ACME, '/v1/contexts/c/fork', '{"id":"d"}'), 0, 1000],
    [() => read({ ...ACME, accept }), 0, 1020],
    [() => read(bearer(OPERATOR)), 0, 0],
  ];
  for (const [call, ...wanted] of cases) {
    Object.assign(paid, { short: 0, long: 0 });
    await call().then(() => new Promise(setImmediate));
    const found = Object.values(paid).map((ms) => Math.round(ms * 100) / 100);
    assert.deepEqual(found, wanted, String(call));
  }
  assert.equal(enter.mock.calls[0]?.arguments[2].waitMs, 100);
  assert.deepEqual(shares.touch.mock.calls.at(-1)?.arguments, [''], 'they count as others');
});

test('long work beyond the share gets 429, reaches no store, and delays no short call', async (t) => {
  const { app, append, read, contend, store } = await start(t);
  await contend();
  const exported = Buffer.alloc(60_000_000, '\n');
  store.slices = () => Readable.from([exported]);
  const { rawPayload } = await read({ ...ACME, accept });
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
  const readStored = store.reads.read.bind(store.reads);
  t.mock.method(store.reads, 'read', async (...query: Parameters<typeof readStored>) => {
    if (query[1].verb !== 'messages') return readStored(...query);
    clock.now += 400;
    return { ...(await readStored(...query)), body: Buffer.alloc(100_000, ' ') };
  });
  const answers = await statuses(6, async () => {
    for (let i = 0; i < 8; i++) await read(backend('other'), '/v1/contexts/c');
    return read(ACME);
  });
  assert.deepEqual([answers[0], answers[1], answers[5]], [200, 200, 429]);
  await contend();
  assert.equal((await read(ACME, '/v1/contexts/another/messages')).statusCode, 200);
});
