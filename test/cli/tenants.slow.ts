/** Tenants in the commands that need a second node or an archive. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterProcesses, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { openDatabase } from '../support/postgres.ts';
import { ACME_IDS, assertRefused, cli, contentOf, cwd, idsIn } from './tenants-setup.ts';
import { inTenant, OPERATOR, output, settings } from './tenants-setup.ts';

test('a backup of the cluster keeps the tenants apart', async (t) => {
  const second = await ClusterProcesses.create(1, settings);
  t.after(() => second.stop());
  const node = second.node(0);
  await output(OPERATOR, 'backup all');
  const restored = await execute('cli/fastpaca.js', ['restore', 'all'], { cwd, env: node.env });
  assert.equal(restored.code, 0, restored.err);
  node.start();
  await node.ready();
  for (const tenant of ['acme', 'globex', undefined]) {
    assert.deepEqual(
      await contentOf(inTenant(tenant, node.url)),
      await contentOf(inTenant(tenant)),
    );
  }
  assert.deepEqual(idsIn(await output('acme', `ls --json --order id --url ${node.url}`)), ACME_IDS);
});

test('search takes each prefix of a key, and erase-tenant clears the archive', async (t) => {
  const database = await openDatabase();
  const archiving = await ClusterProcesses.create(1, {
    ...settings,
    DATABASE_URL: database.url,
    FASTPACA_ARCHIVER_ENABLED: 'true',
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '100',
  });
  t.after(() => archiving.stop().finally(() => database.close()));
  const node = archiving.node(0);
  node.start();
  await node.ready();
  const at = `--url ${node.url}`;
  for (const id of ['t-1', 'u-1', 'hidden']) {
    const context = inTenant('acme', node.url).context(id);
    await context.append([{ role: 'user', content: 'The brakes squeal' }]);
  }
  await output('acme', `export --all --output saved.jsonl ${at}`);
  await until('the index', async () => {
    const { code, out } = await cli('acme', `search brakes --json ${at}`);
    return code === 0 && out.trim().split('\n').length === 3;
  });
  const found = await output('support', `search brakes ${at}`);
  assert.deepEqual(found.match(/^\S+/gm)?.toSorted(), ['ID', 't-1', 'u-1']);

  assert.match(await output(OPERATOR, `erase-tenant acme --yes ${at}`), /^Erased 3 conversations/);
  assert.deepEqual(await database.query('SELECT seq FROM messages'), []);
  await assertRefused('acme', `append t-1 again --create ${at}`, /context_purged/);
  assert.match(
    await output(OPERATOR, `import saved.jsonl --tenant acme-2 ${at}`),
    /3 messages added/,
  );
});
