/** Connections: requests before their turn, upgrades out of turn, and a node whose places are all taken. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:https';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { connect } from 'node:tls';
import fastify from 'fastify';
import { Connections } from '../../src/http/connections.ts';
import { NodeTls } from '../../src/transport/tls.ts';
import { Listener } from '../../src/http/listen.ts';
import { Authority } from '../support/certificates.ts';
import { LogDouble } from '../support/http-double.ts';
import type { StoreDouble } from '../support/http-double.ts';
import { get, largeTails, listening, Wire } from '../support/http-wire.ts';
import { until } from '../support/mesh.ts';
import { newDirectory } from '../storage/stores.ts';

const LARGE = 30 * 1024 * 1024;
/** Makes reads of contexts wait until `open` is called, and counts those that do. */
function gate(store: StoreDouble) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const gated = { waiting: 0, most: 0, open: resolve };
  const read = store.get.bind(store);
  store.get = async (id, consistency) => {
    gated.most = Math.max(gated.most, ++gated.waiting);
    await promise;
    gated.waiting--;
    return read(id, consistency);
  };
  return gated;
}

test('requests sent on one connection before their turn are handled one after the other, in order', async (t) => {
  const { open, store } = await listening(t);
  const gated = gate(store);
  const ids = Array.from({ length: 20 }, (_, i) => `c${i}`);
  const client = (await open()).send(ids.map((id) => get(`/v1/contexts/${id}`)).join(''));
  await until('the first to be under way', () => gated.waiting === 1);
  gated.open();
  assert.deepEqual(await client.answers(20), ids.map(() => 200));
  assert.equal(gated.most, 1);
  assert.deepEqual(store.calls.map(({ id }) => id), ids);
});

