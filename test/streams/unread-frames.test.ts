/** The bound on unread frames, with real sockets of both transports, with and without TLS. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import type { Duplex } from 'node:stream';
import { describe, test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { WebSocket, WebSocketServer } from 'ws';
import { textFrame } from '../../src/streams/frames.ts';
import { CloseCode, SocketSink, SseSink, type Sink } from '../../src/streams/sinks.ts';
import { UnreadFrames } from '../../src/streams/unread-frames.ts';
import { newDirectory } from '../storage/stores.ts';
import { Authority } from '../support/certificates.ts';
import { until } from '../support/mesh.ts';
import { listen } from '../support/ports.ts';

const MiB = 1024 * 1024;
/** More than the kernel buffers for a reader that has stopped. */
const LARGE = 8 * MiB;
/** Has space for four large frames. */
const BOUND = 4.5 * LARGE;

const pair = await (await Authority.create(newDirectory(), 'authority')).issue('node');
const TLS = { cert: readFileSync(pair.cert), key: readFileSync(pair.key) };

/** Both ends of a connection. The client is paused at first. */
interface Reader {
  readonly sink: Sink;
  /** The server's end. */
  readonly socket: Duplex;
  readonly client: WebSocket | http.IncomingMessage;
  receivedBytes: number;
  isClosed: boolean;
}

async function serve(t: TestContext, transport: 'ws' | 'sse', isTls: boolean) {
  const unread = new UnreadFrames(BOUND);
  const server = isTls ? https.createServer(TLS) : http.createServer();
  const sockets = new WebSocketServer({ noServer: true, autoPong: false });
  const ends: Pick<Reader, 'sink' | 'socket'>[] = [];
  const closedSinks = new Set<Sink>();
  const attach = (sink: Sink, socket: Duplex): void => {
    sink.attach({ drained: () => undefined, closed: () => closedSinks.add(sink) });
    ends.push({ sink, socket });
  };
  server.on('request', ({ socket }, response) => attach(new SseSink(response, unread), socket));
  server.on('upgrade', (request, socket, head) => {
    sockets.handleUpgrade(request, socket, head, (ws) => {
      attach(new SocketSink(ws, socket, { kind: 'client', unread }), socket);
    });
  });
  t.after(() => server.close());
  const url = `${isTls ? 'https' : 'http'}://127.0.0.1:${await listen(server)}`;

  async function connect(): Promise<Reader['client']> {
    const options = { rejectUnauthorized: false, agent: false };
    if (transport === 'ws') {
      const ws = new WebSocket(url, options);
      t.after(() => ws.terminate());
      await once(ws, 'open');
      return ws;
    }
    const request = (isTls ? https : http).get(url, options).on('error', () => undefined);
    t.after(() => request.destroy());
    return (await once(request, 'response'))[0];
  }

  async function open(): Promise<Reader> {
    const client = await connect();
    client.pause();
    const end = ends.at(-1) ?? assert.fail('no sink');
    const reader = { ...end, client, receivedBytes: 0, isClosed: false };
    client.on(transport === 'ws' ? 'message' : 'data', (data: Buffer) => {
      reader.receivedBytes += data.length;
    });
    client.on('error', () => undefined);
    client.on('close', () => (reader.isClosed = true));
    return reader;
  }

  const frame = (bytes: number): Buffer => {
    const text = Buffer.alloc(bytes, 'x');
    return transport === 'ws' ? textFrame(text) : text;
  };
  const openMany = async (count: number): Promise<Reader[]> => {
    const readers = [];
    while (readers.length < count) readers.push(await open());
    return readers;
  };
  return { unread, closedSinks, open, openMany, frame };
}

async function receive(reader: Reader, bytes: number): Promise<void> {
  reader.client.resume();
  await until('the frames to arrive', () => reader.isClosed || reader.receivedBytes >= bytes);
  assert.equal(reader.receivedBytes, bytes);
}

for (const [transport, isTls] of [
  ['ws', false],
  ['sse', false],
  ['ws', true],
  ['sse', true],
] as const) {
  describe(`${transport}${isTls ? ' over TLS' : ''}`, () => {
    test('a write beyond the bound evicts those that have waited longest, at once', async (t) => {
      const { unread, closedSinks, openMany, frame } = await serve(t, transport, isTls);
      const readers = await openMany(6);
      for (const { sink } of readers) {
        sink.write(frame(LARGE));
        assert.ok(unread.bytes <= BOUND, `${unread.bytes} bytes are unread`);
      }
      assert.equal(unread.evicted, 2);
      await until('their owners to be told', () => closedSinks.size === 2);
      assert.deepEqual(
        readers.map(({ sink }) => closedSinks.has(sink)),
        [true, true, false, false, false, false],
      );
      await Promise.all(readers.slice(2).map((reader) => receive(reader, LARGE)));
      await until('all frames to be released', () => unread.bytes === 0);
    });

    test('a frame that readers share counts once, and until the last has left', async (t) => {
      const { unread, closedSinks, openMany, frame } = await serve(t, transport, isTls);
      const readers = await openMany(6);
      const shared = frame(LARGE);
      for (const { sink } of readers) sink.write(shared);
      assert.equal(unread.evicted, 0);
      for (const { client } of readers) {
        assert.ok(unread.bytes >= LARGE);
        const closed = closedSinks.size;
        if (client instanceof WebSocket) client.terminate();
        else client.destroy();
        await until('the sink to close', () => closedSinks.size > closed);
      }
      assert.equal(unread.bytes, 0);
    });

    test('a reader of a frame larger than the bound outlasts later ones that stop', async (t) => {
      const { unread, open, openMany, frame } = await serve(t, transport, isTls);
      const [reading, stopped] = [await open(), await openMany(4)];
      // The kernel would go on taking bytes for a while, which counts as progress.
      for (const { socket } of stopped) socket.cork();
      reading.sink.write(frame(BOUND + MiB));
      for (const { sink } of stopped.slice(0, 3)) sink.write(frame(LARGE));
      reading.client.resume();
      // One turn of the event loop reads only a part of the frame.
      while (reading.sink.bufferedBytes > BOUND - LARGE) await setImmediate();
      reading.client.pause();
      assert.ok(reading.sink.bufferedBytes > 0, 'progress shows within a frame');
      stopped[3]?.sink.write(frame(LARGE));
      await receive(reading, BOUND + MiB);
      assert.equal(unread.evicted, 1);
    });
  });
}

test('a pong and a close frame wait for the end of a large frame', async (t) => {
  const { open, frame } = await serve(t, 'ws', false);
  const reader = await open();
  const { sink, client } = reader;
  assert.ok(client instanceof WebSocket);
  // Leaves the socket within a frame, and the queue with space for a pong.
  const bytes = 200_000;
  let frames = 0;
  for (; sink.bufferedBytes === 0; frames++) sink.write(frame(bytes));
  const buffered = sink.bufferedBytes;
  client.ping('one');
  await until('the pong to be queued', () => sink.bufferedBytes !== buffered);
  const [ponged, closed] = [once(client, 'pong'), once(client, 'close')];
  sink.write(frame(LARGE));
  sink.close(CloseCode.later, 'later');
  sink.write(frame(1));
  client.resume();
  assert.equal(String((await ponged)[0]), 'one');
  assert.equal((await closed)[0], CloseCode.later);
  assert.equal(reader.receivedBytes, frames * bytes + LARGE);
});
