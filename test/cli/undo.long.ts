/** `fastpaca undelete` and `fastpaca restore` with the filters of `fastpaca erase`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '../../sdk/src/index.ts';
import { until } from '../support/processes.ts';
import { acme, assertRefused, cli, idsIn, inTenant, OPERATOR, output } from './tenants-setup.ts';

const globex = inTenant('globex');
const nobody = inTenant(undefined);
const idsOf = async (client: Client, query: Parameters<Client['contexts']>[0]) =>
  (await Array.fromAsync(client.contexts(query))).map(({ id }) => id);
const deleted = (client: Client) => idsOf(client, { status: 'tombstoned' });

async function create(client: Client, id: string, metadata: Record<string, unknown>) {
  await client.context(id, { metadata }).append({ role: 'user', content: id });
}

test('undelete takes filters and a time, and spares what was deleted before', async () => {
  for (const id of ['d/old', 'd/1', 'd/2', 'e/1']) await create(acme, id, { user_id: 7 });
  await create(acme, 'd/other', { user_id: 8 });
  await create(globex, 'd/1', { user_id: 7 });
  await acme.deleteContext('d/old');
  const since = new Date(Date.parse((await acme.context('d/old').info()).updated_at) + 1);
  await until('the next millisecond', async () => Date.now() > since.getTime());
  for (const id of ['d/1', 'd/2', 'e/1', 'd/other']) await acme.deleteContext(id);
  await globex.deleteContext('d/1');
  // Neither is a deletion.
  await acme.deleteContext('d/old');
  const body = { input_tokens: 9, version: 1, model: 'gpt-5' };
  await acme.request({ method: 'POST', path: '/contexts/d%2Fold/usage', body });

  const line = `undelete -m user_id=7 --prefix d/ --since ${since.toISOString()}`;
  await assertRefused('acme', line, /matching: d\/1, d\/2\n.*needs --yes/, 2);
  const { code, out, err } = await cli('acme', `${line} --yes`);
  assert.equal(code, 0, err);
  assert.match(err, /skipping 1 conversation deleted before/);
  assert.match(out, /^Undeleted 2 conversations with user_id=7 and the prefix d\/ in the tenant/m);
  assert.deepEqual(await deleted(acme), ['d/old', 'd/other', 'e/1']);
  await assertRefused('acme', `${line} --yes`, /no deleted conversation .*'fastpaca restore'/);
  await assertRefused(OPERATOR, 'undelete --since 1h -y', /pass --tenant NAME/);

  const rest = await output(OPERATOR, 'undelete --tenant acme --since 1h --yes --json');
  assert.deepEqual(idsIn(rest).toSorted(), ['d/old', 'd/other', 'e/1']);
  assert.deepEqual([await deleted(acme), await deleted(globex)], [[], ['d/1']]);
  await assertRefused('writer', 'undelete --since 1h -y', /lacks the right "read"/);
  assert.equal(await output('writer', 'undelete d/1'), 'd/1 is active.\n');
  assert.equal(await output('acme', 'undelete d/1'), 'd/1 is active, with 1 message.\n');
});

test('undelete and restore refuse filters that could select more than was meant', async () => {
  for (const [line, reason] of [
    ['undelete -y', /pass ids/],
    ['undelete -y chat --since 1h', /not both/],
    ['undelete -y --prefix=', /is empty/],
    ['undelete -y --since soon', /such as 30m/],
    ['restore saved -y -m user_id=', /is empty/],
    ['restore saved -y --prefix a --prefix b', /given twice/],
    ['restore saved -y -m a=1 --context chat', /cannot be used with/],
    ['restore saved -y -m a=1 --trial', /for a whole cluster/],
  ] as const) {
    await assertRefused(OPERATOR, line, reason, 2);
  }
});

test('restore matches metadata as a listing does, in one tenant, and overwrites nothing', async () => {
  const many = Object.fromEntries(Array.from({ length: 64 }, (_, i) => [`f${i}`, i]));
  const saved = {
    'r/number': { user_id: 9, vip: true },
    'r/text': { user_id: '9' },
    'r/deleted': { user_id: 9 },
    'r/kept': { user_id: 9 },
    'r/list': { user_id: [9] },
    'r/late': { ...many, user_id: 9 },
    'r/other': { user_id: 90 },
  };
  for (const [id, metadata] of Object.entries(saved)) await create(acme, id, metadata);
  for (const client of [globex, nobody]) await create(client, 'r/text', { user_id: 9 });
  await acme.deleteContext('r/deleted');
  const listed = await idsOf(acme, { metadata: { user_id: 9 } });
  await output(OPERATOR, 'backup saved');
  await acme.context('r/kept').append({ role: 'user', content: 'later' });
  for (const client of [acme, globex, nobody]) {
    for (const id of await idsOf(client, { prefix: 'r/' })) {
      if (id !== 'r/kept') await client.deleteContext(id, { purge: true });
    }
  }

  const line = 'restore saved --tenant acme -m user_id=9';
  await assertRefused(OPERATOR, line, /matching: r\/deleted, .*\n.*needs --yes/, 2);
  await assertRefused(
    OPERATOR,
    `${line} -m vip=false -y`,
    /no conversation with user_id=9 and vip/,
  );
  await assertRefused(OPERATOR, `${line} --prefix x -y`, /no conversation/);
  assert.match(await output(OPERATOR, `${line} -m vip=true -y`), /^r\/number is.*\nRestored 1 /);
  assert.match(await output(OPERATOR, `${line} -y`), /Restored 2 .* Left 2 existing/);
  assert.match(await output(OPERATOR, `${line} -y`), /Restored 0 .* Left 4 existing/);
  assert.deepEqual(await idsOf(acme, { prefix: 'r/' }), listed);
  assert.equal((await acme.context('r/kept').info()).message_count, 2);
  assert.deepEqual(await idsOf(nobody, { prefix: 'r/' }), []);

  const { out, err } = await cli(OPERATOR, 'restore saved -m user_id=9 -y --json');
  assert.deepEqual(idsIn(out), ['r/text']);
  assert.match(err, /tenants are left out/);
  assert.deepEqual(await idsOf(globex, { prefix: 'r/' }), []);
});
