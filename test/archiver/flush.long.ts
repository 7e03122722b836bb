/** The flush loop against a real Postgres that stops, crashes, is slow and comes back. */
import assert from 'node:assert/strict';
import { after, afterEach, beforeEach, describe, test } from 'node:test';
import pg from 'pg';
import { openArchive, type Archive, type ArchiveCluster, type ArchiveNode } from '../../archiver/index.ts';
import type { ArchiveOptions } from '../../archiver/options.ts';
import { Breaker } from '../../archiver/postgres.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { archiveErasure, storedId } from '../../src/contexts/index.ts';
import { createMetrics } from '../../src/telemetry/metrics.ts';
import { CountingMetrics, KeptLog, MemoryBacklog } from '../support/archive/memory-archive.ts';
import { memoryCluster, memoryNode } from '../support/archive/memory-positions.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { until as untilOrLog } from '../support/processes.ts';

let source: MemoryBacklog;
let node: ArchiveNode;
let cluster: ArchiveCluster;
let metrics: CountingMetrics;
let log: KeptLog;
let archive: Archive | null = null;

const server = await PostgresServer.start();
after(() => server.remove());

beforeEach(() => {
  source = new MemoryBacklog();
  node = memoryNode();
  cluster = memoryCluster();
  metrics = new CountingMetrics();
  log = new KeptLog();
});
afterEach(async () => {
  await archive?.close();
  archive = null;
  await server.query(`DO $$ BEGIN IF to_regclass('messages') IS NOT NULL THEN
    TRUNCATE messages, contexts, compactions, fastpaca_unindexed CASCADE;
    UPDATE fastpaca_archive SET run = NULL, step = NULL;
    UPDATE fastpaca_positions SET term = 0, count = 0;
  END IF; END $$`);
});

function open(over: Partial<ArchiveOptions['config']> = {}, counted: ArchiveOptions['metrics'] = metrics, term = 1): Promise<Archive> {
  const config = { postgresUrl: server.url, poolSize: 3, flushIntervalMs: 50, graceMs: 0, batchSize: 200, migrateOnBoot: true, ...over };
  return openArchive({ config, backlog: source, metrics: counted, log, random: Math.random }, { ...node, termLed: () => term }, cluster);
}

async function start(over: Partial<ArchiveOptions['config']> = {}, clusterId = 'c'): Promise<Archive> {
  archive = await open(over);
  archive.start(clusterId);
  return archive;
}

const until = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> => untilOrLog(what, condition, 30_000, async () => JSON.stringify(log.lines.slice(-3)));

function erase(opened: Archive, context: string): Promise<boolean> {
  return opened.erase(groupOf(context), [archiveErasure('context', { context })]);
}

function fill(contexts: number, messages: number, prefix = 'c'): void {
  for (let c = 0; c < contexts; c++) {
    const id = `${prefix}-${c}`;
    if (!source.contexts.has(id)) source.create(id);
    for (let m = 0; m < messages; m++) source.append(id);
  }
}

/** Every message of the source is in Postgres exactly once, with equal bytes. */
async function assertArchived(): Promise<void> {
  const rows = await server.query<{ context_id: string; seq: string; body: Buffer }>('SELECT context_id, seq, body FROM messages ORDER BY context_id, seq');
  const expected = [...source.contexts].flatMap(([id, { messages }]) => messages.map((message) => ({ id, message })));
  assert.equal(rows.length, expected.length, 'rows missing or repeated');
  const found = new Map(rows.map((row) => [`${row.context_id}/${row.seq}`, row.body]));
  for (const { id, message } of expected) assert.deepEqual(found.get(`${id}/${message.seq}`), Buffer.from(message.body));
}

/** Every message below a watermark is in Postgres. */
async function assertMarksHold(): Promise<void> {
  const marks = [...source.contexts].map(([id, { archivedSeq }]) => ({ id, archivedSeq }));
  const rows = await server.query<{ context_id: string; n: number }>('SELECT context_id, count(*)::int AS n FROM messages GROUP BY 1');
  const counts = new Map(rows.map(({ context_id: id, n }) => [id, n]));
  for (const { id, archivedSeq } of marks) assert.ok((counts.get(id) ?? 0) >= archivedSeq, `${id} is marked up to ${archivedSeq} and has ${counts.get(id) ?? 0} rows`);
}

