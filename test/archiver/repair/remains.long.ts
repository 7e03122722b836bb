/** Copies of erased content in Postgres: its statistics, the table of words and its index. */
import assert from 'node:assert/strict';
import { after, describe, test, type TestContext } from 'node:test';
import pg from 'pg';
import { splitRow } from '../../../archiver/archived-rows.ts';
import { IndexCleaner } from '../../../archiver/index-cleaner.ts';
import { stopSampling } from '../../../archiver/no-content-in-statistics.ts';
import { writeBatch } from '../../../archiver/writer.ts';
import { decodeMessageRow, erasedRow } from '../../../src/contexts/index.ts';
import { prepareArchive } from '../../../archiver/migrations.ts';
import { openAccess } from '../../support/archive/archive-access.ts';
import { until } from '../../support/processes.ts';
import { checkOutRelease, RELEASES } from '../../support/released.ts';
import { KeptLog, MemoryBacklog } from '../../support/archive/memory-archive.ts';
import { PostgresServer } from '../../support/postgres/postgres.ts';
import { append, created, user } from '../../support/contexts-fixture.ts';
import { renderMessage } from '../../../src/queries/index.ts';

const WORD = 'zebrafinch';
const SETUP = { migrate: true, clusterId: 'c' };
/** All that a change of a column's type could lose or rewrite. */
const DEFINITIONS = `
SELECT relname, relfilenode, relacl::text, reloptions, pg_get_viewdef(c.oid) AS view,
  (SELECT array_agg((attname, attstorage, attcompression, col_description(c.oid, attnum))::text ORDER BY attnum)
    FROM pg_attribute WHERE attrelid = c.oid) AS columns,
  (SELECT array_agg((pg_get_triggerdef(oid), tgenabled)::text ORDER BY tgname) FROM pg_trigger WHERE tgrelid = c.oid) AS triggers
FROM pg_class c WHERE relnamespace = 'public'::regnamespace ORDER BY relname`;

let databases = 0;

const server = await PostgresServer.start({
  bin: process.env['POSTGRES_BIN'],
  settings: ['autovacuum=off', 'fsync=off'],
});
after(() => server.remove());
await server.query('CREATE ROLE owner LOGIN');

function slice(context: string, word: string, count: number) {
  const source = new MemoryBacklog();
  source.create(context, { metadataText: Buffer.from(`{"user":"${word}"}`), model: word });
  for (let i = 0; i < count; i++) {
    source.append(context, {
      role: word,
      idText: `"${word}${i}"`,
      partsText: `[{"type":"text","text":"${word} ${word}${i}"}]`,
      metadataText: `{"about":"${word}"}`,
    });
  }
  return { context, ...source.stored(context), removed: [], next: null };
}

/** A database whose owner is no superuser, with the contexts `gone` and `stays`. */
async function openArchive(t: TestContext, program = { prepareArchive, writeBatch }) {
  const name = `archive_${++databases}`;
  await server.query(`CREATE DATABASE ${name} OWNER owner`);
  const urlOf = (role: string) => `postgres://${role}@127.0.0.1:${server.port}/${name}`;
  const connect = async (role: string) => {
    const client = new pg.Client(urlOf(role));
    t.after(() => client.end());
    await client.connect();
    return client;
  };
  const [owner, superuser] = [await connect('owner'), await connect('postgres')];
  const log = new KeptLog();
  const { search, erase, pools, close } = openAccess(urlOf('owner'), { log });
  t.after(close);
  /** Each stands for a node. */
  const openCleaner = (options: { waitMs?: number } = {}) => {
    const cleaner = new IndexCleaner({ pool: pools.writes, log, ...options });
    t.after(() => cleaner.close());
    return cleaner;
  };
  const cleanIndex = () => erase('words').then(() => openCleaner().clean());
  const has = async (rows: string) =>
    (await superuser.query(`SELECT FROM ${rows}`)).rows.length > 0;
  const write = async (...slices: Parameters<typeof writeBatch>[1]) => {
    assert.equal((await program.writeBatch(owner, slices)).rejected.size, 0);
    // The indexer is of this version, and needs its schema.
    if (program.prepareArchive !== prepareArchive) await prepareArchive(owner, SETUP);
    search.index();
    await until('the words', async () => !(await has('fastpaca_unindexed')));
  };
  const isSampled = () =>
    has(`pg_stats s WHERE s::text ~ '${WORD}|${Buffer.from(WORD).toString('hex')}'`);
  const isIndexed = async () => {
    await superuser.query('CHECKPOINT');
    const file = `pg_read_binary_file(pg_relation_filepath('message_words_words'))`;
    return has(`${file} f WHERE position('${WORD}' IN f) > 0`);
  };
  await program.prepareArchive(owner, SETUP);
  await write(slice('gone', WORD, 50), slice('stays', 'other', 50));
  const archive = { owner, superuser, pools, search, erase, log, openCleaner, cleanIndex };
  return { ...archive, connect, has, write, isSampled, isIndexed };
}

