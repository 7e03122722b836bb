/** The ledger and the copies of messages on real nodes: on every node, in the CLI, and in backups. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { outputOf } from '../cli/setup.ts';
import { user } from '../gateway/calls/setup.ts';
import { startModel } from '../support/model/index.ts';
import { call, startCluster, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';

const model = await startModel();
// With four nodes, each lacks some groups.
const cluster = await startCluster(4, {
  FASTPACA_CLUSTER_SECRET: 'secret-of-the-ledger-test',
  FASTPACA_UPSTREAM_URL: model.url,
});
const { url } = cluster.node(0);
const client = createClient({ baseUrl: url });
const PASSED = 20;

async function output(line: string, env: Record<string, string> = { FASTPACA_URL: url }) {
  return outputOf(await execute('cli/fastpaca.js', line.split(' '), { cwd: cluster.dir, env }));
}

async function chat(base: string, messages: readonly object[]): Promise<void> {
  const answer = await call(`${url}/v1${base}/chat/completions`, 'POST', {
    model: 'gpt-4o',
    messages,
  });
  assert.equal(answer.status, 200, answer.text);
}

const sumsAt = (baseUrl: string) => createClient({ baseUrl }).costs();

async function purge(id: string): Promise<void> {
  const isDone = async () => (await client.deleteContext(id, { purge: true })).status === 'done';
  await until(`the purge of ${id}`, isDone);
}

async function assertErasureReachesCopy(baseUrl: string): Promise<void> {
  const context = `${baseUrl}/v1/contexts/copied`;
  const hasSecret = async () => (await call(`${context}/messages`)).text.includes('a secret');
  assert.ok(await hasSecret());
  assert.ok((await call(`${context}/messages/1?erase=true`, 'DELETE')).status < 300);
  assert.ok(!(await hasSecret()));
}

// A system prompt before the first message stores the others again.
await chat('/contexts/copied', [user('a secret')]);
await chat('/contexts/copied', [
  { role: 'system', content: 'Be brief.' },
  user('a secret'),
  { role: 'assistant', content: 'A1' },
  user('more'),
]);
for (let i = 0; i < PASSED; i++) await chat('', [user('passed on')]);
await chat('/contexts/purged', [user('hello')]);
await purge('purged');
await until('the ledger', async () => (await sumsAt(url)).without_context?.calls === PASSED + 1);
const saved = await sumsAt(url);
await output('backup monday');

test('every node and the command line have the calls without a context', async () => {
  assert.deepEqual([saved.total.calls, saved.without_context?.usd], [2, 0.0021]);
  for (const node of cluster.nodes) {
    assert.deepEqual(await sumsAt(node.url), saved);
    const { calls } = await createClient({ baseUrl: node.url })
      .context('copied')
      .costs({ include: 'usd' });
    assert.deepEqual(
      calls.map(({ status, usd }) => `${status} ${usd}`),
      ['completed 0.0001', 'completed 0.0001'],
    );
  }
  const line =
    'Without a conversation (passed on, for recall, purged, or in an outage): 21 more calls, 525 tokens, USD: 0.0021';
  assert.ok((await output('costs')).includes(line));
  assert.doesNotMatch(await output('costs --csv'), /Without/);
  assert.doesNotMatch(await output('costs --prefix c'), /Without/);
});

test('a restored conversation has its copies, and its calls are in both sums', async () => {
  await purge('copied');
  assert.match(await output('restore monday --prefix c'), /copied/);
  const { total, without_context: rest } = await sumsAt(url);
  assert.deepEqual([total, rest?.calls], [saved.total, PASSED + 3]);
  await assertErasureReachesCopy(url);
});

test('a restored cluster has the ledger and the copies, and counts no ledger as a context', async () => {
  const restored = await cluster.add('restored');
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  assert.match(await output('restore monday --trial', {}), /^contexts +1, /m);
  assert.match(await output('restore monday', restored.env), /^contexts +1, /m);
  await output('start --check', restored.env);
  await restored.startReady();
  assert.deepEqual(await sumsAt(restored.url), saved);
  await assertErasureReachesCopy(restored.url);
});
