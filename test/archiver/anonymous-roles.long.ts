/** The archive in a database that grants every new table to the roles of web requests. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import pg from 'pg';
import { prepareArchive } from '../../archiver/migrations.ts';
import { createTables } from '../../archiver/vectors/schema.ts';
import { pgvectorBin } from '../support/model/embeddings.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';

const ANONYMOUS = ['anon', 'authenticated', 'anonymous', 'web_anon'];
const GRANTEES = [...ANONYMOUS, 'analyst', 'PUBLIC'].join();

const server = await PostgresServer.start({ bin: pgvectorBin() });
await server.query(`
  ${[...ANONYMOUS, 'analyst'].map((role) => `CREATE ROLE ${role};`).join('')}
  CREATE ROLE fastpaca LOGIN; GRANT CREATE ON SCHEMA public TO fastpaca; CREATE EXTENSION vector;
  ALTER DEFAULT PRIVILEGES FOR ROLE fastpaca GRANT ALL ON TABLES TO ${GRANTEES};
  ALTER DEFAULT PRIVILEGES FOR ROLE fastpaca GRANT ALL ON SEQUENCES TO ${GRANTEES}`);
const node = new pg.Client(server.url.replace('postgres@', 'fastpaca@'));
after(() => node.end().then(() => server.remove()));
await node.connect();
await node.query('CREATE TABLE products ()');

async function assertClosed(): Promise<void> {
  const relations = `SELECT relname FROM pg_class
    WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'v', 'm', 'p')`;
  const any = `has_table_privilege($1, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')`;
  for (const role of ANONYMOUS) {
    assert.deepEqual(await server.query(`${relations} AND ${any}`, [role]), [
      { relname: 'products' },
    ]);
  }
  assert.deepEqual(await server.query(`${relations} AND NOT ${any}`, ['analyst']), []);
}

test("a new archive and its vectors are closed to them, but not the operator's table or analyst", async () => {
  await prepareArchive(node, { migrate: true, clusterId: 'c' });
  await assertClosed();
  await node.query(createTables('public'));
  await assertClosed();
});

test('an archive that they could read is closed at the next start, also without migrations', async () => {
  await node.query(`GRANT ALL ON ALL TABLES IN SCHEMA public TO ${GRANTEES}`);
  await prepareArchive(node, { migrate: false, clusterId: 'c' });
  await assertClosed();
});
