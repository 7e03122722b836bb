/** Authors and owners in a real Postgres: through cooling, backups, a salvage and a lost erasure. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { test } from 'node:test';
import { backup } from '../../cli/src/backup/backup.ts';
import { BackupFolder } from '../../src/admin/backup-folder.ts';
import { restoreCommand } from '../../src/admin/index.ts';
import { startArchivedCluster } from '../support/archive/archived-cluster.ts';
import { queryOnce } from '../support/postgres/postgres.ts';
import { call, until, type NodeProcess } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { checkOutRelease, PREVIOUS_RELEASE } from '../support/released.ts';
import { untilRows } from './traffic.ts';

const { cluster, postgres } = await startArchivedCluster(1, {
  FASTPACA_TAIL_KEEP: '2',
  FASTPACA_UPSTREAM_URL: 'echo',
  FASTPACA_ARCHIVE_GRACE_MS: '0',
  FASTPACA_COLD_AFTER_MS: '1000',
});
const source = cluster.node(0);
const restored = await cluster.add('restored');
const folder = join(cluster.dir, 'backup');
/** No digest or number has these by chance. */
const [ADA, BOB, CYD] = ['ada~1', 'bob~2', 'cyd~3'];

async function send(method: string, path: string, body?: object, person?: string) {
  const headers = person === undefined ? {} : { 'fastpaca-user': person };
  const answer = await call(`${source.url}/v1/contexts/${path}`, method, body, headers);
  assert.ok(answer.status < 300, `${method} ${path}: ${answer.text}`);
  return answer;
}

const said = (person: string) => ({ role: 'user', content: `heron of ${person}` });

async function say(id: string, ...people: string[]): Promise<void> {
  const create = { policy: { strategy: 'last_n', config: { limit: 2 } } };
  for (const person of people)
    await send('POST', `${id}/messages`, { create, message: said(person) }, person);
}

/** As the gateway leaves a room: it is shared, and its metadata no longer names the first speaker. */
async function share(id: string, first: string, ...others: string[]): Promise<void> {
  const body = { model: 'echo', user: first, messages: [said(first)] };
  const answer = await call(`${source.url}/v1/chat/completions`, 'POST', body, {
    'fastpaca-context': id,
  });
  assert.equal(answer.status, 200, answer.text);
  await say(id, ...others);
  const { json } = await send('GET', id);
  assert.deepEqual([json['shared'], json['metadata']], [true, {}]);
}

const erase = (person: string, { url } = source) =>
  until(`the erasure of ${person}`, async () => {
    const { status, text } = await call(`${url}/v1/contexts?purge=true&user=${person}`, 'DELETE');
    assert.ok(status < 300, text);
    return status === 204;
  });

const untilCold = (count: number) =>
  until('cooling', async () => {
    // A listing by time brings the counts up to date.
    await call(`${source.url}/v1/contexts?order=updated_at`);
    return (await call(`${source.url}/metrics`)).text.includes(`contexts_cold ${count}\n`);
  });

const untilAuthors = (id: string, authors: (string | null)[]) =>
  untilRows(
    postgres,
    `SELECT array_agg(author ORDER BY seq) FROM transcripts WHERE context_id = '${id}'`,
    [[authors]],
  );

const untilLabels = (id: string, ...labels: (string | null)[]) =>
  untilRows(postgres, `SELECT user_id, app FROM context_labels WHERE plain_id = '${id}'`, [labels]);

/** The tables with her id, as text or as bytes. */
async function tablesWith(person: string, url = postgres.url): Promise<string[]> {
  const own = 'SELECT tablename AS name FROM pg_tables WHERE schemaname = current_schema()';
  const pattern = `${person}|${Buffer.from(person).toString('hex')}`;
  const found = [];
  for (const { name } of await queryOnce<{ name: string }>(url, own)) {
    const rows = await queryOnce(url, `SELECT FROM ${name} t WHERE t::text ~ $1`, [pattern]);
    if (rows.length > 0) found.push(name);
  }
  return found;
}