describe('statistics of content', () => {
  for (const release of [RELEASES[1], RELEASES[4]]) {
    for (const role of ['owner', 'superuser'] as const) {
      test(`from ${release} are deleted by the ${role}, and not taken again`, async (t) => {
        const dir = checkOutRelease(['archiver', 'src', 'raft'], release);
        const released = {
          ...(await import(`${dir}/archiver/migrations.ts`)),
          ...(await import(`${dir}/archiver/writer.ts`)),
        };
        const archive = await openArchive(t, released);
        const { owner, log } = archive;
        await owner.query(`
          CREATE VIEW "Own view" WITH (security_barrier) AS SELECT * FROM messages JOIN message_words USING (context_id, seq);
          GRANT SELECT ON "Own view", current_messages TO PUBLIC;
          CREATE INDEX ON contexts USING gin (metadata);
          ALTER TABLE messages ALTER body SET STORAGE EXTERNAL, ALTER parts SET COMPRESSION pglz;
          ANALYZE contexts, messages, message_words`);
        assert.equal(await archive.isSampled(), true);
        const definitions = (await owner.query(DEFINITIONS)).rows;

        assert.equal(await stopSampling(archive[role], { migrate: true, log }), true);
        assert.deepEqual(log.lines, []);
        assert.equal(await archive.isSampled(), false);
        assert.deepEqual((await owner.query(DEFINITIONS)).rows, definitions);

        await released.prepareArchive(owner, SETUP);
        assert.equal((await released.writeBatch(owner, [slice('new', WORD, 9)])).rowsInserted, 9);
        await archive.superuser.query('ANALYZE');
        assert.equal(await archive.isSampled(), false);
      });
    }
  }

  test('are turned off by one of several nodes that start at once', async (t) => {
    const { owner, connect, log, isSampled } = await openArchive(t);
    await owner.query('ANALYZE contexts, messages, message_words');
    const nodes = [owner, await connect('owner'), await connect('owner')];
    const settled = await Promise.all(nodes.map((n) => stopSampling(n, { migrate: true, log })));
    assert.ok(settled.includes(true));
    assert.equal(await isSampled(), false);
  });

  test('wait for a later try while a query uses the tables', async (t) => {
    const { owner, connect, log, isSampled } = await openArchive(t);
    await owner.query('ANALYZE contexts, messages, message_words');
    const analyst = await connect('owner');
    await analyst.query('BEGIN; SELECT FROM current_messages');
    assert.equal(await stopSampling(owner, { migrate: true, log }), false);
    await analyst.query('COMMIT');
    assert.equal(await stopSampling(owner, { migrate: true, log }), true);
    assert.equal(await isSampled(), false);
  });

  test('stay on, with a warning, if they cannot or may not be deleted', async (t) => {
    const { owner, superuser, erase, log, isSampled } = await openArchive(t);
    await superuser.query('ANALYZE; CREATE VIEW foreign_view AS SELECT parts FROM messages');
    for (const migrate of [false, true]) await stopSampling(owner, { migrate, log });
    assert.match(JSON.stringify(log.lines), /MIGRATE_ON_BOOT.*statistics_kept.*foreign_view/);
    await erase('context', { context: 'gone' });
    await superuser.query('ANALYZE');
    assert.equal(await isSampled(), false);
  });
});

