/** Calls on a healthy node while others fail: each is answered and stored once, or costs nothing. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startModel } from '../../support/model/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../../support/processes.ts';
import { user } from './setup.ts';

const model = await startModel();
const env = { FASTPACA_UPSTREAM_URL: model.url };
const cluster = await ClusterProcesses.create(3, env);
after(() => cluster.stop());
const [healthy, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)];
for (const node of [healthy, second, third]) node.start();
await cluster.ready();

function ask({ url }: NodeProcess, base: string, headers = {}) {
  const body = { model: 'gpt-4o', messages: [user('Where is my order?')] };
  return call(`${url}/v1/${base}/chat/completions`, 'POST', body, headers);
}

test('a frozen node fails no call at any URL', async () => {
  process.kill(third.pid, 'SIGSTOP');
  const calls = Array.from({ length: 12 }, (_, i) => [
    ask(healthy, 'apps/shop'),
    ask(healthy, `contexts/turn-${i}`),
    ask(healthy, `contexts/title-${i}`, { 'fastpaca-task': 'title' }),
  ]).flat();
  for (const { status, text } of await Promise.all(calls)) assert.equal(status, 200, text);
  assert.equal(model.seen.length, calls.length);
  const { json: bill } = await call(`${healthy.url}/v1/costs`);
  assert.partialDeepStrictEqual(bill, { total: { calls: calls.length } });
});

test('without a quorum, a call does not reach the model', async () => {
  await second.kill('SIGKILL');
  const isAlone = async () =>
    (await (await fetch(`${healthy.url}/metrics`)).text()).includes('peers_up 0');
  await until('the links are down', isAlone);
  const before = model.seen.length;
  assert.equal((await ask(healthy, 'apps/shop')).status, 503);
  assert.equal(model.seen.length, before);
  await third.kill('SIGKILL');
});

test('nor does it on a full disk', async (t) => {
  const full = await ClusterProcesses.create(1, {
    ...env,
    FASTPACA_DISK_SOFT_FREE_BYTES: `${2 ** 40}`,
  });
  t.after(() => full.stop());
  full.node(0).start();
  await full.ready();
  const before = model.seen.length;
  assert.match((await ask(full.node(0), 'apps/shop')).text, /read_only/);
  assert.equal(model.seen.length, before);
});
