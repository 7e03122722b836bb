/** Text that Postgres refuses hides nothing, whichever release has archived it. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Backfill } from '../../../archiver/facts/backfill.ts';
import type { Queryable } from '../../../archiver/postgres.ts';
import { writeBatch } from '../../../archiver/writer.ts';
import { splitRow } from '../../../archiver/archived-rows.ts';
import { eraseAll } from '../../../archiver/erasures.ts';
import { renderMessage } from '../../../src/queries/index.ts';
import { append, created, user } from '../../support/contexts-fixture.ts';
import { KeptLog, MemoryBacklog } from '../../support/archive/memory-archive.ts';
import { openDatabase } from '../../support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../../support/processes.ts';
import { releasedServer, RELEASES } from '../../support/released.ts';
import { openTables, sliceOf } from '../tables.ts';
import { untilRows } from '../traffic.ts';

const METADATA = { user_id: 'ann', title: 'cake \ud83c', 'k\0': 'v\0' };
const saying = (text: string) => ({ role: 'user', parts: [{ type: 'text', text }] });
const MESSAGES = [
  saying('one\0hazelnut'),
  { ...saying('hazelnut\ud83c'), metadata: { vote: 'up', '\udf82': '\0' } },
  saying(JSON.stringify({ files: 'one\0hazelnut' })),
  { ...saying('hazelnut'), id: 'm\0' },
];

async function openNode(t: TestContext) {
  const database = await openDatabase();
  const cluster = await ClusterProcesses.create(1, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: database.url,
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_COLD_AFTER_MS: '1000',
  });
  t.after(() => cluster.stop().then(() => database.close()));
  const node = cluster.node(0);
  async function send(path: string, method = 'GET', body?: object) {
    const { status, text } = await call(`${node.url}/v1/${path}`, method, body);
    assert.ok(status < 300, text);
    return JSON.parse(text);
  }
  return { database, cluster, node, send };
}

test('searches and SQL have a cold chat of 0.3.0 and a new one, and reads are exact', async (t) => {
  const { database, cluster, node, send } = await openNode(t);
  async function write(id: string): Promise<void> {
    await send(`contexts/${id}`, 'PUT', { metadata: METADATA });
    for (const message of MESSAGES) await send(`contexts/${id}/messages`, 'POST', { message });
  }
  node.start({}, releasedServer(RELEASES[9]));
  await cluster.ready();
  await write('old');
  await until('it is cold', async () =>
    /^fastpaca_contexts_cold 1$/m.test((await call(`${node.url}/metrics`)).text),
  );
  await untilRows(database, 'SELECT metadata FROM contexts', [[null]]);
  await node.kill('SIGTERM');
  node.start();
  await cluster.ready();
  await write('new');

  const metadata = { user_id: 'ann', title: 'cake \ufffd', 'k\ufffd': 'v\ufffd' };
  await untilRows(database, 'SELECT metadata FROM conversations', [[metadata], [metadata]]);
  const counts = `SELECT count(parts) AS p, count(metadata->'vote') AS v, count(id) AS i FROM messages`;
  await untilRows(database, counts, [['8', '2', '2']]);
  const query = 'q=hazelnut&metadata.user_id=ann&metadata.k%00=v%00';
  await until('all hits', async () => (await send(`search?${query}`)).results.length === 8);
  for (const id of ['old', 'new']) {
    assert.deepEqual((await send(`contexts/${id}`)).metadata, METADATA);
    assert.partialDeepStrictEqual((await send(`contexts/${id}/messages`)).messages, MESSAGES);
  }
});

test('old rows are filled, and one that is erased meanwhile stays erased', async () => {
  const { database, client } = await openTables();
  const backlog = new MemoryBacklog();
  backlog.create('c');
  const rows = created();
  rows.run(append([user()]));
  const row = rows.get('message', 'c', 1) ?? assert.fail();
  const messages = Array.from({ length: 2500 }, (_, i) => splitRow(i + 1, row, renderMessage));
  await writeBatch(client, [{ ...sliceOf(backlog, 'c'), messages }]);
  await client.query('UPDATE messages SET parts = NULL');
  const options = { backlog, log: new KeptLog(), config: { migrateOnBoot: true } };

  const erasure = { kind: 'messages', context: 'c', from: 7, upto: 7, incarnation: 0 } as const;
  const overtaken: Queryable = {
    async query(text, values) {
      const result = await client.query(text, values);
      if (result.rows[0]?.body !== undefined) await eraseAll(client, [erasure], renderMessage);
      return result;
    },
  };
  const backfill = new Backfill(options);
  while (await backfill.step(overtaken)) await client.query('SELECT count(*) FROM transcripts');
  const lacking = await database.query('SELECT seq, role FROM messages WHERE parts IS NULL');
  assert.deepEqual(lacking, [{ seq: '7', role: '' }]);
  assert.deepEqual(await database.query('TABLE fastpaca_unfilled'), []);
});
