/** Searches of a prefix on a real Postgres: their work does not grow with other users' messages. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import pg from 'pg';
import { prepareArchive } from '../../archiver/migrations.ts';
import { SCANNED_MAX } from '../../archiver/search.ts';
import type { Patterns } from '../../src/queries/index.ts';
import { until } from '../support/processes.ts';
import { openAccess } from '../support/archive/archive-access.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';

/** With the characters that LIKE treats specially. */
const PREFIX = 'a_%\\/';
const OWN = 300;
// A server of its own, whose connections and counters no other test shares.
const database = await PostgresServer.start({ settings: ['autovacuum=off'] });
after(() => database.remove());

const client = new pg.Client({ connectionString: database.url });
await client.connect();
await prepareArchive(client, { migrate: true, clusterId: 'c' });
// Skips the checks of foreign keys.
await client.query('SET session_replication_role = replica');
await client.query(
  `INSERT INTO contexts (id, status, version, config_revision, last_seq)
   SELECT prefix || n, 'active', 10, 1, 10
   FROM unnest($1::text[], $2::int[]) AS users(prefix, count), generate_series(1, count) AS n`,
  [
    [PREFIX, 'ab%\\/', 'z/'],
    [OWN / 10, 1, SCANNED_MAX / 10 + 1],
  ],
);
await client.query(`
  INSERT INTO messages (context_id, seq, version, inserted_at, token_count, parts, body, row_head)
  SELECT id, seq, seq, now(), 1, '[{"text":"some common words"}]', '', ''
  FROM contexts, generate_series(1, 10) AS seq;
  INSERT INTO message_words
  SELECT context_id, seq, to_tsvector('simple', 'some common words') FROM messages`);
await client.end();

async function contextsFound(within: string | Patterns, phrases: readonly string[]) {
  const scope = typeof within === 'string' ? { prefix: within } : { prefix: '', patterns: within };
  const { search, close } = openAccess(database.url);
  const hits = await search.find({ phrases, ...scope, metadata: [], after: null, limit: 1000 });
  await close();
  assert.ok(typeof hits !== 'string', String(hits));
  return hits.map(({ context }) => context);
}

/** Postgres has counted the rows that a connection read once that has ended. */
async function rowsRead(): Promise<number> {
  const others = `SELECT FROM pg_stat_activity
    WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`;
  await until('the connections to end', async () => (await database.query(others)).length === 0);
  const [row] = await database.query(`SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables)
    + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes) AS rows`);
  return Number(row?.['rows']);
}

test('a search of a small prefix reads its own rows, with and without statistics', async () => {
  for (const statement of ['SELECT', 'VACUUM ANALYZE']) {
    await database.query(statement);
    for (const phrases of [['comm'], ['some', 'comm', 'wor']]) {
      const before = await rowsRead();
      assert.equal((await contextsFound(PREFIX, phrases)).length, OWN);
      await until('the statistics', async () => (await rowsRead()) >= before + OWN);
      const read = (await rowsRead()) - before;
      assert.ok(read < 6 * OWN, `${read} rows for ${phrases.join()} after ${statement}`);
    }
  }
});

test('a search of several small patterns reads their own rows', async () => {
  const before = await rowsRead();
  const found = await contextsFound({ prefixes: [PREFIX, 'none/'], ids: ['z/1', 'z/'] }, ['comm']);
  assert.equal(found.length, OWN + 10);
  assert.deepEqual(new Set(found.filter((id) => !id.startsWith(PREFIX))), new Set(['z/1']));
  await until('the statistics', async () => (await rowsRead()) >= before + OWN);
  const read = (await rowsRead()) - before;
  assert.ok(read < 6 * OWN, `${read} rows`);
  assert.deepEqual(await contextsFound({ prefixes: [], ids: [] }, ['comm']), []);
});

test('a search of a large prefix finds only its own messages', async () => {
  await database.query(`UPDATE message_words SET words = 'rare' WHERE seq = 1
    AND context_id IN ('z/1', 'ab%\\/1')`);
  assert.deepEqual(await contextsFound('z/', ['rare']), ['z/1']);
  assert.deepEqual(await contextsFound({ prefixes: ['z/'], ids: ['ab%\\/'] }, ['rare']), ['z/1']);
  const both = await contextsFound({ prefixes: ['z/'], ids: ['ab%\\/1'] }, ['rare']);
  assert.deepEqual(both.toSorted(), ['ab%\\/1', 'z/1']);
});
