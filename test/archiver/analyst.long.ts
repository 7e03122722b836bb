/** The role for analysts of docs/analytics.md. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, test } from 'node:test';
import pg from 'pg';
import { prepareArchive } from '../../archiver/migrations.ts';
import { PostgresServer, queryOnce } from '../support/postgres/postgres.ts';
import { ANALYTICS_PAGE, QUESTIONS } from './questions.ts';
import { archiveShop } from './shop.ts';

const server = await PostgresServer.start();
await server.query(
  'CREATE ROLE fastpaca LOGIN; ALTER DATABASE postgres OWNER TO fastpaca; GRANT CREATE ON SCHEMA public TO fastpaca',
);
const urlOf = (role: string): string => server.url.replace('postgres@', `${role}@`);
const node = new pg.Client(urlOf('fastpaca'));
after(() => node.end().then(() => server.remove()));
await node.connect();
await prepareArchive(node, { migrate: true, clusterId: 'c' });
await archiveShop(node, 20);

const block =
  /## A role for analysts.*?```sh\n(.*?)```/s.exec(ANALYTICS_PAGE)?.[1] ?? assert.fail();
execFileSync('bash', ['-c', block], { env: { ...process.env, ADMIN_URL: server.url } });
const ask = (sql: string) => queryOnce(urlOf('analyst'), sql);

test('the analyst can ask every question, and read every view and the tables of later releases', async () => {
  for (const { sql } of QUESTIONS) await ask(sql);
  await node.query('CREATE TABLE later ()');
  const views = await ask(`SELECT viewname FROM pg_views WHERE schemaname = 'public'`);
  for (const name of ['later', ...views.map((view) => view['viewname'])])
    await ask(`TABLE ${name}`);
  assert.notDeepEqual(await ask('TABLE transcripts'), []);
});

test('the analyst can change and lock nothing', async () => {
  const tables = await ask(`SELECT tablename FROM pg_tables WHERE schemaname = 'public'`);
  const harmful = [
    ...tables.flatMap(({ tablename }) => [
      `DELETE FROM ${tablename}`,
      `TRUNCATE ${tablename} CASCADE`,
    ]),
    `UPDATE messages SET role = 'user'`,
    'DELETE FROM current_messages',
    `SELECT fastpaca_remove('{a}', '{1}', '{1}', '{1}')`,
    'ALTER TABLE messages ADD CHECK (seq < 5)',
    'DROP TABLE messages CASCADE',
    'CREATE INDEX ON messages (role)',
    'CREATE TRIGGER own AFTER UPDATE ON messages EXECUTE FUNCTION fastpaca_forget_words()',
    'BEGIN; LOCK messages IN SHARE MODE',
    'BEGIN; LOCK transcripts IN SHARE MODE',
    'SELECT FROM contexts FOR SHARE',
  ];
  for (const sql of harmful) await assert.rejects(ask(sql), { code: '42501' }, sql);
});

test("the analyst's statements and idle transactions have time limits", async () => {
  assert.deepEqual(await ask('SHOW statement_timeout'), [{ statement_timeout: '1min' }]);
  assert.deepEqual(await ask('SHOW idle_in_transaction_session_timeout'), [
    { idle_in_transaction_session_timeout: '10s' },
  ]);
});
