/** A store without a secret has a key of its own, also after a restore. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { restoreCommand } from '../../src/admin/index.ts';
import { call, startCluster } from '../support/processes.ts';
import { execute } from '../support/programs.ts';

const KEY = 'the-key-of-the-restored-node';

test('a node that was restored without a secret issues tokens', async () => {
  const cluster = await startCluster(1);
  const folder = join(cluster.dir, 'backup');
  const env = { FASTPACA_URL: cluster.node(0).url };
  assert.equal(
    (await execute('cli/fastpaca.js', ['backup', folder], { cwd: cluster.dir, env })).code,
    0,
  );
  const restored = await cluster.add('restored');
  assert.equal((await restoreCommand(folder, restored.env)).code, 0);
  await restored.startReady({ FASTPACA_API_KEY: KEY });
  const asked = { contexts: ['ada/*'], subject: 'ada' };
  const headers = { authorization: `Bearer ${KEY}` };
  const { status, text } = await call(`${restored.url}/v1/tokens`, 'POST', asked, headers);
  assert.equal(status, 201, text);
});
