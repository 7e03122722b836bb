/**
 * Peer connections that a node refuses, over real sockets: the reason is sent and counted, and the node keeps serving.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { WebSocket } from 'ws';
import { encodeDocument } from '../../src/transport/documents.ts';
import { type PeerHello, encodeFrame, FRAME_BYTES_MAX, FrameKind } from '../../src/transport/link-frames.ts';
import { LINK_PATH } from '../../src/transport/link-dialer.ts';
import { WIRE_FORMAT, WIRE_FORMAT_MIN } from '../../src/base/constants.ts';
import { PeerCaller } from '../support/peers.ts';
import { call, until, startCluster } from '../support/processes.ts';
import { PEER_REFUSALS, type PeerRefusal } from '../../src/telemetry/metrics.ts';

const SECRET = 'the-secret-of-this-cluster';
const peer = new PeerCaller(SECRET);

const cluster = await startCluster(1, { FASTPACA_CLUSTER_SECRET: SECRET });
const node = cluster.node(0);
const clusterId = String((await call(`${node.url}/v1/cluster`)).json['cluster_id']);

async function counts(): Promise<Map<PeerRefusal, number>> {
  const { text } = await call(`${node.url}/metrics`);
  return new Map(PEER_REFUSALS.map((reason) => [reason, Number(new RegExp(`^fastpaca_peer_refused_total\\{reason="${reason}"\\} (\\d+)$`, 'm').exec(text)?.[1])]));
}

/** Runs `visit` and holds that exactly the refusals named were counted, and that the node is as ready as before. */
async function refuses(reasons: readonly PeerRefusal[], visit: () => Promise<void>): Promise<void> {
  const expected = await counts();
  await visit();
  for (const reason of reasons) expected.set(reason, (expected.get(reason) ?? 0) + 1);
  // The last of it may be counted a moment after the visitor has seen its end.
  const deadline = performance.now() + 30_000;
  while (!isDeepStrictEqual(await counts(), expected) && performance.now() < deadline) await new Promise((resolve) => setTimeout(resolve, 10));
  assert.deepEqual(await counts(), expected);
  assert.equal((await node.readiness()).status, 200);
}

/** A hello that this node would admit; a lower name, because the lower name dials. */
function helloOf(changes: Partial<PeerHello> = {}): PeerHello {
  const nonce = changes.nonce ?? 'n1';
  const generation = changes.generation ?? 1;
  return { name: 'a-peer', storeId: 'store-a', clusterId, generation, address: '127.0.0.1:1', wireFormat: WIRE_FORMAT, stores: [], nonce, lineage: [{ nonce, checkpoint: 0 }], ...changes };
}

class Visitor {
  readonly ws: WebSocket;
  readonly frames: Buffer[] = [];
  readonly closed: Promise<unknown>;

  private constructor(ws: WebSocket) {
    this.ws = ws;
    this.closed = once(ws, 'close');
    ws.on('error', () => undefined);
    ws.on('message', (data) => Buffer.isBuffer(data) && this.frames.push(data));
  }

  static async open(): Promise<Visitor> {
    const visitor = new Visitor(peer.webSocket(node.port, LINK_PATH));
    await once(visitor.ws, 'open');
    return visitor;
  }

  /** The node's reason for refusing the hello. */
  static async introduce(hello: PeerHello): Promise<string> {
    const visitor = await Visitor.open();
    visitor.ws.send(encodeFrame(FrameKind.hello, encodeDocument(hello)));
    await visitor.closed;
    const refused = visitor.frames.find((frame) => frame[0] === FrameKind.refused);
    assert.ok(refused !== undefined, 'a refusal comes before the end');
    return String(JSON.parse(refused.subarray(1).toString()).reason);
  }

  /** Sends bytes as one frame, waits for the end, and holds that the node admitted nobody. */
  static async send(bytes: Uint8Array | string): Promise<void> {
    const visitor = await Visitor.open();
    visitor.ws.send(bytes);
    await visitor.closed;
    assert.ok(visitor.frames.every((frame) => frame[0] !== FrameKind.welcome));
  }
}

test('a peer without a key of the cluster', async () => {
  await refuses(['unauthorized', 'unauthorized'], async () => {
    const stranger = new PeerCaller('another-secret');
    await assert.rejects(stranger.post(node.port, '/hello', '{}'), /no key in common/);
    await assert.rejects(once(stranger.webSocket(node.port, LINK_PATH), 'open'), /no key in common/);
  });
});

