/** Routine work on three real nodes, as an orchestrator does it: it knows only their readiness. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { after, test } from 'node:test';
import { listen } from '../support/ports.ts';
import {
  call,
  ClusterProcesses,
  type ClusterView,
  until,
  type NodeProcess,
} from '../support/processes.ts';

const cluster = await ClusterProcesses.create(3, { FASTPACA_CLUSTER_SECRET: 'secret-of-the-test' });
const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)];
after(() => cluster.stop());

/** Nodes whose advertised address accepts no new connection, like an outdated one in DNS. */
const moved = new Set<NodeProcess>();
for (const node of cluster.nodes) {
  const relay = createServer((from) => {
    if (moved.has(node)) return void from.destroy();
    const to = connect(node.port, '127.0.0.1');
    from.setNoDelay().on('error', () => to.destroy());
    to.setNoDelay().on('error', () => from.destroy());
    from.pipe(to).pipe(from);
  }).unref();
  node.env['FASTPACA_ADVERTISE'] = `127.0.0.1:${await listen(relay)}`;
  node.start();
}
await cluster.ready();

async function memberOf(node: NodeProcess) {
  const { json } = await call(`${first.url}/v1/cluster`);
  return (json['nodes'] as ClusterView['nodes']).find(({ id }) => id === node.name);
}

/** Appends to 40 new contexts, without retries. */
async function assertWritable(node: NodeProcess): Promise<void> {
  const body = { create: { token_budget: 8000 }, message: { role: 'user', content: 'Hello' } };
  const append = () => call(`${node.url}/v1/contexts/${randomUUID()}/messages`, 'POST', body);
  for (const { status, text } of await Promise.all(Array.from({ length: 40 }, append))) {
    assert.equal(status, 201, text);
  }
}

async function restart(node: NodeProcess): Promise<void> {
  await node.kill('SIGTERM');
  node.start();
}

test('a member with an empty disk shows its progress, and once it is ready another may stop', async () => {
  await third.kill('SIGTERM');
  await rm(third.dir, { recursive: true });
  third.start();
  const progress = /^not ready: \d+ groups have no leader or are catching up/;
  await until('progress', async () => progress.test((await memberOf(third))?.reason ?? ''));
  await third.ready();
  await second.kill('SIGTERM');
  await assertWritable(first);
  await second.startReady();
});

test('a member that the others cannot dial gets ready, and leads again', async () => {
  moved.add(third);
  await restart(third);
  await third.ready();
  await until('it to lead', async () => ((await memberOf(third))?.leaders ?? 0) > 80);
  for (const node of cluster.nodes) await assertWritable(node);
});

test('leaders leave two members without a link, and the one that starts stays unready', async () => {
  moved.add(second);
  await restart(second);
  await until('the first to lead all', async () => (await memberOf(first))?.leaders === 257);
  await until('the reason', async () => /no link to node-3/.test((await second.readiness()).text));
  for (const node of cluster.nodes) await assertWritable(node);
  assert.equal((await third.readiness()).status, 200);
  moved.clear();
  await second.ready();
  await until('it to lead', async () => ((await memberOf(second))?.leaders ?? 0) > 80);
});

test('the last member stays ready, and two of three come back without the third', async () => {
  await Promise.all([second.kill('SIGKILL'), third.kill('SIGKILL')]);
  await until('longer than a cut-off takes', async () => {
    assert.equal((await first.readiness()).status, 200);
    return Number(/not heard for (\d+) s/.exec((await memberOf(third))?.reason ?? '')?.[1]) > 7;
  });
  await restart(first);
  second.start();
  await Promise.all([first.ready(), second.ready()]);
  await assertWritable(second);
});
