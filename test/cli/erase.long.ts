/** `fastpaca erase` on a node with keys and tenants, and the note of `export --all`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { serve } from '../support/http-server.ts';
import { startCluster } from '../support/processes.ts';
import { outputOf, run } from './setup.ts';
import {
  acme,
  assertRefused,
  cli,
  contentOf,
  inTenant,
  OPERATOR,
  output,
} from './tenants-setup.ts';

test('erase refuses what could erase more or less than was meant', async () => {
  const before = await contentOf(acme);
  for (const [line, reason] of [
    ['--yes', /pass --metadata or --prefix/],
    ['--yes --prefix=', /is empty/],
    ['--yes --prefix t --metadata user_id=', /is empty/],
    ['--yes --prefix t --prefix u', /given twice/],
    ['--yes -m user_id=u-1 -m user_id=u-17', /given twice/],
    ['--yes --prefix t u-1', /too many arguments/],
    ['--prefix t', /needs --yes/],
  ] as const) {
    await assertRefused('acme', `erase ${line}`, reason, 2);
  }
  await assertRefused('reader', 'erase --yes --prefix t', /lacks the right "write"/);
  await assertRefused('support', 'erase --yes --prefix e', /covers no conversation/);
  await assertRefused('support', 'erase --yes -m user_id=u-17', /has single ids/);
  assert.deepEqual(await contentOf(acme), before);
});

test('erase waits, names what it erased, and spares other users and tenants', async () => {
  const globex = inTenant('globex');
  for (const client of [acme, globex]) {
    await client.context('deleted').update({ metadata: { user_id: 'u-17' } });
    await client.deleteContext('deleted');
  }
  assert.match((await cli(OPERATOR, 'erase -m user_id=u-17 -y')).err, /pass --tenant NAME/);
  assert.equal(
    await output(OPERATOR, 'erase --metadata user_id=u-17 --tenant acme --yes'),
    'chat\ndeleted\nErased 2 conversations with user_id=u-17 in the tenant acme from all replicas and the archive.\n',
  );
  assert.deepEqual(await acme.deleteContext('chat', { purge: true }), { status: 'done' });
  assert.match(await output('acme', 'erase -m user_id=u-17 -y'), /^There are no conversations/);
  assert.match((await cli('acme', 'erase --prefix t-* -y')).err, /ordinary character/);
  await acme.context('empty').update({ metadata: { a: 1, b: 2 } });
  for (const filters of ['--prefix t -m a=1', '-m a=1 -m b=0', '-m a=0 -m b=2']) {
    assert.match(await output('acme', `erase ${filters} -y`), /^There are no/);
  }
  assert.deepEqual(JSON.parse(await output('support', 'erase --prefix t --yes --json')), {
    conversations: 2,
    ids: ['t-1', 't-2'],
    status: 'done',
  });
  assert.deepEqual(
    (await contentOf(acme)).map(({ id }) => id),
    ['empty', 'u-1'],
  );
  assert.match(await output('writer', 'erase -m user_id=u-17 -y'), /^Erased 1 conversation with/);
  assert.equal((await contentOf(globex)).length, 2);
});

test('export --all says that it leaves out tenants, unless it acts in one', async () => {
  assert.match((await cli(OPERATOR, 'export --all')).err, /tenants.*left out.*--tenant NAME/);
  assert.equal((await cli(OPERATOR, 'export --all --tenant globex')).err, '');
  assert.equal((await cli('reader', 'export --all')).err, '');
});

test('erase confirms an earlier erasure that it has waited for', async (t) => {
  const { url } = (await startCluster(1)).node(0);
  const pending = [{ status: 'purging', purged: 0, contexts: 0 }];
  const through = await serve(t, async ({ method = 'GET', url: path }, response) => {
    const purging = method === 'DELETE' && pending.pop();
    const answer = purging
      ? Response.json(purging, { status: 202 })
      : await fetch(`${url}${path}`, { method });
    response.writeHead(answer.status, { 'content-type': 'application/json' });
    response.end(await answer.text());
  });
  const ended = await run(['erase', '-m', 'user_id=u-17', '-y', '--url', through]);
  assert.match(outputOf(ended), /^An earlier erasure is now complete/);
  assert.doesNotMatch(ended.err, /--metadata|--tenant/);
});
