/** A rolling upgrade of a cluster with cold conversations and trimmed messages, under load. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { COLD_KINDS, COOLING, Kinds, untilCold } from '../service/cold/kinds.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { PREVIOUS_RELEASE, releasedServer } from '../support/released.ts';
import { assertNothingLost, createContexts, Writers } from '../support/retrying.ts';

const PREVIOUS = releasedServer(PREVIOUS_RELEASE);
const WRITERS = 3;
const PATIENCE_MS = 60_000;

const postgres = await PostgresServer.start();
const cluster = await ClusterProcesses.create(3, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  ...COOLING,
});
after(() => cluster.stop().then(() => postgres.remove()));
const { nodes } = cluster;
const [a, b, c] = [cluster.node(0), cluster.node(1), cluster.node(2)];
for (const node of nodes) node.start({}, PREVIOUS);
await cluster.ready();
// The first tenant is only read. The second is written to and erased during the upgrade.
const [idle, busy] = [new Kinds('idle'), new Kinds('busy')];

async function eraseAll(node: NodeProcess, id: string): Promise<void> {
  const purge = () => busy.send(node, `DELETE /contexts/${id}?purge=true`);
  await until(`the purge of ${id}`, async () => (await purge()).status === 204, PATIENCE_MS);
  for (const table of ['messages', 'fastpaca_images']) {
    const left = `SELECT FROM ${table} WHERE context_id LIKE '%busy%' || $1`;
    assert.deepEqual(await postgres.query(left, [id]), []);
  }
}

test('the cluster serves throughout, and afterwards archives, trims and cools', async (t) => {
  await Promise.all([idle.create(a), busy.create(b)]);
  await untilCold(nodes, 3 * 2 * COLD_KINDS);
  const expected = await idle.answers(a);
  const urls = nodes.map(({ url }) => url);
  const writers = new Writers(urls, await createContexts(a.url, 'load', WRITERS), 100);
  t.after(() => writers.stop());

  async function assertServing(node: NodeProcess): Promise<void> {
    assert.deepEqual(await idle.answers(node), expected);
    await busy.send(node, 'POST /contexts/edited/messages', {
      message: { role: 'user', content: node.name },
    });
    const count = writers.count + WRITERS;
    const archived = `SELECT FROM messages WHERE context_id LIKE 'load-%'`;
    const isArchived = async () => (await postgres.query(archived)).length > count;
    await until('the flushes', isArchived, PATIENCE_MS);
  }

  await c.restart('SIGTERM');
  await assertServing(c);
  await eraseAll(c, 'file');
  await b.restart('SIGTERM');
  await assertServing(a);
  await eraseAll(b, 'fork');
  await a.restart('SIGTERM');
  await until('the new format', async () => {
    const { formats } = JSON.parse((await call(`${a.url}/v1/cluster`)).text);
    return formats.command === COMMAND_FORMAT;
  });
  await assertServing(b);
  await eraseAll(a, 'keyed');

  await writers.stop();
  assert.deepEqual([writers.totals().failures, writers.staleReads], [[], []]);
  await busy.appendAndTrim(c);
  await untilCold(nodes, 3 * (2 * COLD_KINDS - 3 + WRITERS));
  await assertNothingLost(writers, a.url);
  assert.deepEqual(await idle.answers(a), expected);
  for (const node of nodes) {
    assert.doesNotMatch(await node.log(), /"level":"error"|archive_rolled_back|state_mismatch/);
  }
});
