/** Nodes that do not know their cluster's table yet, under writes from their first open port on. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { FOUNDING_FORMATS } from '../../src/cluster/formats.ts';
import { readTableCopy } from '../../src/cluster/topology-machine.ts';
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { Storage } from '../../src/storage/index.ts';
import { checkOutRelease } from '../support/released.ts';
import { assertFeaturesStored, SMALL_MESSAGES, writeFeatures } from './newest-features.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';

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

async function formats({ url }: NodeProcess): Promise<unknown> {
  return (await call(`${url}/v1/cluster`)).json['formats'];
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

test('an upgrade: nodes serve in the old format, and never after it', async (t) => {
  const paths = ['src', 'raft', 'archiver', 'console', 'sdk'];
  const released = join(checkOutRelease(paths), 'src/main.ts');
  const cluster = await ClusterProcesses.create(3, ENV);
  t.after(() => cluster.stop());
  // The first node proposes the founding record, and must leave its formats out of it.
  const [witness, old, stale] = [cluster.node(0), cluster.node(1), cluster.node(2)];
  old.start({}, released);
  witness.start();
  stale.start();
  await cluster.ready();
  const append = async ({ url }: NodeProcess): Promise<boolean> => {
    const body = { create: true, message: { role: 'user', content: 'hello' } };
    return (await call(`${url}/v1/contexts/mixed/messages`, 'POST', body)).status === 201;
  };
  for (const node of cluster.nodes) await until('an append', () => append(node));
  for (const node of cluster.nodes) assert.deepEqual(await formats(node), FOUNDING_FORMATS);
  await old.kill('SIGTERM');
  await until('an append without the old node', () => append(witness));

  // This node misses the switch.
  await stale.kill('SIGKILL');
  const names = await startUnderWrites(old, 'upgraded');
  names.push(...(await startUnderWrites(stale, 'stale')));
  await assertStored(witness, names);

  // A node whose replica of the table is damaged starts from this copy.
  await witness.kill('SIGTERM');
  const storage = await Storage.open(witness.dir);
  const copy = readTableCopy(storage.facts);
  await storage.close();
  assert.equal(copy?.formats.command, COMMAND_FORMAT);
});
