/** Batches, the schema and reads against a real Postgres. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import pg from 'pg';
import { joinRow, splitRow } from '../../archiver/archived-rows.ts';
import type { ContextSlice } from '../../archiver/backlog.ts';
import { prepareArchive, SCHEMA_VERSION } from '../../archiver/migrations.ts';
import { ArchiveSetupError, type Queryable } from '../../archiver/postgres.ts';
import { ArchiveSearch, FOLDED_WORDS } from '../../archiver/search.ts';
import { writeBatch } from '../../archiver/writer.ts';
import { decodeMessageRow, erasedRow } from '../../src/contexts/index.ts';
import { openAccess } from '../support/archive/archive-access.ts';
import { KeptLog, MemoryBacklog, type NewArchiveMessage } from '../support/archive/memory-archive.ts';
import { append, created, user } from '../support/contexts-fixture.ts';
import { freePort } from '../support/ports.ts';
import { openDatabase } from '../support/postgres/postgres.ts';
import { renderMessage } from '../../src/queries/index.ts';
import { openTables, sliceOf } from './tables.ts';

const CLUSTER = 'cluster-1';
const { database, client } = await openTables(CLUSTER);
const log = new KeptLog();
const { reader, erase, close } = openAccess(database.url, { log, owner: CLUSTER });
after(close);

async function connect(url = database.url): Promise<pg.Client> {
  const opened = new pg.Client({ connectionString: url });
  await opened.connect();
  return opened;
}

function conversation(context: string, messages: readonly NewArchiveMessage[]): { source: MemoryBacklog; entry: ContextSlice } {
  const source = new MemoryBacklog();
  source.create(context);
  for (const message of messages) source.append(context, message);
  return { source, entry: sliceOf(source, context) };
}

describe('migrations', () => {
  test('three nodes that start at once make one schema, and each ends with success', async (t) => {
    const fresh = await openDatabase();
    const clients = await Promise.all([1, 2, 3].map(() => connect(fresh.url)));
    t.after(() => Promise.all(clients.map((each) => each.end())).then(() => fresh.close()));
    await Promise.all(clients.map((each) => prepareArchive(each, { migrate: true, clusterId: CLUSTER })));
    const versions = await fresh.query<{ version: number }>('SELECT version FROM fastpaca_migrations ORDER BY version');
    assert.deepEqual(versions.map(({ version }) => version), Array.from({ length: SCHEMA_VERSION }, (_, i) => i + 1));
  });

  test('without MIGRATE_ON_BOOT an empty database is refused with what to do', async (t) => {
    const fresh = await openDatabase();
    const other = await connect(fresh.url);
    t.after(() => other.end().then(() => fresh.close()));
    await assert.rejects(prepareArchive(other, { migrate: false, clusterId: CLUSTER }), (error) => error instanceof ArchiveSetupError && /MIGRATE_ON_BOOT=true/.test(error.message));
    await prepareArchive(other, { migrate: true, clusterId: CLUSTER });
    await prepareArchive(other, { migrate: false, clusterId: CLUSTER });
  });

  test('schema 12 needs its migration, and schema 13 has the same words', async (t) => {
    const fresh = await openDatabase();
    const other = await connect(fresh.url);
    t.after(() => other.end().then(() => fresh.close()));
    await prepareArchive(other, { migrate: true, clusterId: CLUSTER });
    const spaced = async () => (await other.query(`SELECT fastpaca_spaced(format('A%1$sb%1$s%1$s c.d', chr(code))) FROM generate_series(1, 20000) AS code`)).rows;
    const words = await spaced();
    await other.query('DROP FUNCTION fastpaca_unescaped; DROP TABLE fastpaca_unchecked_words; DELETE FROM fastpaca_migrations WHERE version > 12');
    await other.query(FOLDED_WORDS);
    await assert.rejects(prepareArchive(other, { migrate: false, clusterId: CLUSTER }), /version 12.*MIGRATE_ON_BOOT=true/);
    assert.deepEqual(await spaced(), words);
  });

  test('an archive that belongs to another cluster is refused', async () => {
    await assert.rejects(prepareArchive(client, { migrate: true, clusterId: 'cluster-2' }), /belongs to cluster cluster-1 and this is cluster-2/);
  });
});

describe('a batch', () => {
  test('holds every column of its messages, contexts and compactions, and the exact bytes', async () => {
    const source = new MemoryBacklog();
    source.create('columns', { model: 'gpt-4o', metadataText: Buffer.from('{"plan":"pro"}'), configRevision: 3 });
    const first = source.append('columns', { role: 'system', idText: '"m-\\u00e4"', metadataText: '{"lat":34.6900}', partsText: '[{"type":"text","text":"日本 \\ud83d\\ude0a \\\\u0000"}]', tokens: 12, stampMs: 1_770_000_000_123 });
    source.compact('columns', { stampMs: 1_770_000_001_000, fromSeq: 1, toSeq: 3, replacementCount: 4, countBefore: 7, countAfter: 6, tokensBefore: 12, tokensAfter: 5 });
    const result = await writeBatch(client, [sliceOf(source, 'columns')]);
    assert.deepEqual({ ...result, rejected: [...result.rejected] }, { rowsInserted: 1, bytesInserted: first.body.length, jsonRefused: 0, rejected: [] });
    const [row] = await database.query(`SELECT seq, version, inserted_at, token_count, role, id, parts->0->>'text' AS text, metadata::text AS metadata, body FROM messages WHERE context_id = 'columns'`);
    assert.deepEqual(row, { seq: '1', version: '1', inserted_at: new Date(1_770_000_000_123), token_count: '12', role: 'system', id: 'm-ä', text: '日本 😊 \\u0000', metadata: '{"lat": 34.6900}', body: Buffer.from(first.body) });
    const [context] = await database.query(`SELECT status, version, config_revision, last_seq, token_budget, trigger_ratio, policy, window_tokens, created_at, updated_at, model, metadata, tombstoned_at FROM contexts WHERE id = 'columns'`);
    assert.deepEqual(context, { status: 'active', version: '2', config_revision: '3', last_seq: '1', token_budget: '8000', trigger_ratio: 0.7, policy: { strategy: 'last_n', config: { limit: 400 } }, window_tokens: '12', created_at: new Date(1_770_000_000_000), updated_at: new Date(1_770_000_000_123), model: 'gpt-4o', metadata: { plan: 'pro' }, tombstoned_at: null });
    const [compaction] = await database.query(`SELECT * FROM compactions WHERE context_id = 'columns'`);
    assert.deepEqual(compaction, { context_id: 'columns', version: '2', compacted_at: new Date(1_770_000_001_000), from_seq: '1', to_seq: '3', replacement_count: '4', messages_before: '7', messages_after: '6', tokens_before: '12', tokens_after: '5' });
  });

  test('sent again changes nothing and is not rejected', async () => {
    const { entry } = conversation('again', [{}, {}, {}]);
    assert.equal((await writeBatch(client, [entry])).rowsInserted, 3);
    const second = await writeBatch(client, [entry]);
    assert.equal(second.rowsInserted, 0);
    assert.equal(second.rejected.size, 0);
    const [row] = await database.query<{ n: number }>(`SELECT count(*)::int AS n FROM messages WHERE context_id = 'again'`);
    assert.equal(row?.n, 3);
  });

  test('a stale writer does not take the context row back, and a tombstone keeps its time', async () => {
    const { source, entry: stale } = conversation('stale', [{}]);
    source.change('stale', { status: 'tombstoned', version: 2, updatedAt: 1_770_000_005_000 });
    await writeBatch(client, [sliceOf(source, 'stale')]);
    await writeBatch(client, [stale]);
    const [row] = await database.query(`SELECT status, version, tombstoned_at FROM contexts WHERE id = 'stale'`);
    assert.deepEqual(row, { status: 'tombstoned', version: '2', tombstoned_at: new Date(1_770_000_005_000) });
    const deleted = sliceOf(source, 'stale');
    source.change('stale', { status: 'active', version: 3 });
    for (const slice of [sliceOf(source, 'stale'), deleted]) await writeBatch(client, [slice]);
    assert.deepEqual(await database.query(`SELECT status, tombstoned_at FROM contexts WHERE id = 'stale'`), [{ status: 'active', tombstoned_at: null }]);
  });

  test('rows that differ from what is there are reported, never taken for archived', async () => {
    const { entry } = conversation('differs', [{}, {}]);
    await writeBatch(client, [entry]);
    const other = conversation('differs', [{}, { partsText: '[]' }]).entry;
    const sound = conversation('differs-not', [{}]).entry;
    const result = await writeBatch(client, [other, sound]);
    assert.deepEqual([...result.rejected.keys()], ['differs']);
    assert.match(result.rejected.get('differs') ?? '', /message 2 /);
    assert.equal(result.rowsInserted, 1);
  });

  test('is durable although the role defaults to synchronous_commit=off', async (t) => {
    const url = new URL(database.url);
    url.searchParams.set('options', `${url.searchParams.get('options') ?? ''} -c synchronous_commit=off`);
    const lazy = openAccess(url.href, { owner: CLUSTER });
    t.after(lazy.close);
    const setting = async (over: Queryable): Promise<unknown> => (await over.query('SHOW synchronous_commit')).rows[0]?.['synchronous_commit'];
    const inside = await lazy.transact((own) => writeBatch(own, [conversation('durable', [{}]).entry]).then(() => setting(own)));
    // Inside the transaction that commits the rows the setting is on; outside it is the role's again.
    assert.deepEqual([inside, await setting(lazy.pools.writes)], ['on', 'off']);
  });

  test('two writers with the same contexts in opposite orders neither deadlock nor repeat', async (t) => {
    const entries = Array.from({ length: 40 }, (_, i) => conversation(`both-${i}`, [{}, {}]).entry);
    const other = await connect();
    t.after(() => other.end());
    for (let round = 0; round < 10; round++) await Promise.all([writeBatch(client, entries), writeBatch(other, [...entries].reverse())]);
    const [row] = await database.query<{ n: number }>(`SELECT count(*)::int AS n FROM messages WHERE context_id LIKE 'both-%'`);
    assert.equal(row?.n, 80);
  });
});

describe('edits and removals', () => {
  const CURRENT = 'SELECT seq::int, body, edited_at, edited_at_version::int, replaced_at_version::int FROM messages WHERE context_id = $1 ORDER BY seq';

  test('replace what is there, and a late flush of an old leader takes nothing back', async () => {
    const { entry } = conversation('edited', [{}, {}, {}]);
    const [one, two, three] = entry.messages;
    assert.ok(one !== undefined && two !== undefined && three !== undefined);
    const edited = { ...two, body: Buffer.from('{"edited":true}'), editedVersion: 4, editedMs: 1_770_000_009_000 };
    const state = { ...entry.state, version: 5 };
    const expected = [
      { seq: 1, body: Buffer.from(one.body), edited_at: null, edited_at_version: null, replaced_at_version: null },
      { seq: 2, body: edited.body, edited_at: new Date(edited.editedMs), edited_at_version: 4, replaced_at_version: null },
      { seq: 3, body: Buffer.from(three.body), edited_at: null, edited_at_version: null, replaced_at_version: 5 },
    ];
    await writeBatch(client, [entry]);
    for (const late of [entry, { ...entry, state, messages: [edited], removed: [{ fromSeq: 3, toSeq: 3, version: 5 }] }]) {
      await writeBatch(client, [{ ...entry, state, messages: [edited], removed: [{ fromSeq: 3, toSeq: 3, version: 5 }] }]);
      const result = await writeBatch(client, [late]);
      assert.deepEqual([result.rowsInserted, [...result.rejected]], [0, []]);
      assert.deepEqual(await database.query(CURRENT, ['edited']), expected);
    }
  });

  test('of a message that an old leader has just inserted as current arrive with the message itself', async () => {
    const { entry } = conversation('removed at once', [{}]);
    await writeBatch(client, [entry]);
    await writeBatch(client, [{ ...entry, messages: entry.messages.map((message) => ({ ...message, removedVersion: 2 })) }]);
    assert.deepEqual((await database.query(CURRENT, ['removed at once'])).map(({ replaced_at_version: version }) => version), [2]);
  });

  test('mark long ranges in several statements, each message with the version that removed it first', async () => {
    const { entry } = conversation('rewound', [{}]);
    await writeBatch(client, [entry]);
    await database.query(`INSERT INTO messages (context_id, seq, version, inserted_at, token_count, body, row_head) SELECT 'rewound', seq, seq, now(), 1, '', '' FROM generate_series(2, 25000) AS seq`);
    const removed = [{ fromSeq: 100, toSeq: 199, version: 25_001 }, { fromSeq: 11, toSeq: 99, version: 25_002 }, { fromSeq: 200, toSeq: 25_000, version: 25_002 }];
    await writeBatch(client, [{ ...entry, messages: [], removed }]);
    await writeBatch(client, [{ ...entry, messages: [], removed: [{ fromSeq: 1, toSeq: 25_000, version: 25_003 }] }]);
    const found = await database.query(`SELECT replaced_at_version::int AS version, count(*)::int AS n FROM messages WHERE context_id = 'rewound' GROUP BY 1 ORDER BY 1`);
    assert.deepEqual(found, [{ version: 25_001, n: 100 }, { version: 25_002, n: 24_890 }, { version: 25_003, n: 10 }]);
  });
});

describe('what Postgres refuses', () => {
  const poison: Record<string, NewArchiveMessage> = {
    'a NUL in a part': { partsText: '[{"type":"text","text":"a\\u0000b"}]' },
    'a lone high surrogate': { partsText: '[{"type":"text","text":"\\ud83d"}]' },
    'a lone low surrogate in metadata': { metadataText: '{"k":"\\uDE0A"}' },
    'a number beyond numeric': { metadataText: '{"n":1e200000}' },
    'a number with too many decimals': { partsText: '[{"type":"text","text":"","n":1e-20000}]' },
    'a number that jsonb prints with 131,072 digits': { partsText: '[{"type":"data","quote":"\\"\\\\","n":1E+131071}]' },
    'numbers that jsonb prints with 16,000 decimals': { metadataText: '{"n":[1e-16000,1e-16000]}' },
    'nesting deeper than its stack': { partsText: `[{"type":"text","text":"","n":${'['.repeat(50_000)}${']'.repeat(50_000)}}]` },
  };
  for (const [what, message] of Object.entries(poison)) {
    test(`${what} is archived by its bytes and blocks nobody`, async () => {
      const id = `poison ${what}`;
      const { source, entry } = conversation(id, [{}, message, {}]);
      const neighbours = [conversation(`${id} before`, [{}, {}]).entry, conversation(`zz ${id}`, [{}, {}]).entry];
      const result = await writeBatch(client, [...neighbours, entry]);
      assert.equal(result.rowsInserted, 7);
      const isRefused = what.startsWith('nesting');
      assert.equal(result.jsonRefused, Number(isRefused));
      assert.equal(result.rejected.size, 0);
      const rows = await database.query<{ seq: string; body: Buffer; parsed: boolean }>('SELECT seq, body, parts IS NOT NULL AND metadata IS NOT NULL AS parsed FROM messages WHERE context_id = $1 ORDER BY seq', [id]);
      assert.deepEqual(rows.map(({ parsed }) => parsed), [true, !isRefused, true]);
      for (const [i, { body }] of rows.entries()) assert.deepEqual(body, Buffer.from(source.stored(id).messages[i]?.body ?? []));
    });
  }

  test('numbers of the range of a double, and exponents in strings, keep their jsonb', async () => {
    const partsText = `[{"type":"text","text":"\\"1e131071,","n":[true,false,${Array(500).fill('5e-324')}]}]`;
    assert.equal((await writeBatch(client, [conversation('doubles', [{ partsText }]).entry])).jsonRefused, 0);
  });

  test('a role and an id that are no text get U+FFFD', async () => {
    const { entry } = conversation('odd role', [{ roleText: '"a\\u0000"', idText: '"\\ud800"' }]);
    assert.equal((await writeBatch(client, [entry])).rowsInserted, 1);
    assert.deepEqual(await database.query(`SELECT role, id FROM messages WHERE context_id = 'odd role'`), [{ role: 'a\ufffd', id: '\ufffd' }]);
  });

  test('a context whose metadata is refused keeps the jsonb of its messages', async () => {
    const source = new MemoryBacklog();
    source.create('odd metadata', { metadataText: Buffer.from(`{"n":${'['.repeat(50_000)}${']'.repeat(50_000)}}`) });
    for (let i = 0; i < 3; i++) source.append('odd metadata');
    assert.equal((await writeBatch(client, [sliceOf(source, 'odd metadata')])).rowsInserted, 3);
    const [row] = await database.query(`SELECT count(parts)::int AS parts, (SELECT metadata FROM contexts WHERE id = 'odd metadata') AS metadata FROM messages WHERE context_id = 'odd metadata'`);
    assert.deepEqual(row, { parts: 3, metadata: null });
  });
});

describe('reads', () => {
  const COUNT = 2500;
  let source: MemoryBacklog;
  before(async () => {
    ({ source } = conversation('long', Array.from({ length: COUNT }, (_, i) => ({ tokens: i }))));
    source.compact('long', { stampMs: 1, fromSeq: 1, toSeq: 1, replacementCount: 0, countBefore: 1, countAfter: 1, tokensBefore: 1, tokensAfter: 1 });
    source.append('long');
    await writeBatch(client, [sliceOf(source, 'long')]);
  });

  test('a page is the stored bytes in order, within its bounds', async () => {
    const page = await reader.readRange({ context: 'long', incarnation: 0 }, { from: 100, to: 149, bytesMax: 1e9 });
    assert.ok(page.ok);
    assert.deepEqual(page.value.map(({ seq }) => seq), Array.from({ length: 50 }, (_, i) => 100 + i));
    for (const { seq, body } of page.value) assert.deepEqual(body, Buffer.from(source.stored('long').messages[seq - 1]?.body ?? []));
    const three = page.value.slice(0, 3).reduce((sum, { body }) => sum + body.length, 0);
    const few = await reader.readRange({ context: 'long', incarnation: 0 }, { from: 100, to: 2000, bytesMax: three });
    assert.equal(few.ok && few.value.length, 3);
    const one = await reader.readRange({ context: 'long', incarnation: 0 }, { from: 100, to: 2000, bytesMax: 1 });
    assert.equal(one.ok && one.value.length, 1);
    const end = await reader.readRange({ context: 'long', incarnation: 0 }, { from: 2495, to: 2498, bytesMax: 1e9 });
    assert.equal(end.ok && end.value.at(-1)?.seq, 2498);
  });

  test('the first message after a version is found wherever it is', async () => {
    // Versions equal seqs up to the compaction, which took one version.
    for (const [version, seq] of [[0, 1], [1, 2], [999, 1000], [2499, 2500], [2500, 2501], [2501, 2501], [2502, 2502], [9999, 2502]] as const) {
      const found = await reader.firstSeqAfter({ context: 'long', incarnation: 0 }, version, COUNT + 1);
      assert.equal(found.ok && found.value, seq, `after version ${version}`);
    }
  });

  test('a hole is never passed over: somebody deleted what was archived', async () => {
    await writeBatch(client, [conversation('holed', [{}, {}, {}, {}]).entry]);
    await database.query(`DELETE FROM messages WHERE context_id = 'holed' AND seq = 3`);
    const page = await reader.readRange({ context: 'holed', incarnation: 0 }, { from: 1, to: 4, bytesMax: 1e9 });
    assert.equal(page.ok, false);
    assert.ok(log.has('archive_incomplete'));
    const sound = await reader.readRange({ context: 'holed', incarnation: 0 }, { from: 1, to: 2, bytesMax: 1e9 });
    assert.equal(sound.ok && sound.value.length, 2);
  });

  test('another life of a context is not read, and only a former one is a hole', async () => {
    await writeBatch(client, [conversation('lives', [{}, {}]).entry]);
    await database.query(`UPDATE contexts SET incarnation = 5 WHERE id = 'lives'`);
    const answers = async (incarnation: number): Promise<string> => {
      const life = { context: 'lives', incarnation };
      const reads = [await reader.readRange(life, { from: 1, to: 2, bytesMax: 1e9 }), await reader.firstSeqAfter(life, 1, 2)];
      return reads.map((read) => (read.ok ? 'ok' : /purged|lacks/.exec(read.message)?.[0])).join();
    };
    assert.deepEqual([await answers(0), await answers(5), await answers(9)], ['purged,purged', 'ok,ok', 'lacks,lacks']);
  });

  test('a context that is erased under a read is no hole in the archive', async () => {
    await writeBatch(client, [conversation('erased-while-read', [{}, {}]).entry]);
    await erase('context', { context: 'erased-while-read' });
    const before = log.lines.length;
    const page = await reader.readRange({ context: 'erased-while-read', incarnation: 0 }, { from: 1, to: 2, bytesMax: 1e9 });
    assert.equal(page.ok, false);
    assert.equal(log.lines.length, before);
  });

  test('Postgres that is not there answers unavailable, and the next reads do not wait for it', async () => {
    const nowhere = openAccess(`postgres://postgres@127.0.0.1:${await freePort()}/postgres`, { log });
    const answer = await nowhere.reader.readRange({ context: 'long', incarnation: 0 }, { from: 1, to: 2, bytesMax: 1e6 });
    assert.ok(!answer.ok && answer.code === 'archive_unavailable' && answer.retryAfterSeconds >= 1);
    const tried = log.lines.length;
    assert.equal(log.lines.at(-1)?.['type'], 'archive_read_failed');
    assert.equal((await nowhere.reader.readRange({ context: 'long', incarnation: 0 }, { from: 1, to: 2, bytesMax: 1e6 })).ok, false);
    assert.equal(log.lines.length, tried, 'the second read did not try');
    await nowhere.close();
  });
});

describe('erasure', () => {
  test('leaves a reserved id without content, and no late flush brings anything back', async () => {
    const { source, entry } = conversation('erased', Array.from({ length: 12 }, () => ({})));
    source.compact('erased', { stampMs: 1, fromSeq: 1, toSeq: 1, replacementCount: 0, countBefore: 1, countAfter: 1, tokensBefore: 1, tokensAfter: 1 });
    await writeBatch(client, [entry]);
    assert.equal((await database.query(`SELECT FROM messages WHERE context_id = 'erased'`)).length, 12);
    await erase('context', { context: 'erased' });
    const late = await writeBatch(client, [sliceOf(source, 'erased'), conversation('erased-not', [{}]).entry]);
    assert.deepEqual([...late.rejected], [['erased', 'the context is purged in the archive']]);
    assert.equal(late.rowsInserted, 1);
    const state = () => database.query(`SELECT status, metadata, policy, (SELECT count(*)::int FROM messages WHERE context_id = 'erased') AS messages, (SELECT count(*)::int FROM compactions WHERE context_id = 'erased') AS compactions FROM contexts WHERE id = 'erased'`);
    const reserved = [{ status: 'purged', metadata: null, policy: null, messages: 0, compactions: 0 }];
    assert.deepEqual(await state(), reserved);
    await erase('context', { context: 'erased' });
    assert.deepEqual(await state(), reserved, 'it may be repeated');
  });

  test('yields to a later restore, which neither a late flush nor a late erasure harms', async () => {
    const { entry: old } = conversation('restored', [{}, {}, {}]);
    const { entry } = conversation('restored', [{}, {}]);
    const restored = (incarnation: number): ContextSlice => ({ ...entry, state: { ...entry.state, restored: { incarnation, run: 1 } } });
    const state = () => database.query(`SELECT status, last_seq::int, (SELECT count(*)::int FROM messages WHERE context_id = c.id AND role <> '' AND replaced_at_version IS NULL) AS messages FROM contexts c WHERE id = 'restored'`);
    await writeBatch(client, [old]);
    await erase('context', { context: 'restored', incarnation: 100 });
    assert.equal((await writeBatch(client, [restored(101)])).rejected.size, 0);
    await writeBatch(client, [old]);
    await erase('context', { context: 'restored', incarnation: 100 });
    await writeBatch(client, [{ ...old, messages: [], removed: [{ fromSeq: 1, toSeq: 2, version: 4 }] }]);
    await erase('messages', { context: 'restored', from: 1, upto: 2, incarnation: 0 });
    assert.deepEqual(await state(), [{ status: 'active', last_seq: 2, messages: 2 }]);
    await erase('context', { context: 'restored', incarnation: 101 });
    await writeBatch(client, [restored(101)]);
    assert.deepEqual(await state(), [{ status: 'purged', last_seq: 2, messages: 0 }]);
  });

  test('of a long conversation goes in steps and leaves its neighbours alone', async () => {
    const long = conversation('erase-long', Array.from({ length: 12_001 }, () => ({}))).entry;
    assert.equal((await writeBatch(client, [long, conversation('erase-lonh', [{}]).entry])).rowsInserted, 12_002);
    await erase('context', { context: 'erase-long' });
    assert.deepEqual(await database.query(`SELECT context_id, seq::int FROM messages WHERE context_id LIKE 'erase-lon%'`), [{ context_id: 'erase-lonh', seq: 1 }]);
  });

  test('of single messages leaves rows without content, as the replicas have them', async () => {
    const stored = created();
    stored.run(append([user(), user(), user(), user()]));
    const rowOf = (seq: number): Uint8Array => stored.get('message', 'c', seq) ?? assert.fail();
    const entry = { ...conversation('in-part', [{}, {}, {}, {}]).entry, messages: [1, 2, 3, 4].map((seq) => splitRow(seq, rowOf(seq), renderMessage)) };
    const messages = [1, 2, 3, 4].map((seq) => splitRow(seq, seq === 2 || seq === 3 ? erasedRow(decodeMessageRow(rowOf(seq)) ?? assert.fail()) : rowOf(seq), renderMessage));
    const rejectedOf = async (slice: ContextSlice) => [...(await writeBatch(client, [slice])).rejected];
    await writeBatch(client, [entry]);
    assert.deepEqual(await rejectedOf({ ...entry, messages }), [], 'a repeated flush, erased only on the replicas');
    const range = { context: 'in-part', from: 2, upto: 3 };
    await erase('messages', range);
    assert.deepEqual(await rejectedOf(entry), [], 'a late flush, erased only in the archive');
    const others = entry.messages.map((message) => ({ ...message, stampMs: message.stampMs + 1 }));
    assert.equal((await rejectedOf({ ...entry, messages: others })).length, 1, 'other messages, as after a restore');
    const rowVersions = () => database.query(`SELECT xmin::text FROM messages WHERE context_id = 'in-part' ORDER BY seq`);
    const erased = await rowVersions();
    await erase('messages', range);
    assert.deepEqual(await rowVersions(), erased, 'a repeated erasure changes no row');
    const rows = await database.query<{ seq: number; parts: unknown }>(`SELECT seq::int, parts IS NULL AS "isErased" FROM messages WHERE context_id = 'in-part' ORDER BY seq`);
    assert.deepEqual(rows, [false, true, true, false].map((isErased, i) => ({ seq: i + 1, isErased })));
    const page = await reader.readRange({ context: 'in-part', incarnation: 0 }, { from: 1, to: 4, bytesMax: 1e9 });
    const found = page.ok ? page.value.map((message) => decodeMessageRow(joinRow(message)) ?? assert.fail()) : assert.fail();
    assert.deepEqual(found.map(({ isErased = false }) => isErased), [false, true, true, false]);
    assert.deepEqual(await rejectedOf({ ...entry, messages }), [], 'a repeated flush, erased on both sides');
  });

  test('waits for a flush under way and takes its rows too', async (t) => {
    const other = await connect();
    t.after(() => other.end());
    await other.query('BEGIN');
    await writeBatch(other, [conversation('race', [{}, {}]).entry]);
    const erasing = erase('context', { context: 'race' });
    await other.query('COMMIT');
    await erasing;
    assert.deepEqual(await database.query(`SELECT seq FROM messages WHERE context_id = 'race'`), []);
  });
});

test('a batch scans no table for each row, although the archive was analysed while it was small', async () => {
  const { client: own } = await openTables();
  const partsText = '[{"type":"tool_call","id":"a","name":"find"}]';
  const batch = (prefix: string, length: number) => Array.from({ length }, (_, i) => conversation(prefix + i, [{ partsText }]).entry);
  await writeBatch(own, batch('first', 2));
  await own.query('ANALYZE contexts, messages');
  // Postgres keeps the plan of a foreign key's check from its sixth run on.
  await writeBatch(own, batch('few', 10));
  await own.query('BEGIN');
  await writeBatch(own, batch('many', 500));
  const { rows } = await own.query('SELECT relname, seq_tup_read FROM pg_stat_xact_user_tables WHERE seq_tup_read > 500');
  await own.query('COMMIT');
  assert.deepEqual(rows, []);
});

test('indexing a trickle reads its own messages, with and without statistics', async () => {
  const { client: own } = await openTables();
  const batch = (prefix: string, length: number) => Array.from({ length: 100 }, (_, i) => conversation(prefix + i, Array.from({ length }, () => ({}))).entry);
  const log = { info: () => undefined, warn: () => assert.fail('the indexing failed'), error: () => undefined };
  const rowsRead = async (): Promise<number> => (await own.query(`SELECT sum(seq_tup_read + idx_tup_fetch)::int AS count FROM pg_stat_xact_user_tables WHERE relname IN ('messages', 'message_words')`)).rows[0].count;
  const indexAll = async (): Promise<void> => {
    while ((await own.query('TABLE fastpaca_unindexed')).rows.length > 0) {
      const search = new ArchiveSearch({ pool: own, indexer: own, isUpToDate: async () => true, log, random: () => 0 });
      search.index();
      await search.close();
    }
  };
  await writeBatch(own, batch('old', 30));
  await indexAll();
  for (const statement of ['SELECT', 'ANALYZE']) {
    await writeBatch(own, batch(statement, 1));
    await own.query(`${statement}; BEGIN`);
    const before = await rowsRead();
    await indexAll();
    const read = (await rowsRead()) - before;
    await own.query('COMMIT');
    assert.ok(read >= 100 && read <= 400, `${read} rows after ${statement}`);
  }
});
