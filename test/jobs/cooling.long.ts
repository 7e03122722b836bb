/** Cold conversations on a real node, with a Postgres that is down, damaged, rolled back or turned off. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import pg from 'pg';
import { writeImages } from '../../archiver/images/writer.ts';
import { newHeader } from '../../src/contexts/index.ts';
import { Agent, startAgentModel, untilRows } from '../archiver/traffic.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { call, until } from '../support/processes.ts';

const { cluster, postgres } = await startArchivedCluster(1, {
  FASTPACA_COLD_AFTER_MS: '1000',
  FASTPACA_UPSTREAM_URL: await startAgentModel(),
});
const node = cluster.node(0);

const api = (path: string, method = 'GET', body?: object) =>
  call(`${node.url}/v1${path}`, method, body);
const say = (id: string, content = 'Hello') =>
  api(`/contexts/${id}/messages`, 'POST', { create: true, message: { role: 'user', content } });
const read = (id: string) => api(`/contexts/${id}/messages`);
const imagesOf = async (id: string): Promise<number[]> => {
  const sql = 'SELECT image::float8 FROM fastpaca_images WHERE context_id = $1 ORDER BY 1';
  return (await postgres.query(sql, [id])).map(({ image }) => image);
};
const jobSays = (reason: RegExp) =>
  until(`the job to say ${reason}`, async () => reason.test((await api('/cluster/jobs')).text));

/** All have their image once two later contexts have had their turn. The rows leave after the grace. */
async function allCold(): Promise<void> {
  for (const id of [randomUUID(), randomUUID()]) {
    await say(id);
    await until('an image', async () => (await imagesOf(id)).length > 0);
  }
  const metrics = async () => (await call(`${node.url}/metrics`)).text;
  await until('the rows to leave', async () => /^fastpaca_contexts_hot 0$/m.test(await metrics()));
}

async function assertUnavailable(id: string, cause: RegExp): Promise<void> {
  const write = await say(id);
  assert.equal(write.json['outcome'], 'not_applied');
  for (const { status, json } of [write, await read(id), await api(`/contexts/${id}/context`)]) {
    assert.deepEqual([status, json['error']], [503, 'archive_unavailable']);
    assert.match(String(json['message']), cause);
  }
}

const [ann, bob] = [new Agent(node.url, 'ann'), new Agent(node.url, 'bob')];
for (const agent of [ann, bob]) await agent.refund();
for (const id of ['kept', 'damaged', 'erased', 'purged', 'again']) await say(id, 'A secret');
await api('/contexts/erased/messages/1', 'DELETE');
await until('the flush', async () => (await api('/contexts/again')).json['archived_seq'] === 1);
await allCold();

const chatsOf = async (name: string): Promise<number> =>
  JSON.parse((await api(`/contexts?metadata.user_id=${name}`)).text).contexts.length;

test('a program goes on in its cold conversation', async () => {
  await ann.refund();
  assert.equal(await chatsOf('ann'), 1);
});

test('without Postgres, content is unavailable, and bills, purges and programs go on', async () => {
  const bill = (await api('/costs?by=context')).text;
  await postgres.stop('crash');
  await assertUnavailable('kept', /Postgres/);
  assert.equal((await api('/contexts/kept')).json['last_seq'], 1);
  assert.equal((await api('/costs?by=context')).text, bill);
  assert.equal((await api('/contexts/purged?purge=true', 'DELETE')).status, 202);
  await bob.refund();
  assert.equal(await chatsOf('bob'), 2);
  await postgres.run();
  await until('the content', async () => (await read('kept')).text.includes('A secret'));
  await until(
    'the purge',
    async () => (await api('/contexts/purged?purge=true', 'DELETE')).status === 204,
  );
  assert.deepEqual(await imagesOf('purged'), []);
});

test('other bytes are never served', async () => {
  await postgres.query(`UPDATE fastpaca_image_pages SET bytes = (SELECT bytes FROM fastpaca_image_pages WHERE context_id = 'kept')
    WHERE context_id = 'damaged'`);
  await assertUnavailable('damaged', /"damaged" is cold.*has other bytes/);
  const listed: { id: string }[] = JSON.parse(
    (await api('/contexts?include=preview')).text,
  ).contexts;
  assert.deepEqual(
    listed.filter((entry) => !('preview' in entry)).map(({ id }) => id),
    ['damaged'],
  );
});

test('an erasure that makes no version deletes the image, and a late write does not bring it back', async (t) => {
  const [image = assert.fail()] = await imagesOf('erased');
  assert.equal((await api('/contexts/erased/messages/1?erase=true', 'DELETE')).json['version'], 2);
  await until('the erasure', async () => !(await imagesOf('erased')).includes(image));
  const client = new pg.Client(postgres.url);
  t.after(() => client.end());
  await client.connect();
  const late = (context: string, version: number) => ({
    context,
    image,
    header: { ...newHeader(0), version },
    marks: [],
    rows: [],
  });
  assert.deepEqual(await writeImages(client, [late('erased', 2), late('purged', 1)]), []);
});

