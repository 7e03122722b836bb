/** A server that stops, or leaves its port to the next, drops no request of a connection that it has. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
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

test('a server behind the listener ends a request whose headers are overdue', async (t) => {
  const timeouts = { headersMs: 20, requestMs: 40, checkMs: 10 };
  const client = await Wire.open(await serve(t, new Listener(), { timeouts }));
  assert.deepEqual(await statusesOf(client.send('GET / HTTP/1.1\r\n'), 1), [408]);
});
