/** The parts of the load generator that would lie silently: answers in pieces, stalls, failures and order. */
import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { partition, rotation, TURNS_EACH } from '../../bench/applications/plans.ts';
import { Connection } from '../../bench/load/connection.ts';
import type { Answer, Target } from '../../bench/load/connection.ts';
import { Latencies } from '../../bench/load/latencies.ts';
import { atRate, closedLoop } from '../../bench/load/loops.ts';
import { textOf } from '../../bench/load/text.ts';
import { listen } from '../support/ports.ts';

async function serve(t: TestContext, onSocket: (socket: Socket) => void): Promise<Target> {
  const sockets = new Set<Socket>();
  const server: Server = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined);
    onSocket(socket);
  });
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return { host: '127.0.0.1', port: await listen(server) };
}

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

async function writeByByte(socket: Socket, text: string): Promise<void> {
  for (const byte of Buffer.from(text, 'latin1')) {
    socket.write(Buffer.from([byte]));
    await turn();
  }
}

/** The answer to one request, written whole or byte by byte. */
async function answerTo(t: TestContext, text: string, isWhole: boolean): Promise<Answer> {
  const target = await serve(t, (socket) => {
    socket.once('data', () => void (isWhole ? socket.write(text) : writeByByte(socket, text)));
  });
  return new Promise((resolve, reject) => {
    const connection = new Connection(target, (answer) => {
      connection.close();
      resolve(answer);
    }, reject);
    connection.open().then(() => connection.send(Buffer.from('GET / HTTP/1.1\r\n\r\n')), reject);
  });
}

const ANSWERS: readonly (readonly [string, string, Answer])[] = [
  ['a length', 'HTTP/1.1 201 Created\r\nContent-Length: 5\r\n\r\nhello', { status: 201, bytes: 5, text: '' }],
  ['no body', 'HTTP/1.1 204 No Content\r\n\r\n', { status: 204, bytes: 0, text: '' }],
  ['chunks', 'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n', { status: 200, bytes: 15, text: '' }],
  ['no chunk', 'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n', { status: 200, bytes: 5, text: '' }],
];
for (const [what, text, expected] of ANSWERS) {
  for (const isWhole of [true, false]) {
    test(`an answer with ${what} is read ${isWhole ? 'whole' : 'byte by byte'}`, async (t) => {
      assert.deepEqual(await answerTo(t, text, isWhole), expected);
    });
  }
}

test('a refusal is kept with the start of its body', async (t) => {
  const answer = await answerTo(t, 'HTTP/1.1 429 Too Many\r\ncontent-length: 22\r\n\r\n{"error":"overloaded"}', true);
  assert.deepEqual(answer, { status: 429, bytes: 22, text: '{"error":"overloaded"}' });
});

test('at a fixed rate, calls start while earlier ones have no answer', async () => {
  const started: number[] = [];
  const last = Promise.withResolvers<void>();
  await atRate({ perSecond: 1000, seconds: 0.005 }, (index) => {
    if (started.push(index) === 5) last.resolve();
    return last.promise;
  });
  assert.deepEqual(started, [0, 1, 2, 3, 4]);
});

test('a worker repeats its plan, and a failed call is reported but not timed', async () => {
  const calls: string[] = [];
  const loop = { plans: [['a', 'b']], isOver: () => calls.length === 3 };
  const { latencies, errors } = await closedLoop(loop, async (id) => {
    calls.push(id);
    if (id === 'b') throw new Error('refused');
  });
  assert.deepEqual([calls, latencies.count, errors], [['a', 'b', 'a'], 2, ['Error: refused']]);
});

test('texts have as many characters as asked for', () => {
  for (const bytes of [100, 440, 65_536]) assert.equal(textOf(7, bytes).length, bytes);
});

test('percentiles are exact to three digits', () => {
  const latencies = new Latencies();
  for (let i = 100_000; i >= 1; i--) latencies.add(i);
  const thousands = Object.values(latencies.percentiles() ?? {}).map((ms) => Math.floor(ms / 100) / 10);
  assert.deepEqual(thousands, [50, 95, 99, 99.9, 100]);
});

test('a conversation belongs to one worker, and short ones are replaced after some turns', () => {
  assert.deepEqual(partition(['a', 'b', 'c'], 2), [['a', 'c'], ['b']]);
  assert.deepEqual(partition(['a', 'b'], 3), [['a'], ['b'], ['a']]);
  const plans = rotation([['a', 'b', 'c'], ['d', 'e', 'f']], 2).map((plan) => plan.join(''));
  assert.deepEqual(plans, ['ac'.repeat(TURNS_EACH) + 'df'.repeat(TURNS_EACH), 'b'.repeat(TURNS_EACH) + 'e'.repeat(TURNS_EACH)]);
});
