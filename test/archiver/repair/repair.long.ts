/** A real node whose archive goes back to an earlier copy of itself. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { startArchivedCluster } from '../../support/archive/archived-cluster.ts';
import { queryOnce } from '../../support/postgres/postgres.ts';
import { call, until } from '../../support/processes.ts';
import { execute } from '../../support/programs.ts';

const COOLING = { FASTPACA_COLD_AFTER_MS: '1000' };
const { cluster, postgres } = await startArchivedCluster(1, { FASTPACA_TAIL_KEEP: '2' });
const node = cluster.node(0);
const DATABASE_URL = postgres.url.replace(/postgres$/, 'earlier');

const has = async (rows: string, url = DATABASE_URL): Promise<boolean> =>
  (await queryOnce(url, `SELECT FROM ${rows}`)).length > 0;

async function send(method: string, path: string, body?: object) {
  const answer = await call(`${node.url}/v1/contexts/${path}`, method, body);
  assert.ok(answer.status < 300, `${method} ${path}: ${answer.text}`);
  return answer;
}

const said = (content: string) => ({ role: 'user', content });
const say = (id: string, content: string, count = 1) =>
  send('POST', `${id}/messages`, {
    create: true,
    messages: Array.from({ length: count }, () => said(content)),
  });
const purge = (id: string, query = '') =>
  until(
    `the purge of ${id}`,
    async () => (await send('DELETE', `${id}?purge=true${query}`)).status === 204,
  );

async function fastpaca(...args: string[]): Promise<void> {
  const options = { cwd: cluster.dir, env: { FASTPACA_URL: node.url } };
  const { code, err } = await execute('cli/fastpaca.js', args, options);
  assert.equal(code, 0, err);
}

const untilCold = (count: number) =>
  until(`${count} cold conversations`, async () => {
    const { text } = await call(`${node.url}/metrics`);
    return text.includes(`fastpaca_contexts_cold ${count}\n`);
  });

async function writeBeforeTheCopy(): Promise<void> {
  for (const id of ['kept', 'restored', 'continued', 'lost']) await say(id, 'early');
  await say('edited', 'early', 2);
  // Its only image has the version of its erasure.
  await say('spared', 'early', 2);
  await send('DELETE', 'spared/messages/1?erase=true');
  await fastpaca('backup', 'saved');
  for (const id of ['purged', 'repeated', 'erased', 'restored']) await say(id, 'secret');
  await say('cleared', 'secret', 9);
  await send('POST', 'cleared/usage', { version: 9, input_tokens: 90 });
  await send('DELETE', 'erased/messages/1');
  await node.restart('SIGTERM', COOLING);
  await untilCold(10);
}

async function writeAfterTheCopy(): Promise<void> {
  await say('new', 'late', 300);
  await send('POST', 'new/usage', { version: 300, input_tokens: 900 });
  await say('continued', 'late');
  await send('PUT', 'edited/messages/1', { message: said('late') });
  await send('DELETE', 'edited/messages/2');
  await send('POST', 'edited/compact', { replacement: [said('summary')] });
  await send('DELETE', 'erased/messages/1?erase=true');
  await Promise.all([
    purge('purged'),
    purge('repeated'),
    purge('restored'),
    purge('cleared', '&keep_id=true'),
  ]);
  await fastpaca('restore', 'saved', '--context', 'restored');
  await until('the erasure', async () => !(await send('GET', 'erased')).json['erasing']);
  await until('the flush', async () => (await send('GET', 'restored')).json['archived_seq'] === 1);
  // Rows leave the node, so the copy needs an operator.
  await until('the trim', async () => (await send('GET', 'cleared')).json['trimmed_seq'] === 7);
}

await writeBeforeTheCopy();
await node.kill('SIGTERM');
await postgres.query('CREATE DATABASE earlier TEMPLATE postgres');
await node.startReady({ FASTPACA_COLD_AFTER_MS: '0' });
await writeAfterTheCopy();
await node.restart('SIGTERM', {
  DATABASE_URL,
  FASTPACA_COLD_AFTER_MS: '0',
});

test('the copy is not changed before the loss is accepted', async () => {
  const jobs = async () => (await call(`${node.url}/v1/cluster/jobs`)).text;
  const isRefused = async () => (await jobs()).includes('the archive has gone back');
  await until('the refusal', isRefused, undefined, jobs);
  assert.equal(await has(`messages WHERE context_id = 'repeated'`), true);
  assert.equal(await has(`contexts WHERE id = 'new'`), false);
});

test('meanwhile a search answers unless it would show text that the nodes have given up', async () => {
  const search = async (query: string) => {
    const { status, text } = await call(`${node.url}/v1/search?q=${query}`);
    return status === 200 ? (text.match(/"snippet"/g)?.length ?? 0) : status;
  };
  for (const id of ['purged', 'repeated', 'restored', 'cleared'])
    assert.equal(await search(`secret&prefix=${id}`), 503, id);
  assert.equal(await search('secret'), 503);
  assert.equal(await search('early&prefix=edited'), 503);
  for (const id of ['kept', 'continued', 'spared'])
    assert.equal(await search(`early&prefix=${id}`), 1, id);
  assert.equal(await search('nowhere'), 0);
});

test('an accepted loss is repaired, and rows that the nodes do not know stay', async () => {
  await queryOnce(
    DATABASE_URL,
    `INSERT INTO contexts (id, status, version, config_revision, last_seq) VALUES ('unknown', 'active', 0, 0, 0);
    DELETE FROM messages WHERE context_id = 'kept';
    -- A current row hides that the last message is missing.
    UPDATE contexts SET version = 2, last_seq = 2 WHERE id = 'continued';
    DELETE FROM fastpaca_images WHERE context_id = 'lost';
    UPDATE fastpaca_archive SET loss_accepted_at = now()`,
  );
  const isDone = () => has(`fastpaca_repairs HAVING count(*) = ${GROUP_COUNT}`);
  await until('the repair', isDone, 60_000, () => node.log());
  await until('the words', async () => !(await has('fastpaca_unindexed')));
  for (const rows of [
    `messages t WHERE role <> ''`,
    // With their skeletons, by which a later erasure finds the answers to an erased question.
    `messages t WHERE role = ''`,
    'message_words t',
    'compactions t',
    'calls t',
    'context_labels t',
    `fastpaca_image_pages t WHERE context_id <> 'lost'`,
  ]) {
    const query = `SELECT to_jsonb(t) AS row FROM ${rows} ORDER BY 1`;
    const expected = await postgres.query(query);
    assert.notDeepEqual(expected, []);
    assert.deepEqual(await queryOnce(DATABASE_URL, query), expected);
  }
  assert.equal(await has(`contexts WHERE id = 'unknown' AND status = 'active'`), true);
  const complaints = (await node.log()).match(
    /(context_(lost|salvaged)|archive_(rejected|incomplete|repair_failed)).*/g,
  );
  assert.match(complaints?.join('\n') ?? '', /^context_salvaged.*"lost".*$/);
});

