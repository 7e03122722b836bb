/** Memory and work of a real node do not follow the size of its data. Figures: bench/scale.ts. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { call, ClusterProcesses } from '../support/processes.ts';

const hasFfi = Number.parseInt(process.versions.node) >= 26;
const skip = (process.platform !== 'linux' || !hasFfi) && 'needs Linux and node:ffi';

test('a node reads its tables without mapping or compacting them', { skip }, async (t) => {
  const cluster = await ClusterProcesses.start(1);
  t.after(() => cluster.stop());
  const [node] = cluster.nodes;
  assert.ok(node);
  // LevelDB turns its log into a table when it opens.
  for (let tables = 0; tables < 2; tables++) {
    for (const id of ['chat', 'a', 'b', 'c', 'd']) {
      await call(`${node.url}/v1/contexts/${id}`, 'PUT', { token_budget: 1000 + tables });
    }
    await node.kill('SIGTERM');
    node.start();
    await node.ready();
  }
  assert.equal((await call(`${node.url}/v1/contexts/chat`)).status, 200);
  assert.ok(readdirSync(join(node.dir, 'db')).some((name) => name.endsWith('.ldb')));
  assert.equal(readFileSync(`/proc/${node.pid}/maps`, 'latin1').includes('.ldb'), false);
  assert.doesNotMatch(await node.log(), /Warning/);
  if (process.arch !== 'x64') return;
  // Each miss passes both tables. LevelDB would compact a small one after 100.
  for (let i = 0; i < 300; i++) {
    assert.equal((await call(`${node.url}/v1/contexts/absent-${i}`)).status, 404);
  }
  await node.kill('SIGTERM');
  assert.equal(readdirSync(join(node.dir, 'db')).filter((name) => name.endsWith('.ldb')).length, 2);
  assert.doesNotMatch(readFileSync(join(node.dir, 'db/LOG'), 'latin1'), /Compacting|Moved/);
});
