/** A rolling upgrade from the previous release, under load. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { PROGRAM_VERSION } from '../../src/base/constants.ts';
import { outputOf, run } from '../cli/setup.ts';
import { assertFeaturesStored, SMALL_MESSAGES, writeFeatures } from '../cluster/newest-features.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { PREVIOUS_RELEASE, releasedServer } from '../support/released.ts';
import { assertNothingLost, createContexts, Writers } from '../support/retrying.ts';

const PREVIOUS = releasedServer(PREVIOUS_RELEASE);

// Of four nodes, one has no replica of a context.
const cluster = await ClusterProcesses.create(4, SMALL_MESSAGES);
after(() => cluster.stop());
const [a, b, c, d] = [cluster.node(0), cluster.node(1), cluster.node(2), cluster.node(3)];
for (const node of [a, b]) node.start({}, PREVIOUS);
for (const node of [c, d]) node.start();
await cluster.ready();

test('an operator tells the nodes apart by their versions, at any node', async () => {
  const expected = ['0.6.0', '0.6.0', PROGRAM_VERSION, PROGRAM_VERSION];
  assert.notEqual(PROGRAM_VERSION, '0.6.0');
  for (const { url } of [a, d]) {
    await until('the versions', async () => {
      const nodes = (await call(`${url}/v1/cluster`)).json['nodes'] as { version: string }[];
      return nodes.every(({ version }, i) => version === expected[i]);
    });
  }
  const shown = outputOf(await run(['cluster', 'status', '--url', a.url]));
  assert.deepEqual(shown.match(/(?<=^node-\d .* )\d+\.\d+\.\d+$/gm), expected);
});

test('nodes of each version serve the reads of the other', async () => {
  for (let i = 0; i < 24; i++) {
    const chat = createClient({ baseUrl: cluster.node(i % 4).url }).context(`c${i}`);
    await chat.append(['needle', 'straw'].map((content) => ({ role: 'user', content })));
    const seqs = (await chat.find('needle')).map(({ seq }) => seq);
    assert.deepEqual(seqs, [1]);
  }
});

test('a mixed cluster stores all features, can go back, and loses no write', async (t) => {
  const urls = cluster.nodes.map(({ url }) => url);
  const writers = new Writers(urls, await createContexts(a.url, 'load', 4), 100);
  t.after(() => writers.stop());
  await writeFeatures(a.url, 'previous');
  await writeFeatures(c.url, 'current');

  await c.restart('SIGTERM', {}, PREVIOUS);
  await assertFeaturesStored(c.url, 'current');

  for (const node of [a, b, c]) await node.restart('SIGTERM');
  await writers.stop();
  assert.deepEqual(writers.totals().failures, []);
  await assertFeaturesStored(a.url, 'previous');
  for (const url of urls) await assertNothingLost(writers, url);
});
