/** An archive that the released version wrote gives the same results after its migration. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { prepareArchive, SCHEMA_VERSION } from '../../archiver/migrations.ts';
import { ArchiveSearch } from '../../archiver/search.ts';
import { until } from '../support/processes.ts';
import { checkOutRelease } from '../support/released.ts';
import { KeptLog, MemoryBacklog } from '../support/memory-archive.ts';
import { type TestDatabase } from '../support/postgres.ts';
import { openTables, sliceOf } from './tables.ts';

type Archiver = typeof import('../../archiver/migrations.ts') &
  typeof import('../../archiver/search.ts') &
  typeof import('../../archiver/writer.ts');

const OPTIONS = { migrate: true, clusterId: 'c' };
const RELATIONS = [
  'contexts',
  'messages',
  'message_words',
  'current_messages',
  'usage_daily',
  'conversations',
  'tool_parts',
  'tool_calls',
  'tool_call_stats',
];

function sampleBatch(prefix: string): Parameters<Archiver['writeBatch']>[1] {
  const source = new MemoryBacklog();
  const sample = readFileSync(
    join(import.meta.dirname, '../../samples/conversations.jsonl'),
    'utf8',
  );
  for (const line of sample.trim().split('\n')) {
    const { id, messages } = JSON.parse(line);
    source.create(prefix + id);
    for (const { role, parts } of messages) {
      source.append(prefix + id, { role, partsText: JSON.stringify(parts) });
    }
  }
  return [...source.contexts.keys()].map((context) => sliceOf(source, context));
}

/** All rows of the tables and views, and the answer of a search. */
async function resultsOf(database: TestDatabase, Search: typeof ArchiveSearch) {
  const config = { postgresUrl: database.url };
  const search = new Search({ config, log: new KeptLog(), random: () => 0.5 });
  try {
    search.index();
    const unindexed = () => database.query('SELECT FROM fastpaca_unindexed');
    await until('the index', async () => (await unindexed()).length === 0);
    const found = await search.find({
      phrases: ['wheel'],
      prefix: '',
      metadata: [],
      after: null,
      limit: 100,
    });
    // Without the one column that was added since.
    const rowsOf = (name: string) =>
      database.query(`SELECT to_jsonb(r) - 'incarnation' FROM ${name} r ORDER BY 1`);
    return { found, rows: await Promise.all(RELATIONS.map(rowsOf)) };
  } finally {
    await search.close();
  }
}

test('an archive of schema 1 is migrated with the same results', async () => {
  const dir = checkOutRelease(['archiver', 'src', 'raft']);
  const modules = ['migrations', 'search', 'writer'].map(
    (name) => import(`${dir}/archiver/${name}.ts`),
  );
  const released: Archiver = Object.assign({}, ...(await Promise.all(modules)));
  const { database, client } = await openTables('c', released.prepareArchive);
  const schema = () => database.query('SELECT max(version) FROM fastpaca_migrations');

  await released.writeBatch(client, sampleBatch(''));
  const before = await resultsOf(database, released.ArchiveSearch);
  assert.deepEqual(await schema(), [{ max: 1 }]);
  assert.ok(before.rows.every((rows) => rows.length > 0));
  assert.match(JSON.stringify(before.found), /wobbling/);

  await prepareArchive(client, OPTIONS);
  assert.deepEqual(await schema(), [{ max: SCHEMA_VERSION }]);
  assert.deepEqual(await resultsOf(database, ArchiveSearch), before);

  assert.deepEqual(await database.query('SELECT * FROM model_call_messages'), []);

  // During a rolling upgrade, released nodes go on starting and writing.
  await released.prepareArchive(client, OPTIONS);
  assert.equal((await released.writeBatch(client, sampleBatch('later-'))).rejected.size, 0);
  assert.match(JSON.stringify((await resultsOf(database, ArchiveSearch)).found), /later-/);
});
