/** The node's side of a call socket: its bounds, large answers, and its end. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { CALLS_MAX } from '../../../src/http/call-socket/call-socket.ts';
import { SOCKETS_MAX } from '../../../src/http/call-socket/call-sockets.ts';
import { CarriedResponse } from '../../../src/http/call-socket/exchange.ts';
import { CALL_BYTES_MAX } from '../../../src/http/call-socket/messages.ts';
import { SMALL_BYTES } from '../../../src/http/hooks/memory-limits.ts';
import { GUARDED, times } from '../../access/app.ts';
import { bearer, keyOf, said } from '../../access/setup.ts';
import type { StoreDouble } from '../../support/http-double.ts';
import { largeTails } from '../../support/http-wire.ts';
import { until } from '../../support/mesh.ts';
import { overHttp, RawSocket, startDouble, startNode } from './setup.ts';

const MIB = 1024 * 1024;
const TAIL = 'GET c/tail';

/** Tails wait until the test calls their function in the result. */
function holdTails(store: StoreDouble): (() => void)[] {
  const waiting: (() => void)[] = [];
  const answer = { body: Buffer.from('{}'), appliedIndex: null };
  store.tail = () => new Promise((resolve) => waiting.push(() => resolve(answer)));
  return waiting;
}

test('a handshake from a page, or with the header of a proxy, is refused', async (t) => {
  const { origin, connections } = await startDouble(t);
  for (const name of ['origin', 'x-forwarded-for', 'via', 'traceparent', 'authorization']) {
    await assert.rejects(RawSocket.open(t, origin, { headers: { [name]: 'x' } }), /400/, name);
  }
  await RawSocket.open(t, origin);
  await until('only the accepted connection counts', () => connections.open === 1);
});

test('a socket beyond the bound is refused until another has closed', async (t) => {
  const { origin, connections } = await startDouble(t);
  const [first] = await times(SOCKETS_MAX, () => RawSocket.open(t, origin));
  await assert.rejects(RawSocket.open(t, origin), /429/);
  assert.equal((await overHttp(origin)(TAIL)).status, 200);
  first?.webSocket.terminate();
  const opens = () => RawSocket.open(t, origin).then(Boolean, () => false);
  await until('a free place', opens);
  await until('all are counted', () => connections.open === SOCKETS_MAX);
});

test('a message that is no call closes the socket with its reason', async (t) => {
  const { origin } = await startDouble(t);
  const call = (fields: object, body = '') =>
    `${JSON.stringify({ id: 1, method: 'GET', url: '/v1/contexts/c/tail', headers: {}, ...fields })}\n${body}`;
  const cases: [string, RegExp][] = [
    ['', /^1008 .*line of JSON/],
    ['{\n', /^1008 .*line of JSON/],
    ['[]\n', /^1008 .*line of JSON/],
    [call({ headers: { long: 'x'.repeat(9000) } }), /^1008 .*line of JSON/],
    [call({ id: 1.5 }), /^1008 id/],
    [call({ method: 'DELETE' }), /^1008 method/],
    [call({ url: '/metrics' }), /^1008 url/],
    [call({ url: '/v1/contexts/a b/tail' }), /^1008 url/],
    [call({ headers: null }), /^1008 headers/],
    [call({ headers: { Host: 'x' } }), /^1008 headers/],
    [call({ headers: { a: ['x'] } }), /^1008 headers/],
    [call({ headers: { a: 'x\ny' } }), /^1008 headers/],
    [call({}, 'x'.repeat(SMALL_BYTES + 1)), /^1008 a body/],
    ['x'.repeat(CALL_BYTES_MAX + 1), /^1009/],
  ];
  for (const [message, reason] of cases) {
    const { webSocket, closed } = await RawSocket.open(t, origin);
    webSocket.send(message);
    assert.match(await closed, reason);
  }
});

test('one call more than may be open closes the socket', async (t) => {
  const { origin, store } = await startDouble(t);
  const waiting = holdTails(store);
  const { ask, closed } = await RawSocket.open(t, origin);
  const answers = Array.from({ length: CALLS_MAX }, () => ask(TAIL));
  await until('the calls', () => waiting.length === CALLS_MAX);
  waiting.at(-1)?.();
  await answers.at(-1);
  void [ask(TAIL), ask(TAIL)];
  assert.match(await closed, /^1008 at most 64 calls/);
  assert.equal(waiting.length, CALLS_MAX + 1);
});

test('other calls are refused, and the socket goes on', async (t) => {
  const { origin } = await startDouble(t);
  const { ask } = await RawSocket.open(t, origin);
  const exported = await ask('GET c/messages', { accept: 'application/x-ndjson' });
  assert.match(exported.text, /does not carry getMessages/);
  for (const line of ['GET c', 'POST c/rewind', 'POST c/chat/completions', 'POST c/v1/messages']) {
    assert.match((await ask(line)).text, /does not carry/, line);
  }
  for (const line of ['GET c/unknown', 'GET ../../metrics', 'GET ../../health/ready']) {
    assert.equal((await ask(line)).status, 404, line);
  }
  assert.equal((await ask(TAIL)).status, 200);
});

