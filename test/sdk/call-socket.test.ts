/** The client's side of a call socket: when it takes one, and the outcome of calls when it breaks. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { connect, createServer, type Socket } from 'node:net';
import { after, test, type TestContext } from 'node:test';
import { promisify } from 'node:util';
import { getGlobalDispatcher, MockAgent, setGlobalDispatcher } from 'undici';
import { loadUndici } from '../../sdk/src/client/quicken.ts';
import { createClient, type ClientOptions } from '../../sdk/src/index.ts';
import { times } from '../access/app.ts';
import { startNode, watchHttp } from '../http/call-socket/setup.ts';
import { until } from '../support/mesh.ts';
import { listen } from '../support/ports.ts';

const HELLO = { role: 'user', content: 'Hello' } as const;
/** With its default timeout, a client repeats a slow call by HTTP. */
const PATIENT = { timeoutMs: 60_000 };
const node = await startNode();
after(() => node.close());
await loadUndici();
let contexts = 0;

/** The next call on a socket loses its request, its whole answer or half of it, or nothing. */
interface Fault {
  readonly at: 'before' | 'at the start of' | 'during' | 'after';
  readonly how: 'breaks' | 'goes silent';
  /** So many bytes of the answer pass first. */
  sparedBytes?: number;
}

/** A TCP relay to a node. Each has an origin of its own, and so a socket of its own. */
async function openRelay(t: TestContext, { port = node.port, edit = (text: string) => text } = {}) {
  const relay = { baseUrl: '', handshakes: 0, refusals: 0, fault: null as Fault | null };
  const all: Socket[] = [];
  const server = createServer((near) => {
    const far = connect(port, '127.0.0.1');
    let state: 'http' | 'handshake' | 'socket' | 'silent' = 'http';
    const strike = (): void => {
      if (relay.fault?.how === 'breaks') near.end();
      state = 'silent';
      relay.fault = null;
    };
    all.push(near, far);
    near.on('error', () => undefined).on('close', () => far.destroy());
    far.on('error', () => undefined).on('close', () => near.end());
    near.on('data', (bytes: Buffer) => {
      if (state === 'socket' && relay.fault?.at === 'before') strike();
      if (state === 'silent') return;
      if (!String(bytes).startsWith('GET /v1/calls ')) return void far.write(bytes);
      state = 'handshake';
      relay.handshakes++;
      far.write(edit(String(bytes)));
    });
    far.on('data', (bytes: Buffer) => {
      if (state === 'silent') return;
      if (state === 'handshake') {
        state = String(bytes).startsWith('HTTP/1.1 101') ? 'socket' : 'http';
        if (state === 'http') relay.refusals++;
      } else if (state === 'socket' && relay.fault?.sparedBytes) {
        relay.fault.sparedBytes = Math.max(0, relay.fault.sparedBytes - bytes.length);
      } else if (state === 'socket' && relay.fault !== null) {
        const share = { before: 0, 'at the start of': 0, during: 0.5, after: 1 }[relay.fault.at];
        near.write(bytes.subarray(0, share * bytes.length));
        return strike();
      }
      near.write(bytes);
    });
  });
  t.after(() => {
    server.close();
    for (const socket of all) socket.destroy();
  });
  relay.baseUrl = `http://127.0.0.1:${await listen(server)}`;
  return relay;
}

/** An empty context, once the socket for its relay is open. */
async function onSocket(t: TestContext, port = node.port) {
  const relay = await openRelay(t, { port });
  const byHttp = watchHttp(t);
  const id = `c-${++contexts}`;
  const open = (options: ClientOptions = {}) =>
    createClient({ baseUrl: relay.baseUrl, ...PATIENT, ...options }).context(id);
  const context = open();
  await createClient({ baseUrl: relay.baseUrl }).request({
    method: 'PUT',
    path: `/contexts/${id}`,
    body: {},
  });
  const httpCalls = async (call: () => Promise<unknown>): Promise<number> => {
    const before = byHttp.length;
    await call();
    return byHttp.length - before;
  };
  const untilSocket = () =>
    until('a socket', async () => (await httpCalls(() => context.window())) === 0);
  await untilSocket();
  const stored = async () => (await open({ fetch }).window()).messages.length;
  return { relay, id, open, context, httpCalls, untilSocket, stored };
}

