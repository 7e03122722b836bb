/** The archive in a database that grants every new table to the roles of web requests. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import pg from 'pg';
import { prepareArchive } from '../../archiver/migrations.ts';
import { pgvectorBin } from '../support/model/embeddings.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { startCluster, until } from '../support/processes.ts';

const ANONYMOUS = ['anon', 'authenticated', 'anonymous', 'web_anon'];
const GRANTEES = [...ANONYMOUS, 'analyst', 'PUBLIC'].join();

const server = await PostgresServer.start({ bin: pgvectorBin() });
await server.query(`
  ${[...ANONYMOUS, 'analyst'].map((role) => `CREATE ROLE ${role};`).join('')}
  CREATE ROLE fastpaca LOGIN; GRANT CREATE ON SCHEMA public TO fastpaca; CREATE EXTENSION vector;
  ALTER DEFAULT PRIVILEGES FOR ROLE fastpaca GRANT ALL ON TABLES TO ${GRANTEES};
  ALTER DEFAULT PRIVILEGES FOR ROLE fastpaca GRANT ALL ON SEQUENCES TO ${GRANTEES}`);
const urlOf = (role: string): string => server.url.replace('postgres@', `${role}@`);
const node = new pg.Client(urlOf('fastpaca'));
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

test("a new archive and its vectors are closed to them, but not the operator's table or analyst", async (t) => {
  const env = {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: urlOf('fastpaca'),
    FASTPACA_EMBEDDING_MODEL: 'unused',
    FASTPACA_EMBEDDING_URL: 'http://127.0.0.1:1/v1',
  };
  await startCluster(1, env, t);
  const hasVectors = "SELECT WHERE to_regclass('message_vectors') IS NOT NULL";
  await until('the vectors', async () => (await server.query(hasVectors)).length > 0);
  await assertClosed();
});

test('an archive that they could read is closed at the next start, or refused if only its owner can', async (t) => {
  await node.query(`GRANT ALL ON ALL TABLES IN SCHEMA public TO ${GRANTEES}`);
  const clusterId = (await node.query('TABLE fastpaca_archive')).rows[0].cluster_id;
  await server.query('ALTER ROLE analyst LOGIN');
  const other = new pg.Client(urlOf('analyst'));
  t.after(() => other.end());
  await other.connect();
  await assert.rejects(
    prepareArchive(other, { migrate: false, clusterId }),
    /as the owner.*REVOKE ALL ON messages FROM anon CASCADE;/,
  );
  await prepareArchive(node, { migrate: false, clusterId });
  await assertClosed();
  await prepareArchive(other, { migrate: false, clusterId });
});
