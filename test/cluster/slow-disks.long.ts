/** Three real nodes whose disks become slow, hang and recover. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CALLS, fill, namesContext, send } from '../access/calls.ts';
import { said, type Ask } from '../access/setup.ts';
import { buildFaultyDisk } from '../support/machine/faulty-disk.ts';
import { startModel } from '../support/model/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { StreamClient, streamUrl } from '../support/stream-client.ts';

interface Member {
  readonly id: string;
  readonly leaders: number;
  readonly disk: { readonly state: string } | null;
  readonly lag: { readonly state: string; readonly cause: string } | null;
}

/** A relapse of a busy machine may have doubled the quiet time. */
const RETURN_MS = 120_000;
/** Longer than the tests that follow, so that a call which waits for this disk fails. */
const HANG_MS = '3600000';

/** They change the cluster, or need every replica. */
const OMITTED_CALLS = [
  'removeNode',
  'adoptArchive',
  'detachArchive',
  'drainNode',
  'transferGroup',
  'eraseTenant',
];

const cluster = await ClusterProcesses.create(3, {
  FASTPACA_UPSTREAM_URL: (await startModel()).url,
});
after(async () => {
  await slow.kill('SIGKILL');
  await cluster.stop();
});
const disk = await buildFaultyDisk(cluster.dir);
const [sound, slow] = [cluster.node(0), cluster.node(2)];
for (const node of cluster.nodes) node.start(disk.env(node));
await cluster.ready();

async function members(): Promise<Member[]> {
  return (await call(`${sound.url}/v1/cluster`)).json['nodes'] as Member[];
}

async function slowMember(): Promise<Member> {
  return (await members()).find(({ id }) => id === slow.name) ?? assert.fail('no member');
}

async function append(node: NodeProcess, id: string): Promise<number> {
  const body = { create: true, message: said('Hello') };
  return (await call(`${node.url}/v1/contexts/${id}/messages`, 'POST', body)).status;
}

async function metricOf(node: NodeProcess, name: string): Promise<number> {
  const lines = (await (await fetch(`${node.url}/metrics`)).text()).split('\n');
  return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
}

async function slowDown(ms: string): Promise<void> {
  await disk.say(slow, ms);
  await append(sound, 'first');
  await until('its leaders to leave', async () => {
    const all = await members();
    const led = all.reduce((sum, { leaders }) => sum + leaders, 0);
    const { leaders, lag } = await slowMember();
    return led === 257 && leaders === 0 && lag?.state === 'lagging';
  });
}

test('on slow disks everywhere, appends succeed at every node', async () => {
  await until('the leaders to spread', async () => (await slowMember()).leaders > 80, RETURN_MS);
  for (const node of cluster.nodes) await disk.say(node, '600');
  const states = async () => (await members()).map((member) => member.disk?.state).join();
  let round = 0;
  await until('all disks to count as slow', async () => {
    const appends = cluster.nodes.map((node) => append(node, `${node.name}-${round++}`));
    assert.deepEqual(await Promise.all(appends), [201, 201, 201]);
    return (await states()) === 'slow,slow,slow';
  });
  for (const node of cluster.nodes) await disk.say(node, '');
  await until('the idle disks to count as sound', async () => (await states()) === 'ok,ok,ok');
});

test('leaders leave one slow disk, and return after it has recovered', async () => {
  const transfers = () => metricOf(slow, 'fastpaca_raft_leader_transfers_total');
  await slowDown('300');
  const { lag, disk: reported } = await slowMember();
  assert.deepEqual([lag?.cause, reported?.state], ['disk', 'slow']);
  assert.equal(await metricOf(slow, 'fastpaca_node_lagging{cause="disk"}'), 1);
  assert.equal((await slow.readiness()).status, 200);
  const before = await transfers();
  await disk.say(slow, '');
  await until('its leaders to return', async () => (await slowMember()).leaders > 80, RETURN_MS);
  assert.ok((await transfers()) > before + 40);
});

test('a node whose disk hangs serves current data from its peers', async (t) => {
  await append(sound, 'chat');
  const earlier = await StreamClient.open(streamUrl(slow.url, 'chat', '?cursor=0'));
  t.after(() => earlier.close());
  const { cursor } = (await call(`${slow.url}/v1/changes`)).json;
  await slowDown(HANG_MS);

  assert.equal(await append(slow, 'chat'), 201);
  assert.equal(await append(sound, 'created-later'), 201);
  const read = async (path: string): Promise<string> => {
    const answer = await fetch(`${slow.url}/v1${path}`);
    const text = await answer.text();
    assert.equal(answer.status, 200, `${path}: ${text}`);
    return text;
  };
  assert.match(await read('/contexts/chat/messages'), /"seq":2/);
  assert.match(await read('/contexts/created-later/context'), /Hello/);
  assert.match(await read('/contexts'), /created-later/);
  assert.match(await read(`/changes?cursor=${String(cursor)}`), /created-later/);
  for (const place of ['contexts/asked', 'apps/shop']) {
    const body = { model: 'gpt-4o', messages: [{ role: 'user', content: 'Hi' }] };
    const answer = await call(`${slow.url}/v1/${place}/chat/completions`, 'POST', body);
    assert.equal(answer.status, 200, answer.text);
  }

  await until('the stream of the hanging replica to end', () => earlier.closed !== null);
  assert.equal(earlier.closed?.code, 1012);
  assert.equal((await slowMember()).lag?.state, 'lagging', 'also after ten idle seconds');
  const resumed = await StreamClient.open(streamUrl(slow.url, 'chat', '?cursor=0'));
  t.after(() => resumed.close());
  await until('both messages', () => resumed.of('message').length === 2);
});

test('no other kind of call waits for that disk', async () => {
  const ask: Ask = (method, path, body, headers) =>
    call(`${slow.url}/v1${path}`, method, body, { ...headers });
  const failures: string[] = [];
  for (const [i, example] of CALLS.entries()) {
    if (OMITTED_CALLS.includes(example.name)) continue;
    const id = `call-${i}`;
    if (namesContext(example)) await fill(ask, id);
    const { status, text } = await send(ask, example, id);
    if (status !== example.status) failures.push(`${example.name}: ${status} ${text}`);
  }
  assert.deepEqual(failures, []);
});
