/** Attacks of one client on a node with few file descriptors; other clients are still served. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { get, Wire } from '../support/http-wire.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import type { NodeProcess } from '../support/processes.ts';

const UPGRADE = 'Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n';
const STREAMS_MAX = 4;
const FILES_MAX = 256;

describe('a node limited to 256 open files', () => {
  let cluster: ClusterProcesses;
  let node: NodeProcess;
  const wires: Wire[] = [];
  const connect = async (): Promise<Wire> => {
    const wire = await Wire.open(node.port);
    wires.push(wire);
    return wire;
  };

  before(async () => {
    cluster = await ClusterProcesses.create(1, { FASTPACA_STREAM_MAX_CONNECTIONS: String(STREAMS_MAX) });
    node = cluster.node(0);
    node.openFilesMax = FILES_MAX;
    await node.startReady();
    assert.equal((await call(`${node.url}/v1/contexts/c`, 'PUT', { token_budget: 1_000_000 })).status, 201);
  });
  after(async () => {
    for (const { socket } of wires) socket.destroy();
    await cluster.stop();
  });

  test('more idle connections than file descriptors block neither clients nor LevelDB', async () => {
    for (let i = 0; i < 600; i++) await connect();
    // `call` would reuse its idle connection, which the node may be closing just now to make room.
    const client = (await connect()).send(get('/metrics', 'Connection: close\r\n'));
    await client.closed();
    const openFiles = Number(/^process_open_fds (\d+)$/m.exec(client.text)?.[1]);
    assert.deepEqual(client.statuses, [200]);
    assert.ok(openFiles <= FILES_MAX - 32, `${openFiles} open files`);
    const log = await node.log();
    assert.match(log, /"type":"open_files_low","limit":256/);
    assert.match(log, /"type":"connections_full"/);
  });

  test('a pipelined upgrade behind a pending request does not crash the process', async () => {
    const client = (await connect()).send(get('/health/ready') + get('/v1/contexts/c/stream', UPGRADE));
    assert.deepEqual(await client.answers(2), [200, 400]);
    assert.equal((await node.readiness()).status, 200);
  });

  test('a connection gets one event stream at a time', async () => {
    const client = (await connect()).send(get('/v1/contexts/c/stream', 'Accept: text/event-stream\r\n').repeat(2 * STREAMS_MAX));
    assert.deepEqual(await client.answers(1), [200]);
    const { text } = await call(`${node.url}/metrics`);
    assert.match(text, /^fastpaca_streams_open 1$/m);
    client.socket.destroy();
    await until('the stream to be closed', async () => /^fastpaca_streams_open 0$/m.test((await call(`${node.url}/metrics`)).text));
  });
});
