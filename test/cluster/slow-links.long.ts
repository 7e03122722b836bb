/** Nodes that are far apart. There are four, so each must ask others for some of the groups. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CALLS, fill, namesContext, send } from '../access/calls.ts';
import { bearer, OPERATOR, said, type Ask } from '../access/setup.ts';
import { startModel } from '../support/model/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { Network } from '../support/relays.ts';
import { StreamClient, streamUrl } from '../support/stream-client.ts';

const CALLERS_PER_NODE = 12;
/** The table's status for these depends on its single node and its tenant. */
const CHANGES_OF_THE_CLUSTER = [
  'adoptArchive',
  'detachArchive',
  'drainNode',
  'transferGroup',
  'eraseTenant',
];

const cluster = await ClusterProcesses.create(4, {
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_CLUSTER_SECRET: 'the-secret-of-the-test',
  FASTPACA_UPSTREAM_URL: (await startModel()).url,
});
after(() => cluster.stop());
const network = new Network();
network.roundTripMs = 300;
await network.connect(cluster.nodes);

function askAt({ url }: NodeProcess): Ask {
  return (method, path, body, headers) =>
    call(`${url}/v1${path}`, method, body, { ...bearer(OPERATOR), ...headers });
}

test('the nodes found a cluster', async () => {
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
});

test('every kind of call succeeds at every node, at its first attempt', async () => {
  const examples = CALLS.filter(({ name }) => !CHANGES_OF_THE_CLUSTER.includes(name));
  const failures: string[] = [];
  const callAll = async (node: NodeProcess): Promise<void> => {
    const queue = examples.entries();
    const caller = async (): Promise<void> => {
      for (const [i, example] of queue) {
        const id = `${node.name}-${i}`;
        if (namesContext(example)) await fill(askAt(node), id);
        const { status, text } = await send(askAt(node), example, id);
        if (status !== example.status) failures.push(`${example.name} of ${id}: ${status} ${text}`);
      }
    };
    await Promise.all(Array.from({ length: CALLERS_PER_NODE }, caller));
  };
  await Promise.all(cluster.nodes.map(callAll));
  assert.deepEqual(failures, []);
});

test('twenty listings of one client succeed at once', async () => {
  const listings = Array.from({ length: 20 }, () => askAt(cluster.node(0))('GET', '/contexts'));
  for (const { status, text } of await Promise.all(listings)) assert.equal(status, 200, text);
});

test('a stream at every node gets a new message', async (t) => {
  const ask = askAt(cluster.node(0));
  await ask('PUT', '/contexts/followed', {});
  const open = ({ url }: NodeProcess) =>
    StreamClient.open(streamUrl(url, 'followed', '?cursor=0'), bearer(OPERATOR));
  const streams = await Promise.all(cluster.nodes.map(open));
  for (const stream of streams) t.after(() => stream.close());
  await ask('POST', '/contexts/followed/messages', { message: said('Hello') });
  await until('the message', () => streams.every((stream) => stream.of('message').length === 1));
});

test('a killed node returns, and an erasure then completes', async () => {
  const node = cluster.node(0);
  const inTenant = { 'fastpaca-tenant': 'acme' };
  assert.equal((await askAt(node)('PUT', '/contexts/erased', {}, inTenant)).status, 201);
  await node.kill('SIGKILL');
  node.start();
  await node.ready();
  const isErased = async () => (await askAt(node)('DELETE', '/tenants/acme')).status === 204;
  await until('the erasure', isErased);
});
