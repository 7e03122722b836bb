/** An upgrade from the release under load: calls that the release lacks, before and after its end. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import { checkOutRelease } from '../support/released.ts';
import { assertNothingLost, createContexts, Writers } from '../support/retrying.ts';
import { ask, DATED, TIMES, timesOf } from './stored-samples.ts';

const RELEASED = `${checkOutRelease(['src', 'raft', 'archiver', 'console', 'sdk'])}/src/main.ts`;
const CACHING = { policy: { strategy: 'last_n', config: { cache: 'anthropic' } } };

// Of four nodes, one has no replica of a context.
const cluster = await ClusterProcesses.create(4, { FASTPACA_REQUEST_TIMEOUT_MS: '60000' });
after(() => cluster.stop());
const [a, b, c, d] = [cluster.node(0), cluster.node(1), cluster.node(2), cluster.node(3)];
for (const node of cluster.nodes) node.start({}, node === d ? undefined : RELEASED);
await cluster.ready();

const chatOf = ({ url }: NodeProcess, id: string) => createClient({ baseUrl: url }).context(id);
const send = async ({ url }: NodeProcess, path: string, body: object, method = 'POST') =>
  (await call(`${url}/v1/contexts/${path}`, method, body)).status;
const append = (node: NodeProcess, id: string, messages: readonly object[] = DATED) =>
  send(node, `${id}/messages`, { create: true, messages });

async function restart(node: NodeProcess, main?: string): Promise<void> {
  await node.kill('SIGTERM');
  node.start({}, main);
  await node.ready();
}

test('released nodes serve the reads of a new one', async () => {
  for (let i = 0; i < 24; i++) {
    const chat = chatOf(d, `c${i}`);
    await chat.append(['needle', 'straw'].map((content) => ({ role: 'user', content })));
    const seqs = (await chat.find('needle')).map(({ seq }) => seq);
    assert.deepEqual(seqs, [1]);
  }
});

test('a mixed cluster serves and can go back; times and costs begin after the upgrade', async (t) => {
  const urls = cluster.nodes.map(({ url }) => url);
  const writers = new Writers(urls, await createContexts(a.url, 'load', 8), 100);
  t.after(() => writers.stop());
  await restart(a);

  for (const node of [a, c]) assert.equal(await append(node, 'ignored'), 201);
  assert.equal(await append(a, 'ignored', [{ ...DATED[0], seq: 1 }]), 201);
  const message = { ...DATED[0], content: 'new' };
  assert.equal(await send(a, 'ignored/messages/1', { message }, 'PUT'), 200);
  assert.equal(await send(a, 'ignored/compact', { replacement: DATED }), 200);
  assert.equal(await send(a, 'ignored', CACHING, 'PUT'), 400);
  const pinning = { policy: { strategy: 'last_n', config: { pin_first_messages: true } } };
  assert.equal(await send(a, 'ignored', pinning, 'PUT'), 400);
  assert.equal(await send(a, 'new/messages', { create: CACHING, messages: DATED }), 400);
  await ask(a, 'billed');
  assert.equal((await chatOf(c, 'billed').info()).last_usage?.input_tokens, 500);
  await assert.rejects(chatOf(a, 'billed').costs(), /Finish the upgrade/);
  await assert.rejects(chatOf(a, 'billed').usage({ id: 'call' }), /Finish the upgrade/);
  await assert.rejects(
    createClient({ baseUrl: a.url, retries: 0 }).undeleteContext('billed'),
    /Finish the upgrade/,
  );
  await restart(a, RELEASED);
  assert.equal((await timesOf(a, 'ignored')).filter((time) => !TIMES.includes(time)).length, 9);

  for (const node of [a, b, c]) await restart(node);
  assert.equal(await append(c, 'dated'), 201);
  assert.equal(await send(c, 'ignored', CACHING, 'PUT'), 200);
  for (const url of urls) {
    await until(
      'costs',
      async () => (await call(`${url}/v1/contexts/billed/costs`)).status === 200,
    );
  }
  await ask(a, 'billed');
  await writers.stop();
  assert.deepEqual(writers.totals().failures, []);
  for (const node of cluster.nodes) {
    assert.deepEqual(await timesOf(node, 'dated'), TIMES);
    const versions = (await chatOf(node, 'billed').costs()).calls.map(({ version }) => version);
    assert.deepEqual(versions, [2]);
    await assertNothingLost(writers, node.url);
  }

  await c.kill('SIGTERM');
  c.start({}, RELEASED);
  assert.equal((await c.exited()).code, 2);
  await until('the reason', async () => (await c.logTail()).includes('uses command format'));
});
