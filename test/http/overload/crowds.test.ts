/**
 * Work per turn of the event loop when a crowd acts at once. The clients share the server's
 * thread, so all that they send has arrived before the server's next poll.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { test, type TestContext } from 'node:test';
import { connect, createSecureContext } from 'node:tls';
import { slices } from '../../../src/base/time-slices.ts';
import type { AppDeps } from '../../../src/http/app.ts';
import { Connections, OVERDUE_PER_TURN } from '../../../src/http/connections.ts';
import { READS_PER_TURN } from '../../../src/http/read-limit.ts';
import { NodeTls } from '../../../src/transport/tls.ts';
import { newDirectory } from '../../storage/stores.ts';
import { Authority } from '../../support/certificates.ts';
import { LogDouble } from '../../support/http-double.ts';
import { get, listening, Wire } from '../../support/http-wire.ts';
import { until } from '../../support/mesh.ts';

const CROWD = 2 * READS_PER_TURN + 1;
const PROBE = get('/health/live');
const upgrade = (path: string) => get(path, 'Connection: Upgrade\r\nUpgrade: websocket\r\n');

/** Counts the calls of `note`, in total and in the busiest turn. */
function countPerTurn() {
  let inTurn = 0;
  const counts = {
    total: 0,
    most: 0,
    note: (): void => {
      if (inTurn++ === 0) setImmediate(() => (inTurn = 0));
      counts.total++;
      counts.most = Math.max(counts.most, inTurn);
    },
  };
  return counts;
}

function assertAtMost({ most }: { readonly most: number }, max: number): void {
  assert.ok(most <= max, `${most} in one turn`);
}

/** A server with CROWD connections that have sent nothing yet. */
async function startCrowd(t: TestContext, deps: Partial<AppDeps> = {}) {
  const { app, open } = await listening(t, {}, deps);
  const accepted: Socket[] = [];
  app.server.on('connection', (socket) => accepted.push(socket));
  const crowd: Wire[] = [];
  while (crowd.length < CROWD) crowd.push(await open());
  await until('all to be accepted', () => accepted.length === CROWD);
  const answered = (count: number) =>
    until(`${count} answers for each`, () => crowd.every((one) => one.statuses.length === count));
  const send = (text: string): void => {
    for (const client of crowd) client.send(text);
  };
  return { server: app.server, open, accepted, crowd, answered, send };
}

async function openTls(t: TestContext): Promise<NodeTls> {
  const authority = await Authority.create(newDirectory(), 'authority');
  const pair = await authority.issue('node', { names: 'IP:127.0.0.1' });
  const hooks = { logger: new LogDouble(), reachedAt: null };
  const tls = await NodeTls.open({ ...pair, ca: null, clientAuth: 'none' }, hooks);
  t.after(() => tls.close());
  return tls;
}

/** The cheapest key exchange, as a crowd makes hundreds of them. */
const secureContext = createSecureContext({ ecdhCurve: 'X25519' });

function secure({ socket }: Wire): Wire {
  return new Wire(connect({ socket, secureContext, rejectUnauthorized: false }));
}

test('a turn reads a bounded number of requests, on new and on used connections', async (t) => {
  const { server, answered, send } = await startCrowd(t);
  const requests = countPerTurn();
  server.on('request', requests.note);
  for (const round of [1, 2]) {
    send(PROBE);
    await answered(round);
  }
  assertAtMost(requests, READS_PER_TURN);
});

test('pipelined requests count one by one', async (t) => {
  const { server, answered, send } = await startCrowd(t);
  const requests = countPerTurn();
  server.on('request', requests.note);
  send(PROBE.repeat(3));
  await answered(3);
  assertAtMost(requests, READS_PER_TURN + 2);
});

test('bodies that follow their headers later count too', async (t) => {
  const { server, answered, send } = await startCrowd(t);
  const body = JSON.stringify({ message: { role: 'user', content: 'Hello' } });
  const headers = `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n`;
  const [heads, bodies] = [countPerTurn(), countPerTurn()];
  server.on('request', (request) => {
    heads.note();
    request.on('end', bodies.note);
  });
  send(get('/v1/contexts/c/messages', headers).replace('GET', 'POST'));
  await until('all headers', () => heads.total === CROWD);
  send(body);
  await answered(1);
  assertAtMost(bodies, READS_PER_TURN);
});

for (const [name, event, text] of [
  ['upgrades', 'upgrade', upgrade('/v1/changes')],
  ['malformed requests', 'clientError', 'no HTTP\r\n\r\n'],
  ['unknown expectations', 'checkExpectation', get('/', 'Expect: a miracle\r\n')],
] as const) {
  test(`${name} count as requests`, async (t) => {
    const { server, accepted, send } = await startCrowd(t);
    const events = countPerTurn();
    server.on(event, events.note);
    send(text);
    await until('all to be read', () => events.total === CROWD);
    for (const socket of accepted) socket.destroy();
    assertAtMost(events, READS_PER_TURN);
  });
}