describe('flushing', () => {
  test('a backlog over many contexts and one long one arrives whole, in bounded batches', async () => {
    fill(300, 3);
    fill(1, 5000, 'hot');
    source.create('empty');
    let heldMax = 0;
    source.onRead = () => (heldMax = Math.max(heldMax, source.messagesRead - metrics.of('inserted')));
    await start();
    await until('all confirmed', () => source.done);
    await assertArchived();
    assert.ok(source.messagesReadMax <= 200);
    assert.ok(heldMax > 200 && heldMax <= 400, `two batches in memory at most, not ${heldMax} messages`);
    assert.equal(metrics.of('attempted'), 5900, 'nothing was sent twice');
    assert.equal(metrics.of('inserted'), 5900);
    assert.ok(metrics.of('bytesInserted') === metrics.of('bytesAttempted') && metrics.of('bytesInserted') > 0);
    const [row] = await server.query<{ n: number }>('SELECT count(*)::int AS n FROM contexts');
    assert.equal(row?.n, 302);
  });

  test('a change without a message reaches the table of contexts: settings, a compaction, the tombstone', async () => {
    fill(1, 2);
    await start();
    await until('confirmed', () => source.done);
    source.change('c-0', { configRevision: 2, metadataText: Buffer.from('{"plan":"pro"}') });
    await until('settings confirmed', () => source.done);
    source.compact('c-0', { stampMs: 5, fromSeq: 1, toSeq: 2, replacementCount: 1, countBefore: 2, countAfter: 1, tokensBefore: 14, tokensAfter: 3 });
    await until('compaction confirmed', () => source.done);
    source.change('c-0', { status: 'tombstoned', version: 4 });
    await until('tombstone confirmed', () => source.done);
    const [row] = await server.query(`SELECT status, metadata->>'plan' AS plan, tombstoned_at IS NOT NULL AS dated, (SELECT count(*)::int FROM compactions) AS compactions FROM contexts`);
    assert.deepEqual(row, { status: 'tombstoned', plan: 'pro', dated: true, compactions: 1 });
  });

  test('a write has 30 s, and a read or a search 4 s', async (t) => {
    const { mock } = t.mock.method(pg.Client.prototype, 'query');
    fill(1, 1);
    const { reader, search } = await start({ postgresUrl: `${server.url}?sslmode=disable` });
    const limitOf = (statement: string): unknown => Object(mock.calls.find((call) => String(call.arguments[0]).includes(statement))?.this).connectionParameters?.statement_timeout;
    const [flush, indexing, read, find] = ['INSERT INTO fastpaca_unindexed (', 'DELETE FROM fastpaca_unindexed WHERE', 'sum(octet_length(body)) OVER', 'AS snippet'];
    await until('the index', () => source.done && limitOf(indexing) !== undefined);
    await reader.readRange({ context: 'c-0', incarnation: 0 }, { from: 1, to: 1, bytesMax: 1e6 });
    await search.find({ phrases: ['a'], prefix: '', metadata: [], after: null, limit: 1 });
    assert.deepEqual([flush, indexing, read, find].map(limitOf).map(Number), [30_000, 30_000, 4000, 4000]);
  });

  test('the metrics of contexts name the 20 that lag most, with their tenant', async () => {
    for (let count = 1; count <= 20; count++) fill(1, count, `n${count}`);
    const id = storedId('acme', 'most');
    source.create(id);
    for (let i = 0; i < 22; i++) source.append(id, { partsText: i === 9 ? '['.repeat(50_000) + ']'.repeat(50_000) : '[]' });
    source.stored(id).archivedSeq = 1;
    const { archive: counted, registry } = createMetrics();
    archive = await open({ flushIntervalMs: 3_600_000, batchSize: 1000 }, counted);
    archive.start('c');
    await until('confirmed', () => source.done);
    const text = (await registry.metrics()).replaceAll('{tenant="acme",context_id="most"}', '');
    for (const line of ['lag 21', 'tail_size 22', 'llm_token_count 154', 'json_refused_total 1', 'flush_duration_ms_count 1']) assert.match(text, new RegExp(`^fastpaca_archive_${line}$`, 'm'));
    assert.deepEqual([text.includes('"n1-0"'), text.includes('"n2-0"')], [false, true]);
  });

  test('a new archive answers a search at once, and an empty database in its place does not', async () => {
    const search = async (name: string) => {
      await server.query(`CREATE DATABASE ${name}`);
      const opened = await start({ postgresUrl: server.url.replace(/postgres$/, name) });
      return opened.search.find({ phrases: ['heron'], prefix: '', metadata: [], after: null, limit: 1 });
    };
    assert.deepEqual(await search('first'), []);
    await until('confirmed', () => archive?.watch.mayWrite === true);
    await archive?.close();
    await assert.rejects(search('second'), { code: 'archive_unavailable' });
  });

  test('a database in another encoding, or without tables and MIGRATE_ON_BOOT, is unusable', async () => {
    for (const [encoding, reason] of [['LATIN1', /encoding LATIN1/], ['UTF8', /MIGRATE_ON_BOOT=true/]] as const) {
      await server.query(`CREATE DATABASE "${encoding}" ENCODING '${encoding}' TEMPLATE template0`);
      const { watchLoop } = await start({ postgresUrl: server.url.replace(/postgres$/, encoding), migrateOnBoot: false });
      await until(encoding, () => watchLoop.isUnusable && log.lines.some((line) => line['type'] === 'archive_unusable' && reason.test(String(line['reason']))));
      await archive?.close();
    }
    archive = null;
  });

  test('a full batch does not wait for the interval', async () => {
    const running = await start({ flushIntervalMs: 3_600_000, batchSize: 50 });
    await until('prepared', async () => (await server.query(`SELECT 1 FROM pg_stat_activity WHERE application_name = 'fastpaca-archive-writer' AND state = 'idle'`)).length > 0);
    fill(1, 50);
    // A few calls, as appends come in; the loop may just be on its way to its pause.
    await until('flushed', () => {
      running.flushes.noteAppended(50);
      return source.done;
    });
    await assertArchived();
  });

  test('marks that are lost are proposed again, and rows are not repeated', async () => {
    let lost = 0;
    source.loseAcks = () => lost++ % 3 !== 2;
    fill(20, 30);
    await start({ flushIntervalMs: 5 });
    await until('confirmed in the end', () => source.done);
    await assertArchived();
    assert.ok(metrics.of('attempted') > metrics.of('inserted'));
  });

  test('while marks cannot be applied, as without a quorum, nothing is flushed again before the interval', async () => {
    source.loseAcks = () => true;
    fill(20, 30);
    await start({ flushIntervalMs: 3_600_000 });
    await until('flushed', () => metrics.of('inserted') === 600);
    const read = source.messagesRead;
    await new Promise((resolve) => setTimeout(resolve, 200));
    assert.equal(metrics.of('attempted'), 600);
    assert.equal(source.messagesRead, read);
  });

  test('two nodes that both believe they lead write each message once', async () => {
    fill(40, 50);
    const other = await open({}, new CountingMetrics(), 2);
    await start();
    other.start('c');
    await until('confirmed', () => source.done);
    await other.close();
    await assertArchived();
  });

  test('a context that moves away in mid-flush is left alone, and nothing of it is lost', async () => {
    fill(10, 500);
    await start({ batchSize: 50 });
    await until('under way', () => metrics.of('inserted') > 500);
    for (let c = 0; c < 5; c++) source.elsewhere.add(`c-${c}`);
    await until('the rest confirmed', () => [5, 6, 7, 8, 9].every((c) => source.stored(`c-${c}`).archivedSeq === 500));
    await assertMarksHold();
    source.elsewhere.clear();
    await until('confirmed', () => source.done);
    await assertArchived();
  });

  test('a context that the archive contradicts stays unconfirmed and holds up nobody', async () => {
    fill(3, 4);
    await start();
    await until('confirmed', () => source.done);
    await server.query(`INSERT INTO messages (context_id, seq, version, inserted_at, token_count, body, row_head) VALUES ('c-1', 6, 6, now(), 1, 'forged', '')`);
    fill(3, 4);
    await until('the others confirmed', () => source.stored('c-0').archivedSeq === 8 && source.stored('c-2').archivedSeq === 8);
    assert.equal(source.stored('c-1').archivedSeq, 4);
    assert.ok(log.has('archive_rejected'));
  });

  test('a context that is rejected in one batch is not acknowledged by the batches that follow', async () => {
    await start({ batchSize: 50 });
    await until('prepared', async () => (await server.query(`SELECT to_regclass('messages') AS name`))[0]?.['name'] !== null);
    await server.query(`INSERT INTO messages (context_id, seq, version, inserted_at, token_count, body, row_head) VALUES ('c-0', 10, 10, now(), 1, 'forged', '')`);
    fill(1, 500);
    fill(1, 1, 'last');
    await until('the rest confirmed', () => source.stored('last-0').archivedSeq === 1);
    assert.ok(log.has('archive_rejected'));
    assert.equal(source.stored('c-0').archivedSeq, 0);
  });

  test('a context that is purged while it is flushed is no trouble; one that only the archive calls purged is', async () => {
    fill(3, 4);
    const opened = await start();
    await until('confirmed', () => source.done);
    assert.ok(await erase(opened, 'c-2'));
    // Erased everywhere between being read for a batch and being written.
    source.onRead = async () => {
      if (source.contexts.delete('c-1')) assert.ok(await erase(opened, 'c-1'));
    };
    source.append('c-1');
    await until('it is gone', () => !source.contexts.has('c-1'));
    source.append('c-0');
    source.append('c-2');
    await until('the other is reported', () => log.has('archive_rejected') && source.stored('c-0').archivedSeq === 5);
    assert.deepEqual(log.lines.filter(({ type }) => type === 'archive_rejected').map(({ context_id: id }) => id), ['c-2']);
  });

  test('the job fails while its backlog throws or a context is rejected, and says why', async (t) => {
    const { mock } = t.mock.method(source, 'pending', () => JSON.parse('a secret'));
    const { job } = (await start()).flushes;
    await until('the failure', () => job.report().error?.reason === 'SyntaxError, see the log');
    mock.restore();
    await until('the recovery', () => job.report().state === 'ok');
    await server.query(`INSERT INTO contexts (id, status, version, config_revision, last_seq) VALUES ('rejected-0', 'purged', 0, 0, 0)`);
    fill(1, 2, 'rejected');
    await until('the rejection', () => job.report().error?.reason.includes('archive_rejected') === true);
    assert.deepEqual([job.report().state, job.report().backlog], ['failing', 2]);
  });

  test('an archive of another cluster is never written to', async () => {
    await start({}, 'another');
    fill(1, 1);
    await until('said so', () => log.has('archive_unusable'));
    assert.equal(metrics.of('attempted'), 0);
    assert.equal(source.done, false);
  });

  test('nor is it searched or erased, also before the node knows its cluster', async () => {
    await server.query(`INSERT INTO contexts (id, status, version, config_revision, last_seq) VALUES ('theirs', 'active', 0, 0, 0)`);
    const opened = (archive = await open());
    for (const clusterId of [null, 'another']) {
      if (clusterId !== null) opened.start(clusterId);
      const expected = clusterId === null ? /Try again later/ : /cannot use the archive/;
      await until(expected.source, () => opened.search.find({ phrases: ['a'], prefix: '', metadata: [], after: null, limit: 1 }).then(() => assert.fail('it was searched'), (error) => expected.test(String(error))));
      for (const kind of ['context', 'messages'] as const) assert.equal(await opened.erase(groupOf('theirs'), [archiveErasure(kind, { context: 'theirs', from: 1, upto: 1 })]), false);
    }
    assert.deepEqual(await server.query('SELECT status FROM contexts'), [{ status: 'active' }]);
  });
});

