/** The calls that a full disk accepts, for cold conversations. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { before, test } from 'node:test';
import { backup } from '../../../cli/src/backup/backup.ts';
import { restoreCommand } from '../../../src/admin/index.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { call, until } from '../../support/processes.ts';
import { COLD_KINDS, COOLING, Kinds, untilCold } from './kinds.ts';

/** No disk has so much free, and nothing that returns cools again. */
const FULL = { FASTPACA_DISK_SOFT_FREE_BYTES: String(2 ** 50), FASTPACA_COLD_AFTER_MS: '0' };
const DELETED = ['compacted', 'edited', 'file', 'trimmed'];

const { cluster, postgres } = await startArchivedCluster(1, COOLING);
const node = cluster.node(0);
const kinds = new Kinds('acme');

async function errorOf(method: string, path: string): Promise<unknown> {
  const headers = { 'fastpaca-tenant': 'acme' };
  return (await call(`${node.url}/v1/contexts/${path}`, method, undefined, headers)).json['error'];
}

before(async () => {
  await kinds.create(node);
  await untilCold([node], COLD_KINDS);
  await node.restart('SIGTERM', FULL);
});

test('a delete leaves a conversation cold, and reaches the tables of the archive', async () => {
  for (const id of DELETED) await kinds.send(node, `DELETE /contexts/${id}`);
  const deleted = `SELECT FROM contexts WHERE status = 'tombstoned' AND tombstoned_at IS NOT NULL`;
  // One kind was deleted before it cooled.
  await until('the flush', async () => (await postgres.query(deleted)).length > DELETED.length);
  await node.restart('SIGTERM', FULL);
  await untilCold([node], COLD_KINDS);
});

test('a backup restores the deleted conversations with the same answers', async () => {
  const folder = join(cluster.dir, 'backup');
  await backup({ urls: [node.url], apiKey: '', folder });
  const restored = await cluster.add('restored');
  const off = { FASTPACA_ARCHIVER_ENABLED: 'false', DATABASE_URL: '', FASTPACA_COLD_AFTER_MS: '' };
  assert.equal((await restoreCommand(folder, { ...restored.env, ...off })).err, '');
  await restored.startReady(off);
  assert.deepEqual(await kinds.answers(restored), await kinds.answers(node));
});

test('only an erasure brings a conversation back', async () => {
  assert.equal(await errorOf('POST', 'file/undelete'), 'read_only');
  assert.equal(await errorOf('DELETE', 'fork/messages/1'), 'read_only');
  await kinds.send(node, 'DELETE /contexts/fork/messages/1?erase=true');
  await kinds.send(node, 'DELETE /contexts/keyed?purge=true&keep_id=true');
  await untilCold([node], COLD_KINDS - 2);
});