for (const leave of ['destroy', 'resetAndDestroy'] as const) {
  test(`a turn handles a bounded number of callers that leave by ${leave}`, async (t) => {
    const { accepted, crowd } = await startCrowd(t);
    const ends = countPerTurn();
    for (const socket of accepted) socket.on('end', ends.note).on('error', ends.note);
    for (const { socket } of crowd) socket[leave]();
    await until('all to be closed', () => accepted.every(({ closed }) => closed));
    assertAtMost(ends, READS_PER_TURN);
  });
}

test('a crowd never pauses the link of another node', async (t) => {
  const { server, open, answered, send } = await startCrowd(t);
  (await open()).send(upgrade('/_peer'));
  const [, link] = await once(server, 'upgrade');
  const pauses = countPerTurn();
  link.resume().on('pause', pauses.note);
  send(PROBE);
  await answered(1);
  link.destroy();
  assert.equal(pauses.total, 0);
});

test('a probe is answered while a crowd keeps sending', async (t) => {
  const { open, crowd, send } = await startCrowd(t);
  const probe = await open();
  for (const client of crowd) client.socket.on('data', () => client.send(PROBE));
  send(PROBE.repeat(4));
  assert.deepEqual(await probe.send(PROBE).answers(1), [200]);
  assert.deepEqual(await (await open()).send(PROBE).answers(1), [200]);
});

test('a probe from another address is read before the rest of a crowd', async (t) => {
  const { server, open, answered, send } = await startCrowd(t);
  const probe = await open('127.0.0.2');
  await probe.send(PROBE).answers(1);
  const order: unknown[] = [];
  server.on('request', ({ socket }) => order.push(socket.remoteAddress));
  send(PROBE.repeat(2));
  probe.send(PROBE);
  await Promise.all([answered(2), probe.answers(2)]);
  assert.ok(order.indexOf('127.0.0.2') < 2 * READS_PER_TURN);
});

test('a closing server answers the requests that it has not read yet', async (t) => {
  const connections = new Connections();
  const { server, answered, send } = await startCrowd(t, { connections });
  const later = performance.now() + 1000;
  t.mock.method(performance, 'now', () => later);
  // Each turn outlasts the interval at which unused connections are closed.
  const requests = countPerTurn();
  server.on('request', () => {
    requests.note();
    if (requests.total % 100 === 0)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25);
  });
  connections.closeIdle();
  send(PROBE);
  await until('all to be closed', () => connections.open === 0);
  t.mock.restoreAll();
  assert.equal(requests.total, CROWD);
  await answered(1);
});

test('a turn answers a bounded number of overdue requests', async (t) => {
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  const timeouts = { headersMs: 100, requestMs: 100 };
  const { accepted, crowd, answered } = await startCrowd(t, { timeouts });
  const answers = countPerTurn();
  for (const socket of accepted) socket.on('finish', answers.note);
  await until('all to be closed', () => {
    now += timeouts.headersMs;
    return crowd.every(({ isClosed }) => isClosed);
  });
  await answered(1);
  assertAtMost(answers, OVERDUE_PER_TURN);
});

test('over TLS too, a turn reads a bounded number of requests', async (t) => {
  // On a busy machine, so many handshakes outlast the default timeouts.
  const timeouts = { headersMs: 120_000, requestMs: 120_000 };
  const { server, crowd } = await startCrowd(t, { tls: await openTls(t), timeouts });
  const requests = countPerTurn();
  server.on('request', requests.note);
  const clients: Wire[] = [];
  for (const plain of crowd) {
    clients.push(secure(plain));
    await once(server, 'secureConnection');
  }
  for (const client of clients) client.send(PROBE);
  await until('all answers', () => clients.every(({ statuses }) => statuses.length === 1));
  assertAtMost(requests, READS_PER_TURN);
});

test('TLS handshakes share the time slice, and addresses take turns', async (t) => {
  const { app, open } = await listening(t, {}, { tls: await openTls(t) });
  const [accepted, handshakes] = [countPerTurn(), countPerTurn()];
  const order: unknown[] = [];
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  t.after(() => slices.useUp());
  app.server.on('connection', accepted.note).on('keylog', (line: Buffer, socket: Socket) => {
    if (!line.includes('SERVER_HANDSHAKE')) return;
    // Longer than any slice.
    now += 20;
    handshakes.note();
    order.push(socket.remoteAddress);
  });
  const clients: Wire[] = [];
  while (clients.length < 20) clients.push(await open());
  clients.push(await open('127.0.0.2'));
  await until('all to be accepted', () => accepted.total === clients.length);
  await Promise.all(clients.map((client) => secure(client).send(PROBE).answers(1)));
  assertAtMost(handshakes, 1);
  assert.ok(order.indexOf('127.0.0.2') < 3);
});

test('a connection that never begins its TLS handshake is closed', async (t) => {
  const timeouts = { headersMs: 50, requestMs: 50 };
  const { open } = await listening(t, {}, { tls: await openTls(t), timeouts });
  const silent = await open();
  await silent.closed();
  assert.equal(silent.text, '');
});
