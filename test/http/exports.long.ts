/** Messages as lines: negotiation, backpressure, and that a cut-off answer never looks complete. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { ApiError } from '../../src/base/errors.ts';
import { EXPORTS_PER_CLIENT_MAX } from '../../src/http/routes/line-exports.ts';
import { NodeTls } from '../../src/transport/tls.ts';
import { Authority } from '../support/certificates.ts';
import { appFor, LogDouble } from '../support/http-double.ts';
import { get, listening, Wire } from '../support/http-wire.ts';
import { until } from '../support/mesh.ts';
import { newDirectory } from '../storage/stores.ts';

const LINES = { accept: 'application/x-ndjson' };
const PATH = '/v1/contexts/c/messages';

function ask(port: number, version = '1.1'): Socket {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {});
  socket.write(`GET ${PATH} HTTP/${version}\r\nHost: a\r\nAccept: application/x-ndjson\r\n\r\n`);
  return socket;
}

test('lines are answered to a client that asks for them and not for JSON', async (t) => {
  const { app, store } = await appFor(t);
  for (const [accept, verb, type] of [
    ['application/x-ndjson', 'export', 'application/x-ndjson'],
    ['text/html, application/X-NDJSON;q=0.5', 'export', 'application/x-ndjson'],
    ['application/json, application/x-ndjson', 'messages', 'application/json; charset=utf-8'],
    ['*/*', 'messages', 'application/json; charset=utf-8'],
  ] as const) {
    const response = await app.inject({ url: `${PATH}?from_seq=3&to_seq=9&after_version=1&consistency=stale`, headers: { accept } });
    const call = store.calls.at(-1);
    assert.deepEqual([response.statusCode, call?.verb, response.headers['content-type']], [200, verb, type], accept);
    assert.equal(response.headers['x-applied-index'], '42');
    assert.equal(response.headers['vary'], 'Origin, Accept');
    if (call?.verb === 'export') assert.deepEqual(call.query, { fromSeq: 3, toSeq: 9, afterVersion: 1, attachmentForm: 'inline' });
  }
  const head = await app.inject({ method: 'HEAD', url: PATH, headers: LINES });
  assert.deepEqual([head.statusCode, head.body, head.headers['content-type']], [200, '', 'application/x-ndjson']);
});

test('what fails before the first message is answered like other calls', async (t) => {
  const { app, store } = await appFor(t);
  store.failure = new ApiError('context_not_found', 'none');
  const response = await app.inject({ url: PATH, headers: LINES });
  assert.deepEqual([response.statusCode, response.json().error, response.headers['content-type']], [404, 'context_not_found', 'application/json; charset=utf-8']);
});

test('a failure in the middle ends the connection without the last chunk', async (t) => {
  const { port, store, logger } = await listening(t);
  store.slices = async function* () {
    yield Buffer.from('{"seq":1}\n');
    await delay(20);
    throw new ApiError('raft_unavailable', 'the rest cannot be read');
  };
  const response = await fetch(`http://127.0.0.1:${port}${PATH}`, { headers: LINES });
  assert.equal(response.status, 200);
  await assert.rejects(response.text(), 'a client must see that this is not all');
  let raw = '';
  const socket = ask(port);
  socket.setEncoding('latin1').on('data', (chunk: string) => { raw += chunk; });
  await once(socket, 'close');
  assert.match(raw, /transfer-encoding: chunked/i);
  assert.match(raw, /\{"seq":1\}/);
  assert.doesNotMatch(raw, /\r\n0\r\n\r\n$/);
  assert.deepEqual(logger.lines.map(({ fields }) => [fields.type, fields['context_id']]), [['export_cut_off', 'c'], ['export_cut_off', 'c']]);
});

test('without chunks, a failure in the middle resets the connection', async (t) => {
  const { port, store } = await listening(t, { FASTPACA_OPEN: 'true' });
  store.slices = async function* () {
    yield Buffer.from('{"seq":1}\n');
    await delay(20);
    throw new Error('broken');
  };
  const socket = ask(port, '1.0');
  socket.resume();
  const [error] = await once(socket, 'error');
  assert.equal(error.code, 'ECONNRESET');
});

test('over TLS, where there is no reset, such a failure ends the connection and not the process', async (t) => {
  const directory = newDirectory();
  const pair = await (await Authority.create(directory, 'authority')).issue('node', { names: 'IP:127.0.0.1' });
  const tls = await NodeTls.open({ ...pair, ca: null, clientAuth: 'none' }, { logger: new LogDouble(), reachedAt: null });
  t.after(() => tls.close());
  const { port, store } = await listening(t, {}, { tls });
  store.slices = async function* () {
    yield Buffer.from('{"seq":1}\n');
    throw new Error('broken');
  };
  const socket = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  socket.write(`GET ${PATH} HTTP/1.0\r\nAccept: application/x-ndjson\r\n\r\n`);
  await new Wire(socket).closed();
  const next = connectTls({ port, host: '127.0.0.1', rejectUnauthorized: false });
  t.after(() => next.destroy());
  assert.deepEqual(await new Wire(next).send(get('/health/live')).answers(1), [200]);
});

test('a client that does not read makes the node wait, and one that leaves ends the export', async (t) => {
  const { app, port, store } = await listening(t);
  const accepted = once(app.server, 'connection');
  let given = 0;
  let isEnded = false;
  store.slices = async function* () {
    try {
      for (;;) {
        given++;
        yield Buffer.alloc(256 * 1024, 'x');
      }
    } finally {
      isEnded = true;
    }
  };
  const socket = ask(port);
  socket.pause();
  await until('the export to begin', () => given > 0);
  let before = -1;
  // Whatever fits into the sockets' buffers is taken; then nothing moves any more.
  for (let still = 0; still < 10; still = before === given ? still + 1 : 0) {
    before = given;
    await delay(20);
  }
  assert.ok(given < 200, `${given} slices for a client that reads nothing`);
  assert.deepEqual([isEnded, (await accepted)[0].timeout], [false, 60_000]);
  socket.destroy();
  await until('the export to end', () => isEnded);
});

test("one client's exports are bounded and leave places for others; places come free", async (t) => {
  const [greedy, modest] = ['g'.repeat(40), 'm'.repeat(40)];
  const { port, store } = await listening(t, { FASTPACA_API_KEY: `${greedy},${modest}` });
  const gate = Promise.withResolvers<void>();
  store.slices = async function* () {
    yield Buffer.from('{}\n');
    await gate.promise;
  };
  const ask = (key: string): Promise<Response> => fetch(`http://127.0.0.1:${port}${PATH}`, { headers: { ...LINES, authorization: `Bearer ${key}` } });
  const open = await Promise.all(Array.from({ length: EXPORTS_PER_CLIENT_MAX }, () => ask(greedy)));
  const refused = await ask(greedy);
  assert.deepEqual([refused.status, ((await refused.json()) as { error: string }).error, refused.headers.has('retry-after')], [429, 'overloaded', true]);
  open.push(await ask(modest));
  gate.resolve();
  assert.deepEqual(open.map(({ status }) => status), Array.from(open, () => 200));
  await Promise.all(open.map((response) => response.text()));
  const again = await ask(greedy);
  assert.equal(again.status, 200);
  await again.text();
});

test('a node that stops cuts exports off after a grace', async (t) => {
  const { app, store, port } = await listening(t);
  store.slices = async function* () {
    for (;;) {
      yield Buffer.from('{}\n');
      await delay(10);
    }
  };
  const response = await fetch(`http://127.0.0.1:${port}${PATH}`, { headers: LINES });
  const body = assert.rejects(response.text());
  await app.close();
  await body;
});
