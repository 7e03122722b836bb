/** Each kind of erasure, then the documented maintenance: a real node, Postgres and psql. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import pg from 'pg';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { filesWith } from '../support/postgres/postgres-files.ts';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const PAGE = readFileSync(join(ROOT, 'docs/retention.md'), 'utf8');
const COMMAND = /^psql .*fastpaca-scrub\.sql$/m.exec(PAGE)?.[0] ?? assert.fail('not documented');
const KEY = 'key-of-the-operator';
const GONE = 'zebrafinch';
const KEPT = 'nightheron';
const KINDS = ['context', 'message', 'rewind', 'emptied', 'ttl', 'tenant'];
const MESSAGES = 20;

/** The first is too large for a page and does not compress, so it is readable in a TOAST table. */
function messages(word: string): object[] {
  const noise = createHash('shake256', { outputLength: 9000 }).update(word).digest('base64');
  return Array.from({ length: MESSAGES }, (_, i) => ({
    id: `${word}-${i}`,
    role: 'user',
    parts: [{ type: 'text', text: `${word}${i} ${i === 0 ? noise : ''}` }],
    metadata: { about: word },
  }));
}

/** Tables of the archive, and the statistics, with the word in a row. Bytes print as hex. */
async function tablesWith(postgres: PostgresServer, word: string): Promise<string[]> {
  const tables = await postgres.query<{ name: string }>(`SELECT oid::regclass::text AS name
    FROM pg_class WHERE relkind = 'r' AND (relnamespace = 'public'::regnamespace OR relname ~ '^pg_statistic')`);
  const found: string[] = [];
  for (const { name } of tables) {
    const pattern = `${word}|${Buffer.from(word).toString('hex')}`;
    const rows = await postgres.query(`SELECT FROM ${name} r WHERE r::text ~ '${pattern}'`);
    if (rows.length > 0) found.push(name);
  }
  return found.sort();
}