describe('the index of words', () => {
  test('is rebuilt without erased words, also by two nodes at once', async (t) => {
    const { erase, search, openCleaner, cleanIndex, log, isIndexed, superuser } =
      await openArchive(t);
    await superuser.query('VACUUM');
    await erase('context', { context: 'gone' });
    await superuser.query('VACUUM');
    assert.equal(await isIndexed(), true);
    await Promise.all([cleanIndex(), openCleaner().clean()]);
    await until('the rebuild', async () => !(await isIndexed()));
    const query = { phrases: ['other'], prefix: '', metadata: [], after: null, limit: 100 };
    assert.equal((await search.find(query)).length, 50);
    assert.deepEqual(log.lines, []);
  });

  test('is rebuilt after an older transaction, which does not hold up the erasure', async (t) => {
    const { erase, openCleaner, connect, isIndexed } = await openArchive(t);
    const cleaner = openCleaner({ waitMs: 300 });
    const dump = await connect('postgres');
    await dump.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
    await erase('context', { context: 'gone' });
    await cleaner.clean();
    assert.equal(await isIndexed(), true);
    await dump.query('COMMIT');
    await until('the rebuild', async () => !(await isIndexed()));
  });

  test('is rebuilt by another node if the one that erased stops first', async (t) => {
    const { erase, openCleaner, connect, isIndexed, has } = await openArchive(t);
    const dump = await connect('postgres');
    await dump.query('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
    const stopping = openCleaner({ waitMs: 0 });
    await erase('context', { context: 'gone' });
    await erase('words');
    await stopping.clean();
    await stopping.close();
    await dump.query('COMMIT');
    assert.equal(await isIndexed(), true);
    await openCleaner().resume();
    await until('the rebuild', async () => !(await has('fastpaca_reindex')));
    assert.equal(await isIndexed(), false);
  });

  test('of a large archive is left to the maintenance', async (t) => {
    const { owner, erase, cleanIndex, isIndexed } = await openArchive(t);
    await owner.query(`
      ALTER TABLE message_words ADD filler text, ALTER filler SET STORAGE EXTERNAL;
      UPDATE message_words SET filler = repeat('x', 200000)`);
    await erase('context', { context: 'gone' });
    await cleanIndex();
    assert.equal(await isIndexed(), true);
  });

  test('that the role may not rebuild is reported', async (t) => {
    const { superuser, openCleaner, log } = await openArchive(t);
    await superuser.query('ALTER TABLE message_words OWNER TO postgres');
    await superuser.query('ALTER SCHEMA public OWNER TO postgres');
    const cleaner = openCleaner();
    await cleaner.clean();
    assert.equal(cleaner.job.report().state, 'failing');
    assert.match(JSON.stringify(log.lines), /archive_reindex_failed.*message_words/);
  });
});

describe('the words of a message', () => {
  test('are deleted if a flush wrote its erased row first', async (t) => {
    const { owner, erase, write, has } = await openArchive(t);
    const rows = created();
    rows.run(append([user()]));
    const row = decodeMessageRow(rows.get('message', 'c', 1) ?? assert.fail()) ?? assert.fail();
    await write(slice('c', WORD, 1));
    const messages = [splitRow(1, erasedRow(row), renderMessage, 2)];
    await writeBatch(owner, [{ ...slice('c', WORD, 1), messages }]);
    await erase('messages', { context: 'c', from: 1, upto: 1 });
    assert.equal(await has(`message_words WHERE context_id = 'c'`), false);
  });

  test('are deleted by an edit that leaves no text', async (t) => {
    const { write, has } = await openArchive(t);
    const first = slice('c', WORD, 1);
    await write(first);
    const edit = { partsText: Buffer.from('[{"type":"image"}]'), editedVersion: 2 };
    await write({ ...first, messages: first.messages.map((message) => ({ ...message, ...edit })) });
    assert.equal(await has(`message_words WHERE context_id = 'c'`), false);
  });
});

test('without statistics, a search starts with rare words, or else with its filter', async (t) => {
  const { owner, superuser, pools, search, log, has } = await openArchive(t);
  await stopSampling(owner, { migrate: true, log });
  await owner.query(`
    INSERT INTO contexts (id, status, version, config_revision, last_seq, metadata)
    SELECT n, 'active', 1, 1, 20, jsonb_build_object('user', n, 'app', 'all') FROM generate_series(1, 2000) n;
    INSERT INTO messages (context_id, seq, version, inserted_at, token_count, body, row_head)
    SELECT n, seq, seq, now(), 1, '', '' FROM generate_series(1, 2000) n, generate_series(1, 20) seq;
    INSERT INTO message_words SELECT context_id, seq, to_tsvector('simple', format('common c%ss%sx', context_id, seq))
    FROM messages ON CONFLICT DO NOTHING`);
  await superuser.query('VACUUM ANALYZE');
  const query = t.mock.method(pools.reads, 'query');
  assert.equal(await has(`pg_stats WHERE attname = 'words'`), false);
  for (const [phrase, metadata, hits, byWords] of [
    ['c7s7x', [], 1, true],
    ['c7s7x', [['app', 'all']], 1, true],
    ['common', [['user', '7']], 20, false],
  ] as const) {
    const all = { prefix: '', after: null, limit: 100 };
    assert.equal((await search.find({ phrases: [phrase], metadata, ...all })).length, hits);
    const [text, values]: readonly unknown[] = query.mock.calls.at(-1)?.arguments ?? [];
    assert.ok(Array.isArray(values));
    const plan = JSON.stringify((await owner.query(`EXPLAIN ${String(text)}`, values)).rows);
    assert.equal(plan.includes('message_words_words'), byWords, plan);
  }
});
