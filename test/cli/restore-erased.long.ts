/** `fastpaca restore` into a running cluster that has erased people since the backup. */
import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { serve } from '../support/http-server.ts';
import { queryOnce } from '../support/postgres/postgres.ts';
import { call, until } from '../support/processes.ts';
import { execute } from '../support/programs.ts';
import { outputOf } from './setup.ts';

const { cluster, postgres } = await startArchivedCluster(1, { FASTPACA_TAIL_KEEP: '2' });
const node = cluster.node(0);
const { url } = node;

const cli = (line: string) =>
  execute('cli/fastpaca.js', line.split(' '), { cwd: cluster.dir, env: { FASTPACA_URL: url } });
const output = async (line: string) => outputOf(await cli(line));

async function send(method: string, path: string, body?: object, headers = {}) {
  const response = await fetch(`${url}/v1/contexts${path}`, {
    method,
    headers: { ...headers, ...(body && { 'content-type': 'application/json' }) },
    body: body ? JSON.stringify(body) : null,
  });
  return { status: response.status, text: await response.text() };
}

/** A question of `user`, and an answer that names nobody. */
async function ask(id: string, user: string, words: string, headers = {}): Promise<void> {
  const question = { create: {}, message: { role: 'user', content: words } };
  const answer = { message: { role: 'assistant', content: `Re ${words}` } };
  await send('POST', `/${id}/messages`, question, { ...headers, 'fastpaca-user': user });
  assert.equal((await send('POST', `/${id}/messages`, answer, headers)).status, 201);
}

const erase = (filter: string, headers = {}) =>
  until(`the erasure of ${filter}`, async () => {
    return (await send('DELETE', `?purge=true&${filter}`, undefined, headers)).status === 204;
  });

/** The planted words in all that the conversation has or had; null if it is not found. */
async function wordsIn(id: string, headers = {}): Promise<string[] | null> {
  const answer = await send('GET', `/${id}/messages?include=all`, undefined, headers);
  return answer.status === 404 ? null : [...new Set(answer.text.match(/[A-Z]{3,}-[A-Z0-9]+/g))];
}

async function assertOnNoDisk(word: string): Promise<void> {
  const entries = await readdir(node.dir, { recursive: true, withFileTypes: true });
  for (const entry of entries.filter((each) => each.isFile() && each.name !== 'ballast')) {
    const bytes = await readFile(join(entry.parentPath, entry.name)).catch(() => Buffer.of());
    assert.ok(!bytes.includes(word), `${entry.name} has ${word}`);
  }
  const rows = await queryOnce(postgres.url, 'SELECT to_jsonb(m)::text AS row FROM messages m');
  assert.ok(!JSON.stringify(rows).includes(word));
}

const ACME = { 'fastpaca-tenant': 'acme' };
await ask('a-own', 'adalovelace', 'ADA-OWN');
await ask('a-own', 'adalovelace', 'ACME-OWN', ACME);
await ask('a-room', 'bob', 'BOB-1');
await ask('a-room', 'adalovelace', 'ADA-FORMER');
const edit = { message: { role: 'user', content: 'ADA-EDITED' } };
await send('PUT', '/a-room/messages/3', edit, { 'fastpaca-user': 'adalovelace' });
await ask('a-room', 'adalovelace', `ADA-LARGE ${'x'.repeat(300_000)}`);
await ask('a-room', 'bob', 'BOB-2');
await ask('s1-chat', 'sam', 'SAM-1');
await ask('s2-chat', 'sam', 'SAM-2');
for (const id of ['claim', 'check', 'last']) {
  await ask(`race-${id}`, 'bob', 'BOB-1');
  await ask(`race-${id}`, id, `RACE-${id.toUpperCase()}`);
  await ask(`own-${id}`, `owner-${id}`, `OWNER-${id.toUpperCase()}`);
}
await send('PUT', '/labelled', { metadata: { user_id: 'adalovelace' } });
await output('backup monday');

