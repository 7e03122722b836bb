/** Attacks on nodes without the cluster secret: with an API key, from the address of a seed, with many connections. */
import assert from 'node:assert/strict';
import { hkdfSync } from 'node:crypto';
import { once } from 'node:events';
import { access } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { WebSocket } from 'ws';
import { encodeDocument } from '../../src/transport/documents.ts';
import { encodeFrame, FrameKind } from '../../src/transport/link-frames.ts';
import { call, ClusterProcesses, startCluster, until } from '../support/processes.ts';

const SECRET = 'the-secret-of-this-cluster';

test('an API key gives no access to peer connections', async (t) => {
  const apiKey = 'the-key-of-a-client';
  const cluster = await startCluster(1, { FASTPACA_API_KEY: apiKey }, t);
  const node = cluster.node(0);
  const derived = Buffer.from(hkdfSync('sha256', apiKey, '', 'fastpaca peer link', 32)).toString('hex');
  const keys = [derived, apiKey].map((key) => ({ authorization: `Bearer ${key}` }));
  for (const headers of keys) {
    const ws = new WebSocket(`ws://127.0.0.1:${node.port}/_peer`, { headers });
    ws.on('error', () => undefined);
    ws.on('open', () => ws.send(encodeFrame(FrameKind.refused, encodeDocument({ code: 'rolled_back', reason: 'an attacker says so' }))));
    ws.on('unexpected-response', (_request: unknown, response: IncomingMessage) => response.resume().once('end', () => ws.terminate()));
    await new Promise((resolve) => ws.once('close', resolve));
  }
  assert.doesNotMatch(await node.log(), /an attacker says so/);
  assert.equal((await node.readiness()).status, 200);
  await assert.rejects(access(join(node.dir, 'db.set-aside')));
  for (const headers of keys) {
    assert.equal((await call(`${node.url}/_peer/snapshot?group=0`, 'GET', undefined, headers)).status, 404);
    for (const path of ['hello', 'join', 'founding/promise', 'founding/commit']) {
      for (const prefix of ['_peer', '%5Fpeer', '_PEER', '/_peer', './_peer']) {
        assert.equal((await call(`${node.url}/${prefix}/${path}`, 'POST', { name: 'x', storeId: 'y', address: 'z:1' }, headers)).status, 404, `/${prefix}/${path}`);
      }
    }
  }
});

test('a false node at the address of a seed learns no secret and stops no node', async (t) => {
  const cluster = await ClusterProcesses.create(2, { FASTPACA_CLUSTER_SECRET: SECRET });
  t.after(() => cluster.stop());
  const [node, other] = [cluster.node(0), cluster.node(1)];
  const heard: Buffer[] = [];
  const sockets = new Set<Socket>();
  const answers = [
    'HTTP/1.1 401 Unauthorized\r\nContent-Type: application/json\r\nContent-Length: 65\r\n\r\n{"error":"unauthorized","message":"it is founded","founded":true }',
    'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: fastpaca-peer\r\n\r\n',
    'HTTP/1.1 403 Forbidden\r\nContent-Type: application/json\r\nContent-Length: 26\r\n\r\n{"error":"x","message":""}',
  ];
  let asked = 0;
  const impostor = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined);
    socket.on('data', (bytes: Buffer) => {
      heard.push(bytes);
      if (bytes.includes('HTTP/1.1')) socket.write(answers[asked++ % answers.length] ?? '');
    });
  });
  impostor.listen(other.port, '127.0.0.1');
  node.start();
  await until('it to have asked again and again', () => asked > answers.length);
  await new Promise((resolve) => {
    impostor.close(resolve);
    for (const socket of sockets) socket.destroy();
  });
  for (const secret of [SECRET, Buffer.from(SECRET).toString('hex'), Buffer.from(SECRET).toString('base64').slice(0, 30)]) assert.ok(!Buffer.concat(heard).includes(secret));
  other.start();
  await cluster.ready();
});

test('300 unauthenticated connections with unfinished bodies are answered at once', async (t) => {
  const cluster = await startCluster(1, { FASTPACA_CLUSTER_SECRET: SECRET }, t);
  const sockets = await Promise.all(
    Array.from({ length: 300 }, async () => {
      const socket = connect(cluster.node(0).port, '127.0.0.1');
      socket.write(`POST /_peer/hello HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 1000000\r\n\r\n{"name":`);
      const [answer] = await once(socket, 'data');
      assert.match(String(answer), /^HTTP\/1\.1 404/);
      return socket;
    }),
  );
  for (const socket of sockets) socket.destroy();
});