test('a small answer overtakes one of several megabytes', async (t) => {
  const { origin, store } = await startDouble(t);
  const bodyOf = (id: string) => Buffer.from(id === 'c' ? 'small' : large);
  const large = randomBytes(2 * MIB).toString('hex');
  store.tail = async (id) => ({ body: bodyOf(id), appliedIndex: null });
  const { ask, heads } = await RawSocket.open(t, origin);
  const [first, second] = await Promise.all([ask('GET large/tail'), ask(TAIL)]);
  assert.ok(first.text === large && second.text === 'small');
  assert.deepEqual(heads.at(-1), { id: 1, end: 'whole' });
});

test('a large answer counts until its last piece has left, and a small one does not wait', async () => {
  const isClosedUnread = async (bytes: number) => {
    let written: (() => void) | undefined;
    const response = new CarriedResponse(1, (_head, _bytes, done) => (written = done));
    response.end(Buffer.alloc(bytes));
    await new Promise(setImmediate);
    const { closed } = response;
    written?.();
    await until('its end', () => response.closed);
    return closed;
  };
  assert.equal(await isClosedUnread(SMALL_BYTES), true);
  assert.equal(await isClosedUnread(SMALL_BYTES + 1), false);
});

test('an unread answer takes the room of its client until it disconnects', async (t) => {
  const { origin, store, metrics } = await startDouble(t, GUARDED);
  const app = bearer(keyOf('app'));
  const made = largeTails(store, 40 * MIB);
  const [stalled, other] = [await RawSocket.open(t, origin), await RawSocket.open(t, origin)];
  stalled.webSocket.pause();
  void stalled.ask('GET a/tail', app);
  await until('the first answer', () => made.length === 1);
  const answer = other.ask(TAIL, app);
  await until('the second answer', () => made.length === 2);
  // An answer without room is dropped, and made again.
  largeTails(store, 1);
  stalled.webSocket.terminate();
  assert.equal((await answer).text.length, 1);
  const ended = /^fastpaca_tenant_requests_total.*"acme".* 2$/m;
  await until('both calls have ended', async () => ended.test(await metrics.registry.metrics()));
});

test('when places are full, an idle socket makes room and a busy one does not', async (t) => {
  const { origin, store } = await startDouble(t, {}, 2);
  const waiting = holdTails(store);
  const busy = await RawSocket.open(t, origin);
  const answers = [busy.ask(TAIL)];
  await until('the call', () => waiting.length === 1);
  const idle = await RawSocket.open(t, origin);
  answers.push((await RawSocket.open(t, origin)).ask(TAIL));
  await idle.closed;
  await until('the second call', () => waiting.length === 2);
  await assert.rejects(RawSocket.open(t, origin), /429/);
  for (const answer of waiting) answer();
  for (const answer of answers) assert.equal((await answer).status, 200);
});

test('a closing node tells its sockets, takes no new one, and answers their calls', async (t) => {
  const { origin, store, connections, app } = await startDouble(t);
  const waiting = holdTails(store);
  const [busy, idle] = [await RawSocket.open(t, origin), await RawSocket.open(t, origin)];
  connections.announceClose();
  await until('the notices', () => busy.heads.length + idle.heads.length === 2);
  assert.deepEqual([busy.heads, idle.heads], [[{}], [{}]]);
  await assert.rejects(RawSocket.open(t, origin), /429/);
  // This call crossed the notice.
  const answer = busy.ask(TAIL);
  await until('the call', () => waiting.length === 1);
  const closing = app.close();
  await idle.closed;
  waiting[0]?.();
  assert.equal((await answer).status, 200);
  await Promise.all([busy.closed, closing]);
});

test('a node sends inline attachments beside small answers, and refuses a stream', async (t) => {
  const { origin, close } = await startNode();
  t.after(close);
  const url = `data:image/png;base64,${randomBytes(MIB).toString('base64')}`;
  const message = { role: 'user', parts: [{ type: 'file', mediaType: 'image/png', url }] };
  await overHttp(origin)('POST file/messages', {}, { create: true, message });
  const { ask } = await RawSocket.open(t, origin);
  const [inline, appended, stream] = await Promise.all([
    ask('GET file/tail'),
    ask('POST c/messages', {}, { create: true, message: said('Hello') }),
    ask('GET file/stream', { accept: 'text/event-stream' }),
  ]);
  assert.equal(inline.headers['content-length'], undefined);
  assert.ok(JSON.parse(inline.text).messages[0].parts[0].url === url);
  assert.equal(appended.status, 201);
  assert.match(stream.text, /does not carry streamContext/);
});