test('erased content leaves Postgres', async (t) => {
  const postgres = await PostgresServer.start({ bin: process.env['POSTGRES_BIN'] });
  t.after(() => postgres.remove());
  await postgres.query(`CREATE ROLE owner LOGIN; CREATE ROLE stranger LOGIN;
    ALTER DATABASE postgres OWNER TO owner; GRANT CREATE ON SCHEMA public TO owner`);
  const urlOf = (role: string) => postgres.url.replace('postgres@', `${role}@`);
  const cluster = await ClusterProcesses.start(1, {
    FASTPACA_API_KEY: KEY,
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: urlOf('owner'),
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  });
  t.after(() => cluster.stop());
  const api = (method: string, path: string, body?: object) =>
    call(`${cluster.node(0).url}/v1${path}`, method, body, {
      authorization: `Bearer ${KEY}`,
      ...(path.startsWith('/contexts/tenant') && { 'fastpaca-tenant': 'acme' }),
    });
  const change = async (...request: Parameters<typeof api>) => {
    const { status, text } = await api(...request);
    assert.ok(status < 300, text);
  };
  const scrub = (role: string, flags = '') =>
    promisify(execFile)('sh', ['-c', `${COMMAND} ${flags}`], {
      cwd: join(ROOT, 'deploy/postgres'),
      env: { PATH: `${dirname(tool('psql'))}:${process.env['PATH']}`, DATABASE_URL: urlOf(role) },
    });
  const archived = async (rows: string, count: number) =>
    until(rows, async () => (await postgres.query(`SELECT FROM ${rows}`)).length === count);
  // A node is ready before it has made its schema.
  await archived(`pg_tables WHERE tablename = 'message_words'`, 1);

  for (const id of [...KINDS, 'stays']) {
    const word = id === 'stays' ? KEPT : GONE;
    const isPurged = ['context', 'ttl', 'tenant'].includes(id);
    await change('PUT', `/contexts/${id}`, { metadata: { user: isPurged ? word : KEPT } });
    const list = id === 'message' ? messages(word).slice(0, 1) : messages(word);
    await change('POST', `/contexts/${id}/messages`, { messages: list });
  }
  await archived('message_words', KINDS.length * MESSAGES + 1);
  await postgres.query(`CREATE INDEX by_user ON contexts ((metadata->>'user')); ANALYZE`);
  // Leaves content in WAL files that wait for their next use.
  for (let i = 0; i < 4; i++) {
    await postgres.query('UPDATE messages SET version = version');
    await postgres.query('SELECT pg_switch_wal()');
  }
  await postgres.query('CHECKPOINT');

  await t.test('an erasure of any kind empties the tables and the index of words', async () => {
    await change('DELETE', '/contexts/message/messages/1?erase=true');
    await change('POST', '/contexts/rewind/rewind?erase=true', { to_seq: 0 });
    await change('DELETE', '/contexts/emptied?purge=true&keep_id=true');
    await change('PUT', '/contexts/ttl', { ttl_seconds: 1 });
    await until('the ttl', async () => (await api('GET', '/contexts/ttl')).status === 404);
    for (const path of [
      '/contexts/context?purge=true',
      '/contexts/ttl?purge=true',
      '/tenants/acme',
    ])
      await until(path, async () => (await api('DELETE', path)).status === 204);
    for (const id of ['message', 'rewind', 'emptied'])
      await until(id, async () => !(await api('GET', `/contexts/${id}`)).json['erasing']);
    await postgres.query('CHECKPOINT');
    const [index] = await postgres.query(`SELECT pg_relation_filepath('message_words_words') AS f`);
    assert.ok((await filesWith(postgres, KEPT)).includes(index?.['f']));
    assert.ok(!(await filesWith(postgres, GONE)).includes(index?.['f']));
    const sampled = `SELECT tablename FROM pg_stats s WHERE s::text ~ '${GONE}'`;
    assert.deepEqual(await postgres.query(sampled), [{ tablename: 'by_user' }]);
    assert.deepEqual(await tablesWith(postgres, GONE), ['pg_statistic']);
  });

  await t.test('VACUUM leaves it in the files', async () => {
    for (const command of ['VACUUM', 'CHECKPOINT']) await postgres.query(command);
    assert.match((await filesWith(postgres, GONE)).join(), /base\/.*pg_wal\/|pg_wal\/.*base\//);
  });

  await t.test('the maintenance refuses a role that does not own the archive', async () => {
    await assert.rejects(scrub('stranger'), /the role stranger does not own the archive/);
  });

  await t.test('it names an older transaction', async () => {
    const dump = new pg.Client(postgres.url);
    await dump.connect();
    const { rows } = await dump
      .query('BEGIN ISOLATION LEVEL REPEATABLE READ')
      .then(() => dump.query('SELECT pg_backend_pid() AS pid'));
    const refusal = new RegExp(`still kept for .*process ${rows[0].pid}`);
    await assert.rejects(scrub('owner', '--set wait=2s'), refusal).finally(() => dump.end());
  });

  await t.test('for the owner it cleans all but the WAL, and says so', async () => {
    // As an earlier version left them.
    await postgres.query(`INSERT INTO message_words VALUES ('message', 1, '${GONE}')`);
    assert.match((await scrub('owner')).stderr, /^WARNING: the WAL keeps erased content.*\n$/);
    assert.deepEqual(await tablesWith(postgres, GONE), []);
    const folders = (await filesWith(postgres, GONE)).map((path) => dirname(path));
    assert.deepEqual(new Set(folders), new Set(['pg_wal']));
  });

  await t.test('for a superuser it leaves no word in a table, a statistic or a file', async () => {
    assert.deepEqual(await scrub('postgres'), { stdout: '', stderr: '' });
    assert.deepEqual(await tablesWith(postgres, GONE), []);
    assert.deepEqual(await filesWith(postgres, GONE), []);
    assert.notDeepEqual(await filesWith(postgres, KEPT), []);
  });

  await t.test('the node goes on archiving and searching', async () => {
    await change('POST', '/contexts/message/messages', { messages: messages(KEPT) });
    await archived('message_words', 2 * MESSAGES);
    const { text } = await api('GET', `/search?q=${KEPT}19`);
    assert.equal(text.match(/"seq"/g)?.length, 2, text);
  });

  await t.test('it fails while Postgres keeps old WAL', async () => {
    await postgres.query(`SELECT pg_create_physical_replication_slot('standby', true)`);
    await assert.rejects(scrub('postgres', '--set wait=2s'), /keeps old WAL files/);
  });
});
