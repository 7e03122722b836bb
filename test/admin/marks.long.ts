/** On real nodes, an application's URL finds its conversations after each kind of outage and restore. */
import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { Storage } from '../../src/storage/index.ts';
import { outputOf } from '../cli/setup.ts';
import { storedTexts } from '../gateway/calls/setup.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { startModel } from '../support/model/index.ts';
import { call, startCluster, until, type NodeProcess } from '../support/processes.ts';
import { execute } from '../support/programs.ts';

const model = await startModel();
// With four nodes, each lacks some groups.
const { cluster, postgres } = await startArchivedCluster(4, {
  FASTPACA_CLUSTER_SECRET: 'secret-of-the-test-of-marks',
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_TAIL_KEEP: '2',
});

/** The one chat of a user, as its program keeps it. */
interface Chat {
  readonly user: string;
  readonly messages: { role: string; content: string }[];
}

const chats = ['ann', 'bob', 'cem', 'dee'].map((user): Chat => ({ user, messages: [] }));

async function ask({ url }: NodeProcess, { user, messages }: Chat): Promise<void> {
  const content = `This is question ${messages.length / 2 + 1} of ${user}, who has many more of them.`;
  messages.push({ role: 'user', content });
  const body = { model: 'gpt-4o', user, messages };
  const { status, text } = await call(`${url}/v1/apps/shop/chat/completions`, 'POST', body);
  assert.equal(status, 200, text);
  assert.deepEqual(model.seen.at(-1)?.body['messages'], messages);
  messages.push({ role: 'assistant', content: JSON.parse(text).choices[0].message.content });
}

async function contextsOf({ url }: NodeProcess, { user }: Chat): Promise<string[]> {
  const { json } = await call(`${url}/v1/contexts?metadata.user_id=${user}&order=created_at`);
  return (json['contexts'] as { id: string }[]).map(({ id }) => id);
}

/** A listing reads all groups, so each has a leader once it succeeds. */
function serving({ name, url }: NodeProcess): Promise<void> {
  return until(`${name} to serve`, async () => (await call(`${url}/v1/contexts`)).status === 200);
}

/** Each chat has a turn at each node, and stays one context. */
async function assertContinued(nodes: readonly NodeProcess[], some: readonly Chat[]) {
  for (const node of nodes) {
    await serving(node);
    for (const chat of some) {
      await ask(node, chat);
      const [id = '', ...others] = await contextsOf(node, chat);
      assert.deepEqual(others, [], `${chat.user} at ${node.name}`);
      const texts = chat.messages.map(({ content }) => content);
      assert.deepEqual(await storedTexts(node.url, id), texts);
    }
  }
}

async function fastpaca(line: string, env: Record<string, string>): Promise<void> {
  outputOf(await execute('cli/fastpaca.js', line.split(' '), { cwd: cluster.dir, env }));
}

async function erase({ url }: NodeProcess, { user }: Chat): Promise<void> {
  const path = `${url}/v1/contexts?metadata.user_id=${user}&purge=true`;
  await until(`the erasure of ${user}`, async () => (await call(path, 'DELETE')).status === 204);
}

/** The marks in a group of a node that has stopped. */
async function marksIn({ dir }: NodeProcess, group: number): Promise<string[]> {
  const storage = await Storage.open(dir);
  const keys = await storage.keys(group, 'mark', '', { after: null, limit: 1000 });
  await storage.close();
  return keys.map(String);
}

/** LevelDB leaves out the beginning that a key shares with the one before. */
async function marksOnDisk({ dir }: NodeProcess, marks: readonly string[]): Promise<string[]> {
  const names = (await readdir(join(dir, 'db'))).filter((name) => /\.(log|ldb)$/.test(name));
  const read = (name: string) => readFile(join(dir, 'db', name), 'latin1').catch(() => '');
  const files = await Promise.all(names.map(read));
  return marks.filter((mark) => files.some((file) => file.includes(mark.slice(6))));
}

