/** No credential of a request reaches Postgres, a stream or an export. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { join } from 'node:path';
import { startModel } from '../support/model/index.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, startCluster, until } from '../support/processes.ts';
import { execute, ROOT } from '../support/programs.ts';
import { StreamClient, streamUrl } from '../support/stream-client.ts';
import { readAll, SECRETS, sendAllSecrets } from './credential-places.ts';

const model = await startModel();
const postgres = await PostgresServer.start();
const cluster = await startCluster(1, {
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_ANTHROPIC_URL: model.url,
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
});
after(() => postgres.remove());
const { url } = cluster.node(0);
const streams: StreamClient[] = [];
after(() => streams.forEach((stream) => stream.close()));
const ids = await sendAllSecrets({ url, model }, async (id) => {
  await call(`${url}/v1/contexts/${id}`, 'PUT', {});
  streams.push(await StreamClient.open(streamUrl(url, id, '?drafts=true')));
});

function assertRedacted(text: string, place: string): void {
  assert.match(text, /\[redacted\]/, place);
  assert.equal(text.match(SECRETS), null, place);
}

/** All rows of a table or a view, with the bytes of binary columns as text. */
async function rowsOf(table: string): Promise<string> {
  const rows = await postgres.query(`SELECT * FROM ${table}`);
  const textOf = (value: unknown) => (Buffer.isBuffer(value) ? value : JSON.stringify(value));
  return rows.flatMap((row) => Object.values(row).map(textOf)).join('\n');
}

test('no table or view of Postgres has a credential', async () => {
  const countOf = async (query: string) => (await postgres.query(query).catch(() => [])).length;
  const isArchived = async () =>
    (await countOf('SELECT DISTINCT context_id FROM messages')) === ids.length &&
    (await countOf('SELECT 1 FROM call_requests')) === ids.length - 1;
  await until('the archive to have all conversations', isArchived);
  const tables = await postgres.query<{ name: string }>(
    `SELECT format('%I.%I', table_schema, table_name) AS name FROM information_schema.tables
     WHERE table_schema NOT IN ('pg_catalog', 'information_schema')`,
  );
  const texts = [];
  for (const { name } of tables) texts.push(await rowsOf(name));
  assertRedacted(texts.join('\n'), 'Postgres');
});

test('no stream has a credential', async () => {
  const frames = () => streams.map((stream) => JSON.stringify(stream.frames));
  await until('the answers', () => frames().every((text) => text.includes('On its way')));
  assertRedacted(frames().join(), 'streams');
});

test('no read and no export has a credential', async () => {
  for (const id of ids) assertRedacted(await readAll(url, id), id);
  const options = { cwd: cluster.dir, env: { FASTPACA_URL: url, HOME: cluster.dir } };
  for (const args of [['--all'], ['--calls', '--all', '--with-parameters']]) {
    const cli = join(ROOT, 'cli/fastpaca.js');
    const { code, out, err } = await execute(cli, ['export', ...args], options);
    assert.equal(code, 0, err);
    assertRedacted(out, args.join(' '));
  }
});
