/** Costs, given times and large texts in a backup; costs in pages, and after clear and purge. */
import assert from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { openDatabase } from '../../src/storage/database.ts';
import { Space, tableRange } from '../../src/storage/disk-format.ts';
import { call, startCluster, until, type NodeProcess } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { ask, assertLarge, DATED, LARGE, TIMES, timesOf } from './stored-samples.ts';

const chatOf = ({ url }: NodeProcess, id = 'chat') => createClient({ baseUrl: url }).context(id);

/** The contexts that have rows in the table `cost` of a stopped node. */
async function contextsWithCosts({ dir }: NodeProcess): Promise<string[]> {
  const file = (await readdir(dir, { recursive: true })).find((name) => name.endsWith('CURRENT'));
  const db = await openDatabase(join(dir, dirname(file ?? '')), { createIfMissing: false });
  const keys = await db
    .keys()
    .all()
    .finally(() => db.close());
  const { gte: prefix } = tableRange(0, 0, 'cost');
  const ids = keys
    .filter((key) => key[0] === Space.state && key[prefix.length - 1] === prefix.at(-1))
    .map((key) => Buffer.from(key).toString('utf8', prefix.length, key.indexOf(0, prefix.length)));
  return [...new Set(ids)];
}

test('a backup has costs, given times and large texts; clear and purge delete costs', async (t) => {
  const cluster = await startCluster(1, {}, t);
  const node = cluster.node(0);
  for (const id of ['chat', 'chat', 'chat', 'cleared', 'purged']) await ask(node, id);
  const chat = chatOf(node);
  const all = await chat.costs();
  assert.deepEqual(
    all.calls.map(({ cause }) => cause),
    ['first', null, null],
  );
  assert.equal(all.total.missed_tokens, 1500);
  const cursor = (await chat.costs({ limit: 2 })).next_cursor ?? '';
  assert.deepEqual(await chat.costs({ cursor }), { ...all, calls: all.calls.slice(2) });
  await assert.rejects(chat.costs({ cursor: 'x' }), /must be the next_cursor/);
  assert.equal((await (await chat.fork('fork')).costs()).total.calls, 0);

  for (const [id, messages] of Object.entries({ dated: DATED, large: [LARGE] })) {
    await call(`${node.url}/v1/contexts/${id}/messages`, 'POST', { create: true, messages });
  }
  const restored = await cluster.add('restored');
  for (const args of [
    ['backup', 'saved', '--url', node.url],
    ['restore', 'saved'],
  ]) {
    const options = { cwd: cluster.dir, env: restored.env };
    const { code, err } = await execute('cli/fastpaca.js', args, options);
    assert.equal(code, 0, err);
  }
  await restored.startReady();
  assert.deepEqual(await chatOf(restored).costs(), all);
  assert.deepEqual(await timesOf(restored, 'dated'), TIMES);
  await assertLarge(restored, 'large');

  for (const path of ['cleared?purge=true&keep_id=true', 'purged?purge=true']) {
    const url = `${node.url}/v1/contexts/${path}`;
    await until(path, async () => (await call(url, 'DELETE')).status === 204);
  }
  assert.equal((await chatOf(node, 'cleared').costs()).total.calls, 0);
  await assert.rejects(chatOf(node, 'purged').costs(), { code: 'context_not_found' });
  await node.kill('SIGTERM');
  assert.deepEqual(await contextsWithCosts(node), ['chat']);
});