test('the calls of a turn take one socket, from all clients of a process', async (t) => {
  const { relay, open, context, httpCalls } = await onSocket(t);
  const turn = async () => {
    await open().append({ role: 'user', content: 'Grüße €' });
    assert.match(JSON.stringify(await context.window()), /Grüße €/);
    await assert.rejects(context.append(HELLO, { if_version: 0 }), { code: 'conflict' });
  };
  assert.deepEqual([await httpCalls(turn), relay.handshakes], [0, 1]);
});

test('large bodies, other calls, and calls beyond the bound go by HTTP', async (t) => {
  const { relay, id, context, httpCalls } = await onSocket(t);
  const many = () => Promise.all(Array.from({ length: 70 }, () => context.window()));
  assert.equal(await httpCalls(many), 6);
  // Fewer characters than the bound has bytes.
  const content = '€'.repeat(30_000);
  assert.equal(await httpCalls(() => context.append({ role: 'user', content })), 1);
  const client = createClient({ baseUrl: relay.baseUrl });
  assert.equal(await httpCalls(() => client.request({ path: `/contexts/${id}` })), 1);
  await times(3, () => context.append({ role: 'user', content }));
  const readLarge = async () =>
    assert.equal(JSON.stringify(await context.getTail()).split(content).length, 5);
  assert.deepEqual([await httpCalls(readLarge), relay.handshakes], [0, 1]);
});

test('a fetch of the program, a tracer and a mock get every call', async (t) => {
  const { relay, id, open, context, httpCalls } = await onSocket(t);
  assert.equal(await httpCalls(() => open({ fetch }).window()), 1);
  const { mock } = t.mock.method(globalThis, 'fetch');
  assert.deepEqual([await httpCalls(() => open().window()), mock.callCount()], [1, 1]);
  mock.restore();

  const tracer = t.mock.fn();
  subscribe('undici:request:create', tracer);
  await context.window().finally(() => unsubscribe('undici:request:create', tracer));
  assert.equal(tracer.mock.callCount(), 1);

  const [before, agent] = [getGlobalDispatcher(), new MockAgent()];
  t.after(() => setGlobalDispatcher(before));
  setGlobalDispatcher(agent);
  const path = `/v1/contexts/${id}/context`;
  const headers = { 'content-type': 'application/json' };
  agent.get(relay.baseUrl).intercept({ path }).reply(200, { version: 9 }, { headers }).persist();
  const dispatched = t.mock.method(agent, 'dispatch').mock;
  assert.deepEqual([(await context.window()).version, dispatched.callCount()], [9, 1]);
});

const REFUSALS = {
  'a proxy that adds a header': (text: string) => text.replace('\r\n', '\r\nVia: 1.1 proxy\r\n'),
  'a node without the path': (text: string) => text.replace('/v1/calls', '/v1/unknown'),
};
for (const [name, edit] of Object.entries(REFUSALS)) {
  test(`with ${name}, calls stay with HTTP, and a socket is tried ever less often`, async (t) => {
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() });
    const relay = await openRelay(t, { edit });
    const byHttp = watchHttp(t);
    const context = createClient({ baseUrl: relay.baseUrl, ...PATIENT }).context(name, {});
    await context.append(HELLO);
    await until('the refusal', () => relay.refusals === 1);
    await times(5, () => context.window());
    assert.deepEqual([byHttp.length, relay.handshakes], [6, 1]);
    const callAfter = async (ms: number) => {
      t.mock.timers.tick(ms);
      await times(5, () => context.window());
      return relay.handshakes;
    };
    assert.equal(await callAfter(1100), 2);
    assert.equal(await callAfter(1100), 2);
    assert.equal(await callAfter(1100), 3);
  });
}

test('a socket that was idle for long is replaced before a call is lost on it', async (t) => {
  const { relay, context, httpCalls, untilSocket } = await onSocket(t);
  t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 31_000 });
  assert.equal(await httpCalls(() => context.window()), 1);
  await untilSocket();
  assert.equal(relay.handshakes, 2);
});

