/** Upgrades that stop all nodes, from the real programs of older releases. */
import assert from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { backup } from '../../cli/src/backup/backup.ts';
import { createClient } from '../../sdk/src/index.ts';
import { restoreCommand } from '../../src/admin/index.ts';
import { readTableCopy } from '../../src/cluster/topology-machine.ts';
import { COMMAND_FORMAT } from '../../src/contexts/index.ts';
import { Storage } from '../../src/storage/index.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { releasedServer, RELEASES } from '../support/released.ts';
import { assertFeaturesStored, SMALL_MESSAGES, writeFeatures } from './newest-features.ts';

const ENV = { ...SMALL_MESSAGES, FASTPACA_CLUSTER_SECRET: 'a-secret-of-this-small-test-cluster' };
const IDS = Array.from({ length: 12 }, (_, i) => `chat-${i}`);
const BOTH_WAYS = /stop all nodes.*previous release/;

const clientOf = ({ url }: NodeProcess) => createClient({ baseUrl: url });
const viewOf = async ({ url }: NodeProcess) => JSON.parse((await call(`${url}/v1/cluster`)).text);

async function startRelease(t: TestContext, count: number, main: string) {
  const cluster = await ClusterProcesses.create(count, ENV);
  t.after(() => cluster.stop());
  for (const node of cluster.nodes) node.start({}, main);
  await cluster.ready();
  await write(cluster.node(0));
  return cluster;
}

async function write(node: NodeProcess): Promise<void> {
  const writes = IDS.map(async (id) => {
    const chat = clientOf(node).context(id);
    await chat.append({ role: 'user', content: `A question in ${id}` });
    await chat.compact([{ role: 'user', content: 'A summary' }]);
    await chat.append({ role: 'assistant', content: 'An answer' });
  });
  await Promise.all(writes);
}

/** The log and the window of each conversation. */
function read(node: NodeProcess): Promise<unknown[]> {
  const paths = IDS.flatMap((id) => [`/contexts/${id}/messages`, `/contexts/${id}/context`]);
  const reads = paths.map(async (path) => {
    const { messages } = await clientOf(node).request<{ messages: unknown }>({ path });
    return messages;
  });
  return Promise.all(reads);
}

async function waitsFor(node: NodeProcess, members: string): Promise<void> {
  const reason = async () => (await node.readiness()).text;
  const isNamed = async () => (await reason()).includes(`waiting for ${members} to`);
  await until(`${node.name} to wait for ${members}`, isNamed, undefined, reason);
}

// The first release follows below, and test/service/upgrade.long.ts has the previous one.
for (const format of [4, 5, 6, 7, 8, 9, 10, 11] as const) {
  const release = RELEASES[format];
  test(`a node of ${release} keeps its data, and stores the first writes as sent`, async (t) => {
    const node = (await startRelease(t, 1, releasedServer(release))).node(0);
    const stored = await read(node);
    // Leaves commands of the old format to apply.
    await node.kill('SIGKILL');
    node.start();
    await writeFeatures(node.url, 'first');
    await assertFeaturesStored(node.url, 'first');
    assert.deepEqual(await read(node), stored);
  });
}