/** The chats as they were at the backup. */
let saved: Chat[] = [];

test('every node continues a conversation that another has begun', async () => {
  await assertContinued(cluster.nodes, chats);
});

test('the other nodes continue it when its leader has died', async () => {
  const first = cluster.node(0);
  const [id = ''] = await contextsOf(first, chats[0] ?? assert.fail());
  const { json } = await call(`${first.url}/v1/cluster`);
  const groups = json['groups'] as { id: number; leader: string }[];
  const name = groups.find((group) => group.id === groupOf(id))?.leader;
  const leader = cluster.nodes.find((node) => node.name === name) ?? assert.fail();
  await leader.kill('SIGKILL');
  await assertContinued(
    cluster.nodes.filter((node) => node !== leader),
    chats,
  );
  await leader.startReady();
  await assertContinued([leader], chats);
});

test('every node continues it after all were killed', async () => {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
  await assertContinued(cluster.nodes, chats);
});

test('a chat goes on in its restored conversation, and not in a copy under a new id', async () => {
  const node = cluster.node(0);
  const chat = chats[0] ?? assert.fail();
  const [id = ''] = await contextsOf(node, chat);
  const texts = await storedTexts(node.url, id);
  await fastpaca('backup monday', { FASTPACA_URL: node.url });
  saved = structuredClone(chats);
  await erase(node, chat);
  await fastpaca(`restore monday --user ${chat.user} --yes`, { FASTPACA_URL: node.url });
  await assertContinued(cluster.nodes, [chat]);

  await fastpaca(`restore monday --context ${id} --as copy`, { FASTPACA_URL: node.url });
  await ask(node, chat);
  assert.deepEqual(await storedTexts(node.url, 'copy'), texts);
  assert.equal((await storedTexts(node.url, id)).length, chat.messages.length);
});

test('a cluster that was restored from a backup, or from a data directory, continues it', async () => {
  const node = await cluster.add('restored');
  await Promise.all(cluster.nodes.map((each) => each.kill('SIGKILL')));
  await postgres.query('CREATE DATABASE restored');
  node.env['DATABASE_URL'] = postgres.url.replace(/postgres$/, 'restored');
  await fastpaca('restore monday', node.env);
  await node.startReady();
  await assertContinued([node], saved);

  await node.kill('SIGKILL');
  const off = { FASTPACA_ARCHIVER_ENABLED: 'false', DATABASE_URL: '' };
  const { code, err } = await execute('src/main.ts', ['--restore', node.dir], {
    cwd: cluster.dir,
    env: {},
  });
  assert.equal(code, 0, err);
  await node.startReady(off);
  await assertContinued([node], saved);
  await node.kill('SIGKILL');
});

/** Each resolves when the cluster says that it is complete. */
const ERASURES: Record<string, (context: string) => Promise<void>> = {
  'a purge': (context) =>
    until('the purge', async () => (await call(`${context}?purge=true`, 'DELETE')).status === 204),
  async 'the erasure of the answers'(context) {
    assert.equal((await call(`${context}/rewind?erase=true`, 'POST', { to_seq: 1 })).status, 200);
    await until('the erasure', async () => (await call(context)).json['erasing'] !== true);
  },
};

for (const [name, erasure] of Object.entries(ERASURES)) {
  test(`${name} takes the marks out of the files`, async (t) => {
    const alone = await startCluster(1, { FASTPACA_UPSTREAM_URL: model.url }, t);
    const node = alone.node(0);
    const chat: Chat = { user: 'eve', messages: [] };
    for (let i = 0; i < 12; i++) await ask(node, chat);
    const [id = ''] = await contextsOf(node, chat);
    await node.kill('SIGTERM');
    const marks = await marksIn(node, groupOf(id));
    assert.ok(marks.length >= 9);
    assert.deepEqual(await marksOnDisk(node, marks), marks);
    await node.startReady();
    await erasure(`${node.url}/v1/contexts/${id}`);
    assert.deepEqual(await marksOnDisk(node, marks), []);
  });
}