for (const how of ['breaks', 'goes silent'] as const) {
  for (const at of ['before', 'at the start of', 'during'] as const) {
    test(`if a socket ${how} ${at} an answer, the append is repeated or unknown`, async (t) => {
      const { relay, open, httpCalls, untilSocket, stored } = await onSocket(t);
      const patience = how === 'breaks' ? PATIENT : { timeoutMs: 150 };
      relay.fault = { at, how };
      assert.ok((await httpCalls(() => open(patience).append(HELLO))) > 0);
      assert.equal(await stored(), 1);

      // On a slow machine the time may have run out before the fault.
      relay.fault = null;
      await untilSocket();
      relay.fault = { at, how };
      const once = open({ ...patience, retries: 0 }).append(HELLO);
      await assert.rejects(once, { code: 'unreachable', outcome: 'unknown' });
      await until('the outcome', async () => (await stored()) === (at === 'before' ? 1 : 2));
    });
  }
}

test('a retry goes by HTTP, also to an address with an open socket', async (t) => {
  const { relay, open, httpCalls } = await onSocket(t);
  const relays = [relay, (await onSocket(t)).relay];
  for (const each of relays) each.fault = { at: 'before', how: 'breaks' };
  const context = open({ baseUrl: relays.map(({ baseUrl }) => baseUrl) });
  assert.equal(await httpCalls(() => context.append(HELLO)), 1);
  assert.equal(relays.filter(({ fault }) => fault === null).length, 1);
});

test('if a socket breaks right after an answer, the answer counts', async (t) => {
  const { relay, open, untilSocket, stored } = await onSocket(t);
  relay.fault = { at: 'after', how: 'breaks' };
  assert.equal((await open({ retries: 0 }).append(HELLO)).seq, 1);
  await untilSocket();
  assert.deepEqual([await stored(), relay.handshakes], [1, 2]);
});

test('if a socket breaks between the pieces of an answer, the read is repeated', async (t) => {
  const { relay, context, httpCalls } = await onSocket(t);
  await context.append({ role: 'user', content: 'word '.repeat(120_000) });
  const whole = await context.getTail();
  relay.fault = { at: 'during', how: 'breaks', sparedBytes: 300_000 };
  assert.equal(await httpCalls(async () => assert.deepEqual(await context.getTail(), whole)), 1);
});

test('an abort ends its own call, and no other on the socket', async (t) => {
  const { open, httpCalls } = await onSocket(t);
  const [context, stop] = [open({ retries: 0 }), new AbortController()];
  const calls = async () => {
    const aborted = assert.rejects(context.window({ signal: stop.signal }), /enough/);
    const other = context.append(HELLO);
    await new Promise(setImmediate);
    stop.abort(new Error('enough'));
    await Promise.all([aborted, other]);
  };
  assert.equal(await httpCalls(calls), 0);
});

test('the calls on a socket are answered when their node stops', async (t) => {
  const stopping = await startNode();
  t.after(stopping.close);
  const { open, httpCalls } = await onSocket(t, stopping.port);
  const calls = async () => {
    const appends = Array.from({ length: 20 }, () => open({ retries: 0 }).append(HELLO));
    await new Promise(setImmediate);
    await Promise.all([...appends, stopping.close()]);
  };
  assert.equal(await httpCalls(calls), 0);
});

test('a process with an open socket gets its answers, and then ends', async (t) => {
  const byHttp = watchHttp(t);
  const code = `
    const { createClient } = await import('${import.meta.resolve('../../sdk/src/index.ts')}');
    await (await import('${import.meta.resolve('../../sdk/src/client/quicken.ts')}')).loadUndici();
    const context = createClient({ baseUrl: '${node.origin}' }).context('program', {});
    for (let i = 0; i < 50; i++) await context.append({ role: 'user', content: 'Hello' });
    console.log('done');`;
  // Well before the node closes an idle socket.
  const options = { timeout: 40_000 };
  const flags = ['--input-type=module', '-e', code];
  assert.equal((await promisify(execFile)(process.execPath, flags, options)).stdout, 'done\n');
  assert.ok(byHttp.length < 50);
});