test('the adoption of an archive that has lost one chat of 300 writes only that chat', async (t) => {
  const query = (sql: string) => queryOnce(DATABASE_URL, sql);
  await Promise.all(
    Array.from({ length: 10 }, async (_, first) => {
      for (let i = first; i < 300; i += 10) await say(`many-${i}`, 'plenty', 2);
    }),
  );
  const isComplete = () => has(`messages WHERE context_id LIKE 'many-%' HAVING count(*) = 600`);
  for (let i = 0; i < 300; i++) {
    const isArchived = async () => (await send('GET', `many-${i}`)).json['archived_seq'] === 2;
    await until('the flush', isArchived);
  }
  await query(`
    DELETE FROM messages WHERE context_id = 'many-7';
    DELETE FROM contexts WHERE id = 'many-7';
    CREATE TABLE written (id text);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
      INSERT INTO written VALUES (to_jsonb(NEW)->>'id');
      RETURN NULL;
    END $$;
    CREATE TRIGGER note AFTER INSERT OR UPDATE ON contexts FOR EACH ROW EXECUTE FUNCTION note();
    CREATE TRIGGER note AFTER UPDATE ON fastpaca_positions FOR EACH ROW WHEN (OLD.repair IS NOT NULL) EXECUTE FUNCTION note()`);
  assert.equal((await call(`${node.url}/v1/cluster/archive/adopt`, 'POST')).status, 202);
  await until('the chat', isComplete, 60_000, () => node.log());
  await until(
    'the repair',
    async () => !(await has('fastpaca_positions WHERE repair IS NOT NULL')),
  );

  assert.deepEqual(await query(`SELECT id FROM written WHERE id LIKE 'many-%'`), [
    { id: 'many-7' },
  ]);
  assert.equal(await has(`contexts WHERE id = 'unknown'`), false);
  // Each group has one to compare, if it has a context, and one to finish.
  const transactions = (await query('SELECT FROM written WHERE id IS NULL')).length;
  t.diagnostic(`${transactions} transactions`);
  assert.ok(transactions < 2 * GROUP_COUNT, `${transactions} transactions`);
});
