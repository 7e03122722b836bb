/** Nodes that do not know their cluster's table yet, under writes from their first open port on. */
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { assertFeaturesStored, SMALL_MESSAGES, writeFeatures } from '../newest-features.ts';
import { ClusterProcesses, type NodeProcess } from '../../support/processes.ts';

const ENV = { ...SMALL_MESSAGES, FASTPACA_CLUSTER_SECRET: 'a-secret-of-this-small-test-cluster' };
/** Limits the load, so that a slow machine can still move replicas. */
const ROUND_PAUSE_MS = 250;

/** Starts the node under writes to it, which go on until it is ready. Returns their names. */
async function startUnderWrites(node: NodeProcess, label: string): Promise<string[]> {
  const names: string[] = [];
  node.start();
  for (let isReady = false; !isReady; await sleep(ROUND_PAUSE_MS)) {
    isReady = (await node.readiness()).status === 200;
    const name = `${label}-${node.name}-${names.length}`;
    await writeFeatures(node.url, name);
    names.push(name);
  }
  return names;
}

async function assertStored({ url }: NodeProcess, names: readonly string[]): Promise<void> {
  for (const name of names) await assertFeaturesStored(url, name);
}

test('a new single node stores its first writes as they were sent', async (t) => {
  const cluster = await ClusterProcesses.create(1, ENV);
  t.after(() => cluster.stop());
  await assertStored(cluster.node(0), await startUnderWrites(cluster.node(0), 'first'));
});

test('writes are stored as sent while a cluster is founded, loses a disk and grows', async (t) => {
  const cluster = await ClusterProcesses.create(3, ENV);
  t.after(() => cluster.stop());
  const founded = await Promise.all(cluster.nodes.map((node) => startUnderWrites(node, 'founded')));
  const names = founded.flat();

  const emptied = cluster.node(1);
  await emptied.kill('SIGKILL');
  await rm(emptied.dir, { recursive: true });
  names.push(...(await startUnderWrites(emptied, 'emptied')));
  const added = await cluster.add('node-4');
  names.push(...(await startUnderWrites(added, 'added')));

  await assertStored(cluster.node(0), names);
  t.diagnostic(`${names.length} rounds of writes`);
});
