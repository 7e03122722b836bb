/** Large texts in a cluster: on every node, from the archive, and after a restore. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { backup } from '../../cli/src/backup.ts';
import { restoreCommand } from '../../src/admin/index.ts';
import { openDatabase } from '../support/postgres.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';

const TEXT = `${'größer "word"\n'.repeat(150_000)}heron`;
const parts = [{ type: 'text', text: TEXT }];
const urlOf = (node: NodeProcess, path = ''): string => `${node.url}/v1/contexts/large${path}`;

async function assertWhole(node: NodeProcess): Promise<void> {
  for (const path of ['/messages', '/tail?limit=1000', '/messages/1', '/context?at_version=1']) {
    const { text } = await call(urlOf(node, path));
    assert.ok(text.includes(JSON.stringify(parts)), `${path}: ${text.slice(0, 200)}`);
  }
  assert.match((await call(urlOf(node, '/find?q=heron&to_seq=1'))).text, /"seq":1,/);
}

test('a large text survives the trimming of its message, and a fork from the archive', async () => {
  const postgres = await openDatabase();
  const cluster = await ClusterProcesses.start(3, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '50',
    FASTPACA_TAIL_KEEP: '1',
  });
  after(() => cluster.stop().finally(() => postgres.close()));
  const node = cluster.node(0);
  await call(urlOf(node, '/messages'), 'POST', { message: { role: 'user', parts }, create: true });
  const messages = Array.from({ length: 300 }, () => ({ role: 'user', content: 'More' }));
  await call(urlOf(node, '/messages'), 'POST', { messages });
  await until('the trim', async () => Number((await call(urlOf(node))).json['trimmed_seq']) > 0);
  for (const each of cluster.nodes) await assertWhole(each);
  assert.equal((await call(urlOf(node, '/fork'), 'POST', { id: 'large-fork' })).status, 201);
  assert.ok((await call(urlOf(node, '-fork/messages/1'))).text.includes(JSON.stringify(parts)));
});

test('a large text is part of a backup', async () => {
  const cluster = await ClusterProcesses.start(1);
  after(() => cluster.stop());
  const [node, folder] = [cluster.node(0), join(cluster.dir, 'backup')];
  await call(urlOf(node, '/messages'), 'POST', { message: { role: 'user', parts }, create: true });
  await backup({ urls: [node.url], apiKey: '', folder });
  const restored = await cluster.add('restored');
  assert.equal((await restoreCommand(folder, restored.env)).code, 0);
  restored.start();
  await restored.ready();
  await assertWhole(restored);
});