test('an outdated image goes after a day, unless a header names it', async () => {
  await say('again');
  await allCold();
  const [, current] = await imagesOf('again');
  await postgres.query(`UPDATE fastpaca_images SET outdated_at = now() - interval '25 hours'`);
  await node.restart('SIGTERM');
  await untilRows(
    postgres,
    `SELECT image::float8 FROM fastpaca_images WHERE context_id = 'again'`,
    [[current]],
  );
  assert.equal((await read('kept')).status, 200);
});

test('a node without its archive says so', async () => {
  await node.restart('SIGTERM', { FASTPACA_ARCHIVER_ENABLED: 'false' });
  await assertUnavailable('kept', /archive is off/);
});

test('nothing leaves for another database', async () => {
  await postgres.query('CREATE DATABASE other');
  await node.restart('SIGTERM', { DATABASE_URL: postgres.url.replace(/postgres$/, 'other') });
  await say('new');
  await jobSays(/the database has no archive, but this cluster has had one/);
  await assertUnavailable('kept', /cannot use the archive.*A retry does not help/);
  assert.equal((await api('/contexts/new')).json['archived_seq'], 0);
});

test('an erasure waits for the right database', async () => {
  const purge = async () => (await api('/contexts/again?purge=true', 'DELETE')).status;
  await until(
    'the erasure to end or wait',
    async () => (await purge()) === 204 || (await node.log()).includes('erasure_waits'),
    60_000,
  );
  await node.restart('SIGTERM', { FASTPACA_COLD_AFTER_MS: '0' });
  await until('the erasure', async () => (await purge()) === 204);
  assert.deepEqual(await imagesOf('again'), []);
});

test('nothing leaves after a rollback, until the operator accepts the loss', async () => {
  await until('the flush', async () => (await api('/contexts/new')).json['archived_seq'] === 1);
  await say('newer');
  await node.kill('SIGTERM');
  await postgres.query(
    `DELETE FROM contexts WHERE id = 'new'; UPDATE fastpaca_positions SET term = 0, count = 0`,
  );
  await node.startReady();
  await jobSays(/the archive has gone back/);
  assert.deepEqual(await imagesOf('newer'), []);
  await postgres.query(
    'DELETE FROM fastpaca_newest_images; UPDATE fastpaca_archive SET loss_accepted_at = now()',
  );
  const goesOn = async () => (await imagesOf('newer')).length > 0;
  await until('cooling to go on', goesOn, undefined, () => node.logTail());
  await until('the repaired one to cool', async () => (await imagesOf('new')).length > 0);
  const salvaged = /context_salvaged.*"damaged"/;
  await until('the damaged one to be named', async () => salvaged.test(await node.log()));
  assert.match((await read('damaged')).text, /A secret/);
});

test('rows that were deleted in SQL are written again before their conversation leaves', async () => {
  await node.restart('SIGTERM', { FASTPACA_COLD_AFTER_MS: '0' });
  const ids = ['no-row', 'no-messages'];
  for (const id of ids) {
    await say(id);
    await until('the flush', async () => (await api(`/contexts/${id}`)).json['archived_seq'] === 1);
  }
  await postgres.query(`DELETE FROM contexts WHERE id = 'no-row'`);
  await postgres.query('DELETE FROM messages WHERE context_id = ANY($1)', [ids]);
  await node.restart('SIGTERM');
  const archived = 'SELECT FROM messages JOIN contexts c ON c.id = context_id WHERE c.id = ANY($1)';
  await until('the rows', async () => (await postgres.query(archived, [ids])).length === 2);
  await until('the image', async () => (await imagesOf('no-row')).length > 0);
});

test('a locked conversation stays on the node, and holds up no flush', async (t) => {
  await node.restart('SIGTERM', { FASTPACA_COLD_AFTER_MS: '0' });
  const isArchived = async (id: string) =>
    (await api(`/contexts/${id}`)).json['archived_seq'] === 1;
  await say('locked');
  await until('the flush', () => isArchived('locked'));
  const analyst = new pg.Client(postgres.url);
  await analyst.connect();
  t.after(() => analyst.end());
  await analyst.query(`BEGIN; SELECT FROM contexts WHERE id = 'locked' FOR UPDATE`);
  await node.restart('SIGTERM');
  await jobSays(/Postgres does not take some conversations/);
  await say('beside');
  await until('the flush', () => isArchived('beside'));
  assert.doesNotMatch(await node.log(), /archive_rows_missing.*"locked"/);
});
