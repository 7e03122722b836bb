/** A server that stops, or leaves its port to the next, drops no request of a connection that it has. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { AppDeps } from '../../src/http/app.ts';
import { Listener } from '../../src/http/listen.ts';
import { startApp } from '../support/http-double.ts';
import { get, listening, Wire } from '../support/http-wire.ts';
import { until } from '../support/mesh.ts';

const REQUEST = get('/v1/contexts/c');

async function statusesOf(client: Wire, count: number): Promise<number[]> {
  await until('an answer or the end', () => client.isClosed || client.statuses.length === count);
  client.socket.destroy();
  return client.statuses;
}

/** Resolves to the port. */
async function serve(t: TestContext, listener: Listener, deps: Partial<AppDeps> = {}) {
  const { app } = await startApp({}, deps);
  t.after(async () => {
    listener.close();
    await app.close();
  });
  return listener.serve(app, { host: '127.0.0.1', port: 0 });
}

/** A server whose clock stands still. The close of a used connection shows that it has judged all. */
async function startServer(t: TestContext) {
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const { open, app } = await listening(t);
  const openUsed = async () => {
    const client = (await open()).send(REQUEST);
    await client.answers(1);
    return client;
  };
  return { open, openUsed, server: app.server, pass: (ms: number) => (now += ms) };
}

test('a new connection has time for its request, and is closed if none comes', async (t) => {
  const { open, openUsed, server } = await startServer(t);
  const [client, silent, idle] = [await open(), await open(), await openUsed()];
  server.close();
  await idle.closed();
  assert.deepEqual(await statusesOf(client.send(REQUEST), 1), [200]);
  t.mock.restoreAll();
  await silent.closed();
});

test('a connection whose next request has begun to arrive is not idle', async (t) => {
  const { openUsed, server } = await startServer(t);
  const [client, idle] = [await openUsed(), await openUsed()];
  client.send(REQUEST.slice(0, 9));
  server.close();
  await idle.closed();
  assert.deepEqual(await statusesOf(client.send(REQUEST.slice(9)), 2), [200, 200]);
});

test('an empty line after a request leaves a connection idle', async (t) => {
  const { openUsed, server } = await startServer(t);
  const client = (await openUsed()).send('\r\n');
  // Another request shows that the server has read the line.
  await openUsed();
  t.mock.restoreAll();
  server.close();
  await client.closed();
  assert.deepEqual(client.statuses, [200]);
});

test('a connection whose answer has just ended may be used again', async (t) => {
  const { open, openUsed, server, pass } = await startServer(t);
  const [client, silent, idle] = [await open(), await open(), await openUsed()];
  client.send('PUT /v1/contexts/c HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n');
  client.send('Content-Type: application/json\r\n\r\n');
  pass(200);
  server.close();
  await idle.closed();
  await client.send('{}').answers(1);
  pass(200);
  await silent.closed();
  assert.equal((await statusesOf(client.send(REQUEST), 2))[1], 200);
});

test('a connection whose answer ends right after the close may be used again', async (t) => {
  const { openUsed, server } = await startServer(t);
  const [client, idle] = [await openUsed(), await openUsed()];
  server.once('request', () => server.close());
  await client.send(REQUEST).answers(2);
  await idle.closed();
  assert.deepEqual(await statusesOf(client.send(REQUEST), 3), [200, 200, 200]);
});

test('512 connections wait for the next server, and a further one is closed', async (t) => {
  const listener = new Listener();
  const port = await serve(t, listener);
  listener.hold();
  const clients: Wire[] = [];
  while (clients.length <= 512) clients.push(await Wire.open(port));
  await until('one is closed', () => clients.some(({ isClosed }) => isClosed));
  await serve(t, listener);
  const statuses = await Promise.all(clients.map((client) => statusesOf(client.send(REQUEST), 1)));
  assert.equal(statuses.flat().length, 512);
});

test('connections that wait in the kernel reach the next server', async (t) => {
  const listener = new Listener();
  const port = await serve(t, listener);
  const opening = Promise.all(Array.from({ length: 120 }, () => Wire.open(port)));
  // The clients connect in the next tick, before the server can accept.
  process.nextTick(() => listener.hold());
  const clients = await opening;
  for (const client of clients) client.send(REQUEST);
  await serve(t, listener);
  for (const client of clients) assert.deepEqual(await statusesOf(client, 1), [200]);
});