test('a cluster of the first release', async (t) => {
  const released = releasedServer(RELEASES[1]);
  const cluster = await startRelease(t, 3, released);
  // The lowest name coordinates.
  const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)];

  await t.test('keeps serving beside a new node, which names the ways to upgrade', async () => {
    await first.kill('SIGTERM');
    first.start();
    await until('the new node to coordinate and lead', async () => {
      const { coordinator, nodes } = await viewOf(second);
      return coordinator === first.name && nodes[0].leaders > 60;
    });
    await write(second);

    const answers = [
      await call(`${first.url}/health/ready`),
      await call(`${first.url}/v1/contexts/refused`, 'PUT', {}),
      await call(`${first.url}/v1/contexts/chat-0?consistency=stale`),
      await call(`${first.url}/v1/cluster/backups`, 'POST', { state: 'finished' }),
      await call(`${first.url}/v1/changes`),
      await call(`${first.url}/v1/cluster/archive/detach`, 'POST'),
    ];
    for (const { status, text } of answers) {
      assert.equal(status, 503);
      assert.match(text, BOTH_WAYS);
    }
    assert.match(await first.log(), BOTH_WAYS);
    assert.match((await viewOf(first)).nodes[0].reason, BOTH_WAYS);
    assert.equal((await call(`${second.url}/v1/contexts/refused`)).status, 404);
  });

  const stored = await read(second);
  await t.test('takes the old program back on that disk', async () => {
    await first.kill('SIGTERM');
    first.start({}, released);
    await first.ready();
    assert.deepEqual(await read(first), stored);
  });

  await t.test('leaves a backup that this release restores', async () => {
    const folder = join(cluster.dir, 'backup');
    await backup({ urls: [second.url], apiKey: '', folder, withoutArchive: true });
    const single = await ClusterProcesses.create(1);
    t.after(() => single.stop());
    await restoreCommand(folder, single.node(0).env);
    single.node(0).start();
    await single.ready();
    assert.deepEqual(await read(single.node(0)), stored);
  });

  await t.test('is upgraded by stopping all nodes, which return one by one', async () => {
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
    first.start();
    await waitsFor(first, 'node-2, node-3');
    second.start();
    await waitsFor(first, 'node-3');
    // This node misses the switch of formats.
    await second.kill('SIGKILL');
    third.start();
    await third.ready();
    second.start();
    await writeFeatures(second.url, 'missed');
    await cluster.ready();
    await assertFeaturesStored(second.url, 'missed');
    for (const node of cluster.nodes) {
      assert.deepEqual(await read(node), stored);
      assert.doesNotMatch(await node.log(), /"type":"(state_mismatch|damage|set_aside)"/);
    }
    await write(third);
  });

  await t.test('then refuses the old program', async () => {
    await third.kill('SIGTERM');
    third.start({}, released);
    assert.equal((await third.exited()).code, 2);
    assert.match(await third.logTail(), /uses command format/);

    // A node whose replica of the table is damaged starts from this copy.
    const storage = await Storage.open(third.dir);
    const copy = readTableCopy(storage.facts);
    await storage.close();
    assert.equal(copy?.formats.command, COMMAND_FORMAT);
  });
});

test('a member that is lost in the stop is replaced, and background jobs wait until then', async (t) => {
  const released = releasedServer(RELEASES[1]);
  const database = await openDatabase();
  const archive = { FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: database.url };
  const cluster = await ClusterProcesses.create(3, { ...ENV, ...archive });
  t.after(() => cluster.stop());
  t.after(() => database.close());
  const [first, second, lost] = [cluster.node(0), cluster.node(1), cluster.node(2)];
  // The first node proposes the founding record, and must leave its formats out of it.
  first.start();
  second.start({}, released);
  lost.start({}, released);
  await Promise.all([second.ready(), lost.ready(), waitsFor(first, 'node-2, node-3')]);
  await write(second);
  const stored = await read(second);
  await clientOf(second).context('purged').append({ role: 'user', content: 'A secret' });
  await lost.kill('SIGKILL');
  const purge = () => call(`${second.url}/v1/contexts/purged?purge=true`, 'DELETE');
  await until('the purge to begin', async () => (await purge()).status === 202);
  await second.kill('SIGKILL');

  second.start();
  await waitsFor(first, 'node-3');
  assert.match((await first.readiness()).text, /name and an empty data directory/);
  const jobs = async () => (await call(`${first.url}/v1/cluster/jobs`)).text;
  const hasExpired = /"name":"expiry"[^}]*"last_success_at":"/;
  assert.doesNotMatch(await jobs(), hasExpired);
  const migrations = await database.query('SELECT version FROM fastpaca_migrations');
  assert.deepEqual(migrations, [{ version: 1 }]);

  await rm(lost.dir, { recursive: true });
  lost.start();
  await cluster.ready();
  assert.deepEqual(await read(lost), stored);
  assert.match(await jobs(), hasExpired);
  await until('the purge to end', async () => (await purge()).status === 204);
  await write(lost);
  const archived = async () => (await database.query('SELECT seq FROM messages')).length;
  await until('all messages in the archive', async () => (await archived()) === 4 * IDS.length);
});
