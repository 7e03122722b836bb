/** Large bodies and answers: what all clients together may have under way, and that one cannot take it all. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { test } from 'node:test';
import { Connections } from '../../src/http/connections.ts';
import { get, largeTails, listening } from '../support/http-wire.ts';
import { until } from '../support/mesh.ts';

const LARGE = 40 * 1024 * 1024;
/** Half a budget of bodies of 128 KiB is four of them. */
const BODIES = { FASTPACA_MAX_BODY_BYTES: '131072', FASTPACA_MAX_MESSAGE_BYTES: '1024', FASTPACA_REQUEST_TIMEOUT_MS: '200' };
const upload = (length: string): string => `POST /v1/contexts/c/messages HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n${length}\r\n\r\n`;

test('a client with many slow uploads is refused more of them, while others get theirs in', async (t) => {
  const { open, store } = await listening(t, BODIES);
  const slow = [await open(), await open(), await open(), await open()];
  for (const client of slow) client.send(upload('Content-Length: 131072'));
  const small = await open();
  assert.deepEqual(await small.send(`${upload('Content-Length: 2')}{}`).answers(1), [400], 'small bodies are not counted');
  const fifth = (await open()).send(upload('Content-Length: 131072'));
  assert.deepEqual(await fifth.answers(1), [429]);
  assert.match(fifth.text, /"error":"overloaded"/);

  const body = `{"message":{"role":"user","parts":[]}}`.padEnd(131_072);
  const other = await open('127.0.0.2');
  assert.deepEqual(await other.send(`${upload('Content-Length: 131072')}${body}`).answers(1), [201]);
  slow[0]?.socket.destroy();
  const next = await open();
  assert.deepEqual(await next.send(`${upload('Content-Length: 131072')}${body}`).answers(1), [201], 'the one that left made room');
  assert.equal(store.calls.filter(({ verb }) => verb === 'append').length, 3);
});

test('the rest of a refused body is left unread, and its client still gets the answer', async (t) => {
  const { app, open } = await listening(t, { ...BODIES, FASTPACA_MAX_BODY_BYTES: '33554432' });
  for (let i = 0; i < 4; i++) (await open()).send(upload('Content-Length: 33554432'));
  const read: (() => number)[] = [];
  app.server.on('connection', (socket) => read.push(() => socket.bytesRead));
  const refused = await open();
  refused.send(upload('Content-Length: 33554432') + 'x'.repeat(33_554_432));
  assert.deepEqual(await refused.answers(1), [429]);
  await refused.closed();
  assert.ok((read[0]?.() ?? Infinity) < 4_000_000, `${read[0]?.()} bytes were read`);
});

test('large answers that one client does not take are held once, and do not keep out the others', async (t) => {
  const { open, store } = await listening(t, { FASTPACA_REQUEST_TIMEOUT_MS: '200' });
  const made = largeTails(store, LARGE);
  const idle = await open();
  idle.socket.pause();
  idle.send(get('/v1/contexts/c/tail'));
  await until('its answer to be made', () => made.length === 1);
  assert.deepEqual(await (await open()).send(get('/v1/contexts/c/tail')).answers(1), [429]);
  assert.deepEqual(await (await open()).send(get('/v1/contexts/c')).answers(1), [200], 'small answers are not counted');
  assert.deepEqual(await (await open('127.0.0.2')).send(get('/v1/contexts/c/tail')).answers(1), [200]);
  idle.socket.destroy();
  await until('room again', async () => (await (await open()).send(get('/v1/contexts/c/tail')).answers(1))[0] === 200);
});

test('a client that stops reading files is disconnected after a minute', async (t) => {
  const { app, open, store } = await listening(t, {});
  const endless = (): Readable => new Readable({ read: () => undefined });
  Object.assign(store.attachments, { render: endless, piece: async () => ({ bytes: 10, content: Buffer.from('a') }), content: endless });
  const timeouts: (() => number | undefined)[] = [];
  app.server.on('connection', (socket) => timeouts.push(() => socket.timeout));
  for (const [i, path] of ['messages', `attachments/${'a'.repeat(64)}`].entries()) {
    const client = await open();
    client.send(get(`/v1/contexts/c/${path}`));
    await until('the timeout', () => timeouts[i]?.() === 60_000);
    client.socket.destroy();
  }
});

test('a large answer is not made again for a client that hung up while it waited for room', async (t) => {
  const connections = new Connections();
  const { open, store } = await listening(t, {}, { connections });
  const made = largeTails(store, LARGE);
  const idle = await open();
  idle.socket.pause();
  idle.send(get('/v1/contexts/first/tail'));
  await until('its answer to be made', () => made.length === 1);
  const gone = (await open()).send(get('/v1/contexts/second/tail'));
  await until('the next to wait', () => made.length === 2);
  gone.socket.destroy();
  await until('the node to notice', () => connections.open === 1);
  idle.socket.destroy();
  assert.deepEqual(await (await open()).send(get('/v1/contexts/third/tail')).answers(1), [200]);
  assert.deepEqual(made, ['first', 'second', 'third']);
});
