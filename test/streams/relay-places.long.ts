/** Four nodes, so that each relays some streams. One of them has few open files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { call, ClusterProcesses, until, type ClusterView } from '../support/processes.ts';
import { Wire } from '../support/http-wire.ts';
import { refusal, StreamClient, streamUrl } from '../support/stream-client.ts';

const FILES = 512;

test('relayed streams take two places, displace idle connections, and free both', async (t) => {
  const cluster = await ClusterProcesses.create(4);
  t.after(() => cluster.stop());
  const node = cluster.node(0);
  node.openFilesMax = FILES;
  for (const each of cluster.nodes) each.start();
  await cluster.ready();
  const view = (await call(`${node.url}/v1/cluster`)).json as unknown as ClusterView;
  const isHere = (id: string) => view.groups[groupOf(id)]?.replicas.includes(node.name);
  const id = Array.from({ length: 100 }, (_, i) => `c${i}`).find((each) => !isHere(each));
  assert.ok(id !== undefined);
  assert.equal((await call(`${cluster.node(1).url}/v1/contexts/${id}`, 'PUT', {})).status, 201);
  const streams = Number(/"type":"stream_limit","streams":(\d+)/.exec(await node.log())?.[1]);
  assert.equal(streams, 180);
  const url = streamUrl(node.url, id);
  const metricOf = async (name: string): Promise<number> => {
    const { text } = await call(`${node.url}/metrics`);
    return Number(new RegExp(`^${name} (\\d+)$`, 'm').exec(text)?.[1]);
  };

  for (let round = 0; round < 2; round++) {
    const idle: Wire[] = [];
    while (idle.length < FILES) idle.push(await Wire.open(node.port));
    const clients: StreamClient[] = [];
    while (clients.length < streams / 2) clients.push(await StreamClient.open(url));
    const { status, json } = await refusal(url);
    assert.equal(status, 429);
    assert.match(String(json['message']), /90 connections for relayed streams.* open files/);
    // Half of the files are for connections, and an idle node has fewer than 80 others.
    const files = await metricOf('process_open_fds');
    assert.ok(files < FILES / 2 + 80, `${files} open files`);
    for (const client of clients) client.close();
    for (const { socket } of idle) socket.destroy();
    await until(
      'the streams to close',
      async () => (await metricOf('fastpaca_streams_open')) === 0,
    );
  }
});
