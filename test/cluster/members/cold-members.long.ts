/** Cold conversations on a replaced disk, and on a fourth node. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { before, test } from 'node:test';
import { COLD_KINDS, coldCount, COOLING, Kinds, untilCold } from '../../service/cold/kinds.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { until } from '../../support/processes.ts';

const PATIENCE_MS = 120_000;

const { cluster } = await startArchivedCluster(3, {
  FASTPACA_CLUSTER_SECRET: 'a-secret-of-this-small-test-cluster',
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  ...COOLING,
});
const [first, replaced] = [cluster.node(0), cluster.node(2)];
const fourth = await cluster.add('node-4');
const kinds = new Kinds('acme');
let expected: Record<string, string> = {};

before(async () => {
  await kinds.create(first);
  await untilCold(cluster.nodes, 3 * COLD_KINDS);
  await kinds.send(first, 'DELETE /contexts/fork');
  expected = await kinds.answers(first);
});

test('a replaced disk gets them cold, with the same answers', async () => {
  await replaced.kill('SIGKILL');
  await rm(replaced.dir, { recursive: true });
  replaced.start();
  await replaced.ready(PATIENCE_MS);
  await until('the replicas', async () => (await coldCount(replaced)) === COLD_KINDS, PATIENCE_MS);
  assert.deepEqual(await kinds.answers(replaced), expected);
});

test('a fourth node gives the same answers, and the cluster goes on trimming and cooling', async () => {
  await fourth.startReady();
  assert.deepEqual(await kinds.answers(fourth), expected);
  await until('replicas to move', async () => (await coldCount(fourth)) > 1, PATIENCE_MS);
  assert.deepEqual(await kinds.answers(fourth), expected);
  await kinds.appendAndTrim(fourth);
  await untilCold([...cluster.nodes, fourth], 3 * COLD_KINDS);
  for (const node of [...cluster.nodes, fourth]) {
    assert.doesNotMatch(await node.log(), /archive_(rolled_back|rejected|unusable)|state_mismatch/);
  }
});