test('a body that comes before its turn waits with its request', async (t) => {
  const { open, store } = await listening(t);
  const gated = gate(store);
  const body = JSON.stringify({ message: { role: 'user', parts: [{ type: 'text', text: 'x'.repeat(300_000) }] } });
  const append = `POST /v1/contexts/c/messages HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  const client = (await open()).send(get('/v1/contexts/c') + append + append + get('/v1/contexts/c'));
  await until('the first to be under way', () => gated.waiting === 1);
  gated.open();
  assert.deepEqual(await client.answers(4), [200, 201, 201, 200]);
});

test('of very many requests sent before their turn, the first are answered, and the connection is closed', async (t) => {
  const { open, store } = await listening(t);
  const gated = gate(store);
  const client = (await open()).send(get('/v1/contexts/c').repeat(200));
  await until('the first to be under way', () => gated.waiting === 1);
  gated.open();
  await client.closed();
  assert.deepEqual([client.statuses.length, store.calls.length], [33, 33]);
  assert.equal(client.text.match(/connection: close/gi)?.length, 1, 'the last says so');
});

test('a client that goes on sending requests before their turn is cut off', async (t) => {
  const { open, store } = await listening(t);
  const gated = gate(store);
  const client = (await open()).send(get('/v1/contexts/c').repeat(5000));
  await client.closed();
  gated.open();
  assert.deepEqual([client.text, gated.most], ['', 1]);
});

test('an upgrade behind a request that is not answered yet is taken for an ordinary request', async (t) => {
  const { open, store, app } = await listening(t);
  const gated = gate(store);
  app.server.on('upgrade', (_request, socket) => socket.end('HTTP/1.1 418 Upgraded\r\n\r\n'));
  const upgrade = get('/v1/contexts/c', 'Connection: Upgrade\r\nUpgrade: websocket\r\n');
  const early = (await open()).send(get('/v1/contexts/c') + upgrade);
  await until('the first to be under way', () => gated.waiting === 1);
  gated.open();
  assert.deepEqual(await early.answers(2), [200, 200]);
  assert.deepEqual(await early.send(upgrade).answers(3), [200, 200, 418], 'in its turn it is one');
});

test('with all places taken, a new client gets that of the one that has been idle for longest', async (t) => {
  const logger = new LogDouble();
  const { open } = await listening(t, {}, { connections: new Connections({ placesMax: 4, logger }) });
  const clients: Wire[] = [];
  for (let i = 0; i < 4; i++) {
    const client = await open();
    await client.send(get('/health/live')).answers(1);
    clients.push(client);
  }
  const [first, second, third, fourth] = clients;
  assert.ok(first !== undefined && second !== undefined && third !== undefined && fourth !== undefined);
  await first.send(get('/health/live')).answers(2);
  assert.deepEqual(await (await open()).send(get('/health/live')).answers(1), [200]);
  await second.closed();
  // One that never says anything is no better off.
  await open();
  await third.closed();
  assert.deepEqual([first.isClosed, fourth.isClosed], [false, false]);
  assert.deepEqual(logger.lines.map(({ fields }) => fields), [{ type: 'connections_full', places: 4, closed: 1 }], 'not a line for each');
});

test('a client with many connections loses its own, and not those of others that have been idle for longer', async (t) => {
  const { open } = await listening(t, {}, { connections: new Connections({ placesMax: 8 }) });
  const [quiet, other] = [await open('127.0.0.2'), await open('127.0.0.3')];
  for (const client of [quiet, other]) await client.send(get('/health/live')).answers(1);
  const many: Wire[] = [];
  for (let i = 0; i < 30; i++) many.push(await open());
  for (const client of [quiet, other]) assert.deepEqual(await client.send(get('/health/live')).answers(2), [200, 200]);
  await until('the others to be closed', () => many.filter(({ isClosed }) => isClosed).length === 24);
  assert.ok(many.slice(0, 24).every(({ isClosed }) => isClosed), 'the oldest first');
});

test('with all places busy, clients are refused, and nodes and probes get in', async (t) => {
  const answered: number[] = [];
  const connections = new Connections({ placesMax: 3, onAnswered: (status) => answered.push(status) });
  const { open, store, app } = await listening(t, {}, { connections });
  app.server.on('upgrade', (_request, socket) => socket.end('HTTP/1.1 418 Upgraded\r\n\r\n'));
  const gated = gate(store);
  const busy = await Promise.all([open(), open(), open()]);
  for (const client of busy) client.send(get('/v1/contexts/c'));
  await until('all of them to be busy', () => gated.waiting === 3);

  const refused = (await open()).send(get('/v1/contexts/c'));
  await refused.closed();
  assert.match(refused.text, /^HTTP\/1\.1 429 .*"error":"overloaded"/s);
  assert.match(refused.text, /retry-after: 1\r\n/i);
  assert.deepEqual(answered, [429]);
  const browser = (await open()).send(get('/v1/contexts/c/stream', 'Accept: text/event-stream\r\nCache-Control: no-cache\r\nUser-Agent: Mozilla/5.0\r\n'));
  await browser.closed();
  assert.match(browser.text, /^HTTP\/1\.1 200 .*text\/event-stream.*: overloaded/s, 'an EventSource would give up after a 429');
  const probe = await open();
  assert.deepEqual(await probe.send(get('/health/live')).answers(1), [200]);

  const upgrade = (path: string): string => get(path, 'Connection: Upgrade\r\nUpgrade: websocket\r\n');
  assert.deepEqual(await (await open()).send(upgrade('/_peer')).answers(1), [418]);
  assert.deepEqual(await (await open()).send(upgrade('/v1/contexts/c/stream')).answers(1), [429]);

  const waiting = await open();
  gated.open();
  for (const client of busy) assert.deepEqual(await client.answers(1), [200]);
  assert.deepEqual(await waiting.send(get('/v1/contexts/c')).answers(1), [200], 'there are places again');
});

test('clients that send their request slowly, or do not take their answer, give way', async (t) => {
  const { open, store } = await listening(t, {}, { connections: new Connections({ placesMax: 2 }) });
  const made = largeTails(store, LARGE);
  const slow = (await open()).send('POST /v1/contexts/c/messages HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 100\r\n\r\n{');
  const reader = await open();
  reader.socket.pause();
  reader.send(get('/v1/contexts/c/tail'));
  await until('its answer to be made', () => made.length === 1);
  for (let i = 0; i < 2; i++) assert.deepEqual(await (await open()).send(get('/v1/contexts/c')).answers(1), [200]);
  reader.socket.resume();
  await Promise.all([slow.closed(), reader.closed()]);
  assert.ok(reader.text.length < LARGE);
});

test('over TLS the same holds, and a connection counts before its handshake', async (t) => {
  const directory = newDirectory();
  const authority = await Authority.create(directory, 'authority');
  const pair = await authority.issue('node', { names: 'IP:127.0.0.1' });
  const tls = await NodeTls.open({ ...pair, ca: null, clientAuth: 'none' }, { logger: new LogDouble(), reachedAt: null });
  t.after(() => tls.close());
  const connections = new Connections({ placesMax: 2 });
  const { open, port, store } = await listening(t, {}, { tls, connections });
  const silent = await open();
  const secured = async (): Promise<Wire> => {
    const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false });
    const wire = new Wire(socket);
    t.after(() => socket.destroy());
    await once(socket, 'secureConnect');
    return wire;
  };
  const first = await secured();
  await first.send(get('/health/live')).answers(1);
  const gated = gate(store);
  const second = (await secured()).send(get('/v1/contexts/c').repeat(3));
  await silent.closed();
  await until('it to be busy', () => gated.waiting === 1);
  const third = await secured();
  await first.closed();
  gated.open();
  assert.deepEqual(await second.answers(3), [200, 200, 200]);
  assert.equal(gated.most, 1);
  assert.deepEqual(await third.send(get('/health/live')).answers(1), [200]);
  assert.equal(connections.open, 2);
});

test('over TLS, a client that connects again from its port is known, although its old connection closes late', () => {
  const connections = new Connections();
  // Without listeners of its own it only reports events, in an order that the system may choose.
  const server = connections.attach(createServer().removeAllListeners());
  const socket = (): Socket => Object.defineProperties(new Socket(), { remoteAddress: { value: '127.0.0.1' }, remotePort: { value: 1024 } });
  const [old, next, secured] = [socket(), socket(), socket()];
  server.emit('connection', old);
  server.emit('connection', next);
  old.emit('close');
  server.emit('secureConnection', secured);
  connections.destroyAll();
  assert.ok(secured.destroyed);
});

test('closing idle connections lets a client take its large answer to the end', async (t) => {
  const connections = new Connections();
  const { open, store } = await listening(t, {}, { connections });
  const made = largeTails(store, LARGE);
  const reader = await open();
  reader.socket.pause();
  reader.send(get('/v1/contexts/c/tail'));
  await until('its answer to be made', () => made.length === 1);
  await new Promise((resolve) => setImmediate(resolve));
  connections.closeIdle();
  reader.socket.resume();
  await until('all of it or the end', () => reader.text.length > LARGE || reader.isClosed);
  assert.ok(reader.text.length > LARGE, `${reader.text.length} bytes came`);
  await reader.closed();
});

test('what the runtime would refuse by itself is answered in the form of the API', async (t) => {
  const { open } = await listening(t);
  const cases = [
    ['GET /v1/contexts/c HTTP/1.1\r\n\r\n', 400, 'Host'],
    [get('/v1/contexts/c', 'Expect: a miracle\r\n'), 417, 'Expect'],
  ] as const;
  for (const [request, status, path] of cases) {
    const client = (await open()).send(request);
    await client.closed();
    assert.deepEqual(client.statuses, [status]);
    assert.match(client.text, /content-type: application\/json/i);
    const body: unknown = JSON.parse(client.text.split('\r\n\r\n')[1] ?? '');
    assert.ok(typeof body === 'object' && body !== null && 'error' in body && 'path' in body);
    assert.deepEqual([body.error, body.path], ['invalid_request', path]);
  }
  assert.deepEqual(await (await open()).send(get('/v1/contexts/c', 'Expect: 100-continue\r\n')).answers(2), [100, 200]);
  assert.deepEqual(await (await open()).send('GET /v1/contexts/c HTTP/1.0\r\n\r\n').answers(1), [200], 'HTTP/1.0 has no Host');
});

test("an idle connection outlasts the 10 minutes of Google's load balancer, or what is set", async (t) => {
  for (const [env, seconds] of [[{}, 780], [{ FASTPACA_KEEP_ALIVE_MS: '4100000' }, 4100]] as const) {
    const client = await (await listening(t, env)).open();
    await client.send(get('/health/live')).answers(1);
    assert.match(client.text, new RegExp(`^Keep-Alive: timeout=${seconds}\\r$`, 'm'));
  }
});

test('a port that another process has is refused, though the sockets of one server share theirs', async () => {
  const [first, second] = [fastify(), fastify()];
  const listener = new Listener();
  try {
    const port = await listener.serve(first, { host: '127.0.0.1', port: 0 });
    await assert.rejects(new Listener().serve(second, { host: '127.0.0.1', port }), { code: 'EADDRINUSE' });
  } finally {
    listener.close();
    await Promise.all([first.close(), second.close()]);
  }
});