const PUT = 'PUT /v1/contexts/c HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n';

test('the next server gets the whole request of a client that waits, and none of one that left', async (t) => {
  const listener = new Listener();
  const port = await serve(t, listener);
  listener.hold();
  const append = (id: string, bytes: number): string => {
    const body = JSON.stringify({ message: { role: 'user', content: 'x'.repeat(bytes) } });
    const head = PUT.replace('PUT /v1/contexts/c', `POST /v1/contexts/${id}/messages`);
    return `${head}Content-Length: ${body.length}\r\n\r\n${body}`;
  };
  const small = (await Wire.open(port)).send(append('small', 10));
  const large = (await Wire.open(port)).send(append('large', 900_000));
  const left = await Wire.open(port);
  t.after(() => [small, large, left].forEach(({ socket }) => socket.destroy()));
  left.socket.end(append('left', 100_000));
  await left.closed();
  const { app, store } = await startApp();
  t.after(() => app.close());
  await listener.serve(app, { host: '127.0.0.1', port });
  assert.deepEqual([await statusesOf(small, 1), await statusesOf(large, 1)], [[201], [201]]);
  assert.deepEqual(store.calls.map(({ id }) => id).toSorted(), ['large', 'small']);
});

test('a server behind the listener ends overdue requests, and no others', async (t) => {
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const { app, store } = await startApp({}, { timeouts: { headersMs: 50, requestMs: 10_000 } });
  const answer = Promise.withResolvers<void>();
  store.tail = () => answer.promise.then(() => ({ body: Buffer.from('{}'), appliedIndex: null }));
  const listener = new Listener();
  const port = await listener.serve(app, { host: '127.0.0.1', port: 0 });
  const clients = await Promise.all(Array.from({ length: 6 }, () => Wire.open(port)));
  t.after(() => {
    for (const { socket } of clients) socket.destroy();
    listener.close();
    return app.close();
  });
  const [silent, first, second, body, idle, waiting] = clients;
  assert.ok(silent && first && second && body && idle && waiting);
  const passUntilClosed = (client: Wire, stepMs: number) =>
    until('the close', () => {
      now += stepMs;
      return client.isClosed;
    });
  first.send('GET / HTTP/1.1\r\n');
  body.send(`${PUT}Content-Length: 2\r\n\r\n{`);
  waiting.send(get('/v1/contexts/c/tail'));
  await idle.send(REQUEST).answers(1);
  await second.send(REQUEST).answers(1);
  second.send('GET / HTTP/1.1\r\n');

  for (const client of [silent, first, second]) await passUntilClosed(client, 50);
  assert.deepEqual([silent.statuses, first.statuses, second.statuses], [[408], [408], [200, 408]]);
  assert.deepEqual(body.statuses, []);
  await passUntilClosed(body, 500);
  assert.deepEqual(body.statuses, [408]);
  answer.resolve();
  assert.deepEqual(await waiting.answers(1), [200]);
  assert.deepEqual(await idle.send(REQUEST).answers(2), [200, 200]);
});

test('each request of a connection has the whole timeout', async (t) => {
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const port = await serve(t, new Listener(), { timeouts: { headersMs: 50, requestMs: 50 } });
  const client = await Wire.open(port);
  t.after(() => client.socket.destroy());
  for (const count of [1, 2]) {
    client.send(REQUEST.slice(0, 9));
    // Timers run in the order of their times, so the server checks within this one.
    await sleep(25);
    await client.send(REQUEST.slice(9)).answers(count);
    now += 50;
  }
  assert.deepEqual(client.statuses, [200, 200]);
});

test('the silence of a new connection does not count against its first body', async (t) => {
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const port = await serve(t, new Listener(), { timeouts: { headersMs: 50, requestMs: 60 } });
  const client = await Wire.open(port);
  t.after(() => client.socket.destroy());
  // Another request shows that the server has accepted this connection.
  await statusesOf((await Wire.open(port)).send(REQUEST), 1);
  await sleep(25);
  now += 40;
  client.send(`${PUT}Expect: 100-continue\r\nContent-Length: 2\r\n\r\n`);
  await client.answers(1);
  now += 40;
  await sleep(25);
  const [, status] = await client.send('{}').answers(2);
  assert.notEqual(status, 408);
});