/** Runs a statement for each table that a rollback takes back to before the erasure of Cyd. */
async function inLostRoom(sql: (table: string, own: string) => string): Promise<void> {
  const ids = { contexts: 'id', fastpaca_labels: 'context_id', messages: 'context_id' };
  for (const [table, id] of Object.entries(ids))
    await postgres.query(sql(table, `WHERE ${id} = 'lost'`));
}

async function sharesOf(person: string, { url }: NodeProcess): Promise<string[]> {
  const { json } = await call(`${url}/v1/contexts?user=${person}`);
  const contexts = json['contexts'] as { id: string; share: string }[];
  return contexts.map(({ id, share: taken }) => `${id} ${taken}`).toSorted();
}

test('SQL follows authors, edits and erasures, and the owner until others write', async () => {
  await say('edited', 'dan', 'dan');
  await untilLabels('edited', 'dan', null);
  await send('POST', 'edited/messages', { message: { role: 'assistant', content: 'Yes' } });
  await untilAuthors('edited', ['dan', 'dan', null]);
  await send('PUT', 'edited/messages/1', { message: said('eve~5') }, 'eve~5');
  await untilRows(postgres, `SELECT author FROM transcripts WHERE text LIKE '%eve~5%'`, [['dan']]);
  await say('edited', 'fay');
  await untilLabels('edited', null, null);
  await send('DELETE', 'edited/messages/1?erase=true');
  await until('the erasure', async () => !(await send('GET', 'edited')).json['erasing']);
  assert.deepEqual(await tablesWith('eve~5'), []);
});

test('SQL and the search keep owner and application after a PUT', async () => {
  await send('PUT', 'titled', { metadata: { user_id: ADA, app: 'shop' } });
  await say('titled', ADA, BOB);
  await send('PUT', 'titled', { metadata: { title: 'Refund' } });
  await untilRows(postgres, `SELECT id FROM contexts WHERE metadata ? 'title'`, [['titled']]);
  await untilLabels('titled', ADA, 'shop');
  const found = async (query: string) => {
    const { json } = await call(`${source.url}/v1/search?q=heron&${query}`);
    return (json['results'] as { context: string }[]).map(({ context }) => context).join();
  };
  await until('the index', async () => (await found('metadata.title=Refund')) === 'titled,titled');
  assert.equal(await found('metadata.app=shop'), 'titled,titled');
  assert.equal(await found('metadata.app=shop&prefix=tit'), 'titled,titled');
  assert.equal(await found('metadata.app=other'), '');
  assert.equal(await found('metadata.app=shop&metadata.title=shop'), '');
});

test('after a restore, an erasure takes the same of cold and trimmed conversations', async () => {
  await share('cold', ADA, BOB, ADA, BOB);
  await share('salvaged', ADA, BOB);
  await share('lost', CYD, BOB);
  await untilAuthors('lost', [CYD, CYD, BOB]);
  await postgres.query('CREATE SCHEMA former');
  await inLostRoom((table, own) => `CREATE TABLE former.${table} AS SELECT * FROM ${table} ${own}`);
  await erase(CYD);
  await untilCold(5);
  await source.restart('SIGTERM', { FASTPACA_COLD_AFTER_MS: '0' });
  await say('trimmed', BOB, ADA, BOB, BOB, BOB);
  await until('the trim', async () => (await send('GET', 'trimmed')).json['trimmed_seq'] === 3);
  await backup({ urls: [source.url], apiKey: '', folder });
  const saved = await Array.fromAsync((await BackupFolder.open(folder)).rows(0));
  assert.ok(saved.some(({ table }) => table === 'fence'));

  await postgres.query('CREATE DATABASE filled');
  const DATABASE_URL = postgres.url.replace(/postgres$/, 'filled');
  assert.equal((await restoreCommand(folder, { ...restored.env, DATABASE_URL })).err, '');
  const all = 'SELECT context_id, seq, author, user_id, app FROM transcripts ORDER BY 1, 2';
  assert.deepEqual(await queryOnce(DATABASE_URL, all), await postgres.query(all));
  await restored.startReady({ DATABASE_URL, FASTPACA_COLD_AFTER_MS: '0' });
  const shares = ['cold part', 'salvaged part', 'titled whole', 'trimmed part'];
  assert.deepEqual([await sharesOf(ADA, source), await sharesOf(ADA, restored)], [shares, shares]);
  await erase(ADA, restored);
  assert.deepEqual(await tablesWith(ADA, DATABASE_URL), []);
  const images = `SELECT context_id FROM fastpaca_images WHERE context_id IN ('cold', 'titled')`;
  assert.deepEqual(await queryOnce(DATABASE_URL, images), []);
  const left = `SELECT count(*)::int FROM transcripts WHERE author = '${BOB}'`;
  assert.deepEqual(await queryOnce(DATABASE_URL, left), [{ count: 8 }]);
  await restored.kill('SIGKILL');
});