test('requests of members from a node of another cluster with the same key', async () => {
  await refuses(['other_cluster'], async () => {
    const visitor = await Visitor.open();
    visitor.ws.send(encodeFrame(FrameKind.hello, encodeDocument(helloOf({ clusterId: randomUUID() }))));
    visitor.ws.send(encodeFrame(FrameKind.refused, encodeDocument({ code: 'rolled_back', reason: 'a stranger says so' })));
    await visitor.closed;
  });
  assert.doesNotMatch(await node.log(), /is fenced/);
});

test('a node of another cluster, or of none', async () => {
  await refuses(['other_cluster'], async () => assert.match(await Visitor.introduce(helloOf({ clusterId: randomUUID() })), /belongs to cluster .*, not to/));
  await refuses(['not_founded'], async () => assert.match(await Visitor.introduce(helloOf({ clusterId: '' })), /belongs to no cluster/));
});

test('a node with an older wire format', async () => {
  await refuses(['version'], async () => assert.match(await Visitor.introduce(helloOf({ wireFormat: WIRE_FORMAT_MIN - 1 })), /speaks wire format 0, node 'node-1' 1 to 1: upgrade it/));
});

test('a node of the same name', async () => {
  await refuses(['stale'], async () => assert.match(await Visitor.introduce(helloOf({ name: 'node-1' })), /two nodes are named 'node-1'/));
});

test('a stale data directory', async () => {
  const admitted = await Visitor.open();
  admitted.ws.send(encodeFrame(FrameKind.hello, encodeDocument(helloOf({ generation: 5, nonce: 'n5' }))));
  await until('the first to be admitted', () => admitted.frames.some((frame) => frame[0] === FrameKind.welcome));
  await refuses(['rolled_back'], async () => assert.match(await Visitor.introduce(helloOf({ generation: 3, nonce: 'n3' })), /rolled back or copied/));
  await refuses(['duplicate'], async () => assert.match(await Visitor.introduce(helloOf({ generation: 5, nonce: 'other' })), /opened twice/));
  admitted.ws.terminate();
});

test('malformed or unexpected frames and documents', async () => {
  const hello = encodeFrame(FrameKind.hello, encodeDocument(helloOf()));
  const cases: (Uint8Array | string)[] = [
    Buffer.alloc(0),
    Buffer.from([0xff, 1, 2]),
    'text',
    hello.subarray(0, hello.length - 5),
    encodeFrame(FrameKind.hello, Buffer.from('[]')),
    encodeFrame(FrameKind.hello, encodeDocument({ ...helloOf(), generation: -1 })),
    // Nothing passes before the handshake is done.
    encodeFrame(FrameKind.raft, Buffer.alloc(100)),
  ];
  for (const bytes of cases) await refuses(['malformed'], () => Visitor.send(bytes));
  for (const body of ['{"name":', '{"name":7}']) await refuses(['malformed'], async () => assert.equal((await peer.post(node.port, '/hello', body)).status, 400));
});

test('a broken WebSocket frame', async () => {
  await refuses(['malformed'], () => afterUpgrade(Buffer.from([0xff, 0x80, 0, 0, 0, 0])));
});

test('an oversized frame or document, refused by its length', async () => {
  const header = Buffer.alloc(14);
  header[0] = 0x82;
  header[1] = 0x80 | 127;
  header.writeBigUInt64BE(BigInt(FRAME_BYTES_MAX) + 1n, 2);
  await refuses(['too_large'], () => afterUpgrade(header));
  await refuses(['too_large'], async () => assert.equal((await peer.post(node.port, '/hello', `{"name":"${'x'.repeat(1024 * 1024)}"}`)).status, 413));
});

/** Upgrades by hand, then sends raw bytes and waits for the end. */
async function afterUpgrade(bytes: Uint8Array): Promise<void> {
  const socket = await peer.connect(node.port);
  socket.on('error', () => undefined);
  socket.write(`GET ${LINK_PATH} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n`);
  const [head] = await once(socket, 'data');
  assert.match(String(head), /^HTTP\/1\.1 101/);
  socket.write(bytes);
  socket.resume();
  await once(socket, 'close');
}