test('she stays erased, even if the store had nothing of her by then', async () => {
  await erase('prefix=a-');
  await erase('prefix=a-', ACME);
  await erase('user=adalovelace');
  await node.restart('SIGTERM');
  const { code, out, err } = await cli('restore monday --prefix a-');
  assert.equal(code, 0, err);
  assert.match(err, /"a-own" belongs to a person who was erased .* --user/);
  assert.match(out, /^a-room is restored, with 4 messages\. Left out 4 messages of people/m);
  assert.match(out, /^Left out 1 conversation of erased people, and their part of 1 more/m);
  assert.deepEqual(await wordsIn('a-room'), ['BOB-1', 'BOB-2']);
  assert.equal(await wordsIn('a-own'), null);
  await until('the archive', async () =>
    (await send('GET', '/a-room')).text.includes('"archived_seq":8'),
  );
  for (const word of ['ADA-', 'adalovelace']) await assertOnNoDisk(word);
  await ask('a-room', 'bob', 'BOB-3');

  await output('restore monday --tenant acme');
  assert.deepEqual(await wordsIn('a-own', ACME), ['ACME-OWN']);
});

test('no other selection brings her back', async () => {
  const named = await cli('restore monday --context a-own --as copy');
  assert.deepEqual([named.code, await wordsIn('copy')], [1, null]);
  const { err } = await cli('restore monday --metadata user_id=adalovelace --yes');
  assert.match(err, /"labelled" belongs to a person who was erased/);
  const line = JSON.parse(await output('restore monday --context a-room --as copy --json'));
  assert.deepEqual(line, { id: 'copy', status: 'restored', message_count: 4, erased_count: 4 });
  await erase('prefix=a-');
  await output('restore monday --user bob --prefix a- --yes');
  for (const id of ['copy', 'a-room']) assert.deepEqual(await wordsIn(id), ['BOB-1', 'BOB-2']);
});

test('what she wrote after her erasure returns', async () => {
  await ask('a-room', 'adalovelace', 'ADA-NEW');
  await ask('a-new', 'adalovelace', 'ADA-NEW');
  await output('backup tuesday');
  await erase('prefix=a-');
  assert.doesNotMatch(await output('restore tuesday --context a-room a-new'), /erased/);
  assert.deepEqual(await wordsIn('a-room'), ['BOB-1', 'BOB-2', 'ADA-NEW']);
  assert.deepEqual(await wordsIn('a-new'), ['ADA-NEW']);
});

test('an erasure within a prefix leaves out only that, until --user undoes it', async () => {
  await erase('user=sam&prefix=s1-');
  await erase('prefix=s');
  await cli('restore monday --context s1-chat s2-chat');
  assert.deepEqual([await wordsIn('s1-chat'), await wordsIn('s2-chat')], [null, ['SAM-2']]);
  await output('restore monday --user sam --yes');
  assert.deepEqual(await wordsIn('s1-chat'), ['SAM-1']);
  await erase('prefix=s1-');
  await output('restore monday --context s1-chat');
});

/** The calls of a restore: the first lookup, the claim, the check, and the last step. */
for (const [before, callNumber] of Object.entries({ claim: 2, check: 3, last: 4 })) {
  test(`an erasure just before the ${before} of a restore wins`, async (t) => {
    let [calls, person] = [0, ''];
    const proxy = await serve(t, async (request, response) => {
      const body = await text(request);
      if (body !== '' && ++calls === callNumber) await erase(`user=${person}`);
      const answer = await call(url + request.url, request.method, body || undefined);
      response.writeHead(answer.status, { 'content-type': 'application/json' }).end(answer.text);
    });
    await erase(`prefix=race-${before}`);
    await erase(`prefix=own-${before}`);
    person = before;
    await output(`restore monday --context race-${before} --url ${proxy}`);
    assert.deepEqual(await wordsIn(`race-${before}`), ['BOB-1']);
    [calls, person] = [0, `owner-${before}`];
    const { err } = await cli(`restore monday --context own-${before} --url ${proxy}`);
    assert.match(err, /belongs to a person who was erased/);
    for (const word of ['RACE', 'OWNER']) await assertOnNoDisk(`${word}-${before.toUpperCase()}`);
  });
}

test('a cluster that is restored from a backup remembers her', async () => {
  await erase('user=adalovelace');
  await output('backup wednesday');
  await node.kill('SIGTERM');
  node.env['FASTPACA_ARCHIVER_ENABLED'] = 'false';
  node.env['FASTPACA_RAFT_DATA_DIR'] = join(cluster.dir, 'restored');
  outputOf(
    await execute('cli/fastpaca.js', ['restore', 'wednesday'], { cwd: cluster.dir, env: node.env }),
  );
  await node.startReady();
  const { err } = await cli('restore monday --context a-own --as other');
  assert.match(err, /belongs to a person who was erased/);
});