describe('Postgres trouble', () => {
  test('killed and restarted many times under load: nothing missing, nothing twice, no mark above what is there', async () => {
    fill(30, 20);
    await start({ flushIntervalMs: 10, batchSize: 100 });
    for (let round = 0; round < 5; round++) {
      fill(30, 40);
      const before = metrics.of('inserted');
      await until('flushing', () => metrics.of('inserted') > before);
      await server.stop(round % 2 === 0 ? 'crash' : 'fast');
      fill(30, 10);
      const page = await archive?.reader.readRange({ context: 'c-0', incarnation: 0 }, { from: 1, to: 1, bytesMax: 1e6 });
      assert.equal(page?.ok, false);
      await server.run();
      await assertMarksHold();
    }
    await until('caught up', () => source.done);
    await assertArchived();
    assert.ok(log.has('archive_failed') && log.has('archive_recovered'));
  });

  test('down at the start: gauges tell the backlog, and it is archived when Postgres comes', async () => {
    await server.stop('fast');
    fill(25, 4);
    await start();
    await until('the failure', () => log.has('archive_failed'));
    await until('the backlog is known', () => metrics.of('pendingRows') === 100);
    assert.equal(metrics.of('pendingContexts'), 25);
    assert.equal(metrics.lags.size, 20, 'the worst contexts only');
    await server.run();
    await until('caught up', () => source.done);
    await until('gauges at rest', () => metrics.of('pendingRows') === 0 && metrics.lags.size === 0);
    await assertArchived();
  });

  test('connections cut in mid-flush by an administrator cost nothing but a retry', async () => {
    fill(20, 200);
    await start({ batchSize: 50 });
    for (let i = 0; i < 4; i++) {
      const before = metrics.of('inserted');
      await until('flushing', () => metrics.of('inserted') > before || source.done);
      await server.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'fastpaca-archive%'`);
    }
    await until('caught up', () => source.done);
    await assertArchived();
  });

  test('a database too slow for a batch gets smaller ones until they fit its time', async () => {
    await start({ flushIntervalMs: 10 });
    await until('prepared', async () => (await server.query(`SELECT to_regclass('messages') AS name`))[0]?.['name'] !== null);
    await archive?.close();
    await server.query(`CREATE FUNCTION dawdle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.002); RETURN NEW; END $$;
      CREATE TRIGGER dawdle BEFORE INSERT ON messages FOR EACH ROW EXECUTE FUNCTION dawdle()`);
    try {
      fill(4, 400);
      // 1600 rows take over 3 s and 400 take about one.
      await start({ flushIntervalMs: 10, batchSize: 1600, postgresUrl: `${server.url}?statement_timeout=1200` });
      await until('confirmed', () => source.done);
      await assertArchived();
      assert.ok(log.lines.some(({ reason }) => String(reason).includes('57014')));
    } finally {
      await server.query('DROP TRIGGER dawdle ON messages; DROP FUNCTION dawdle');
    }
  });

  test('a lock on the table only delays, and closing does not wait for it', async () => {
    await start();
    await until('prepared', async () => (await server.query(`SELECT to_regclass('messages') AS name`))[0]?.['name'] !== null);
    const locker = new pg.Client({ connectionString: server.url });
    await locker.connect();
    await locker.query('BEGIN; LOCK TABLE messages IN ACCESS EXCLUSIVE MODE');
    fill(1, 3);
    await until('a flush hangs', () => metrics.of('attempted') > 0);
    await archive?.close();
    archive = null;
    await locker.query('ROLLBACK');
    await locker.end();
    assert.equal(source.done, false);
    await start();
    await until('confirmed', () => source.done);
    await assertArchived();
  });
});

describe('the circuit breaker', () => {
  test('waits longer after each failure, lets one try when its time has come, and forgets all on success', () => {
    let now = 0;
    const breaker = new Breaker({ stepMs: 100, stepMsMax: 1000, random: () => 1, now: () => now });
    const waits: number[] = [];
    for (let i = 0; i < 6; i++) {
      assert.equal(breaker.enter(), true);
      assert.equal(i === 0 || !breaker.enter(), true, 'only one tries');
      breaker.failed();
      breaker.failed();
      waits.push(breaker.waitMs());
      assert.equal(breaker.enter(), false);
      now += breaker.waitMs();
    }
    assert.deepEqual(waits, [100, 200, 400, 800, 1000, 1000]);
    assert.equal(breaker.enter(), true);
    breaker.succeeded();
    assert.equal(breaker.isOpen, false);
    assert.equal(breaker.enter() && breaker.enter(), true);
  });

  test('jitter keeps at least half of the step', () => {
    const breaker = new Breaker({ stepMs: 100, stepMsMax: 1000, random: () => 0, now: () => 0 });
    breaker.enter();
    breaker.failed();
    assert.equal(breaker.waitMs(), 50);
  });
});

test('statistics of words that an earlier release left on are turned off', async () => {
  await server.query('ALTER TABLE IF EXISTS message_words ALTER words SET STATISTICS -1');
  const isOff = async (): Promise<boolean> => (await server.query(`SELECT FROM pg_attribute WHERE attrelid = 'message_words'::regclass AND attname = 'words' AND attstattarget = 0`)).length > 0;
  fill(1, 1);
  await start();
  await until('the flush', () => source.done);
  await until('the statistics to be off', isOff);
});

test('fsync=off and full_page_writes=off are logged', async () => {
  for (const setting of ['fsync', 'full_page_writes']) await server.query(`ALTER SYSTEM SET ${setting} = off`);
  await server.stop('fast');
  await server.run();
  fill(1, 1);
  await start();
  await until('the flush', () => source.done);
  assert.deepEqual(log.lines.filter(({ type }) => type === 'archive_not_durable').map(({ setting }) => setting), ['fsync', 'full_page_writes']);
});