test('the previous release refuses such a backup, and such a data directory', async () => {
  const paths = ['src', 'raft', 'archiver', 'console', 'cli', 'sdk'];
  const program = relative(ROOT, join(checkOutRelease(paths, PREVIOUS_RELEASE), 'cli/fastpaca.js'));
  const refusal = /the cluster uses \w+ format \d+, this program speaks up to/;
  const run = (args: string[], env = {}) => execute(program, args, { cwd: cluster.dir, env });
  assert.match((await run(['restore', folder, '--trial'])).err, refusal);
  const { code, out, err } = await run(['start'], restored.env);
  assert.notEqual(code, 0);
  assert.match(out + err, refusal);
});

test('a salvage keeps authors, and a repair repeats an erasure in a room that is lost', async () => {
  await inLostRoom((table, own) => `DELETE FROM ${table} ${own}`);
  // A rollback fires no trigger. One would have the backfill write the context before the repair.
  const noTriggers = 'SET LOCAL session_replication_role = replica';
  await inLostRoom((table) => `${noTriggers}; INSERT INTO ${table} TABLE former.${table}`);
  await postgres.query(`DELETE FROM fastpaca_images WHERE context_id IN ('salvaged', 'lost')`);
  assert.deepEqual(await tablesWith(CYD), ['messages']);

  await postgres.query('UPDATE fastpaca_archive SET loss_accepted_at = now()');
  const done = 'SELECT FROM fastpaca_repairs NATURAL JOIN fastpaca_archive HAVING count(*) = 256';
  await until('the repair', async () => (await postgres.query(done)).length > 0, 60_000);
  const authorsIn = async (id: string): Promise<string[]> => {
    const { json } = await send('GET', `${id}/messages`);
    return (json['messages'] as { author: string }[]).map(({ author }) => author);
  };
  assert.deepEqual(await authorsIn('lost'), [BOB]);
  assert.deepEqual(await tablesWith(CYD), []);
  assert.deepEqual(await authorsIn('salvaged'), [ADA, ADA, BOB]);
  await erase(ADA);
  await untilAuthors('salvaged', [BOB]);
  assert.deepEqual(await tablesWith(ADA), []);
});

test("the changelog's query lists the answer that follows an erased question", async () => {
  const sql = /```sql\n(SELECT DISTINCT t\.[^`]+);/.exec(
    readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8'),
  )?.[1];
  await say('moderated', 'eve~4');
  await send('POST', 'moderated/messages', { message: { role: 'assistant', content: 'For Eve' } });
  await send('DELETE', 'moderated/messages/1?erase=true');
  const found = `SELECT text FROM (${sql}) AS found WHERE context_id = 'moderated'`;
  await untilRows(postgres, found, [['For Eve']]);
});
