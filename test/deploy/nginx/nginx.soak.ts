/** Minutes of silence through a real nginx. nginx.long.ts checks the timeouts and their location. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { ClusterProcesses, until } from '../../support/processes.ts';
import { create, openEvents, SLASHED, write } from './nginx-streams.ts';
import { startNginx } from './nginx.ts';

/** 150 s: longer than every timeout of the file. */
const PINGS = 5;

test('every kind of stream survives silence', async (t) => {
  const cluster = await ClusterProcesses.start(1, { FASTPACA_OPEN: 'true' });
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  const port = await startNginx(t, { nodes: [node.port, node.port, node.port] });
  const contexts = ['/v1/contexts/plain', SLASHED, '/v1/contexts/%2F', '/v1/contexts/..%2Fup'];
  const received = new Map<string, string>();
  const closed: string[] = [];
  const watch = (name: string, stream: NodeJS.EventEmitter, event: string): void => {
    received.set(name, '');
    stream.on(event, (data) => received.set(name, `${received.get(name)}${String(data)}`));
    stream.on('close', () => closed.push(name));
  };
  for (const context of contexts) {
    await create(node.url + context);
    for (const path of ['/stream', '/drafts/d/stream', '/drafts/latest/stream']) {
      watch(context + path, await openEvents(`https://127.0.0.1:${port}${context}${path}`), 'data');
    }
    const socket = new WebSocket(`wss://127.0.0.1:${port}${context}/stream`, {
      rejectUnauthorized: false,
    });
    socket.on('message', () => socket.send('{"type":"pong"}'));
    watch(`WebSocket of ${context}`, socket, 'message');
  }
  const allHave = (word: string, count: number): boolean =>
    [...received.values()].every((text) => text.split(word).length > count);
  await until('the pings', () => closed.length > 0 || allHave('ping', PINGS), 240_000);
  assert.deepEqual(closed, []);
  for (const context of contexts) await write(node.url + context, 0);
  await until('every stream to get the word', () => allHave('word-0', 1));
});
