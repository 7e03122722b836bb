/** Resident memory of a real node does not follow the size of its data. Figures: bench/memory.ts. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { call, ClusterProcesses } from '../support/processes.ts';

const hasFfi = Number.parseInt(process.versions.node) >= 26;
const skip = (process.platform !== 'linux' || !hasFfi) && 'needs Linux and node:ffi';

test('a node reads its tables without mapping them', { skip }, async (t) => {
  const cluster = await ClusterProcesses.start(1);
  t.after(() => cluster.stop());
  const [node] = cluster.nodes;
  assert.ok(node);
  await call(`${node.url}/v1/contexts/chat`, 'PUT', {});
  // LevelDB turns its log into a table when it opens.
  await node.kill('SIGTERM');
  node.start();
  await node.ready();
  assert.equal((await call(`${node.url}/v1/contexts/chat`)).status, 200);
  assert.ok(readdirSync(join(node.dir, 'db')).some((name) => name.endsWith('.ldb')));
  assert.equal(readFileSync(`/proc/${node.pid}/maps`, 'latin1').includes('.ldb'), false);
  assert.doesNotMatch(await node.log(), /Warning/);
});
