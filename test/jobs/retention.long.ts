/** Retention on a real node with Postgres, whose clock is moved by days. The tests build on each other. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { Level } from 'level';
import { groupOf } from '../../src/base/context-id.ts';
import { Space, STATE_PREFIX_BYTES, TABLES, tableRange } from '../../src/storage/disk-format.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { CLI } from '../support/programs.ts';
import { buildWrongClock } from '../support/machine/wrong-clock.ts';

const HOUR = 3600;
const WAIT_MS = 60_000;
/** Without repetitions, which LevelDB would compress. */
const SECRET = 'QZ7XK2WJ9VH4';
const ASKED = 'M8YP3GB6TF5R';

const postgres = await PostgresServer.start();
const cluster = await ClusterProcesses.create(1, {
  FASTPACA_ARCHIVER_ENABLED: 'true',
  DATABASE_URL: postgres.url,
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
  FASTPACA_COLD_AFTER_MS: '1000',
  FASTPACA_UPSTREAM_URL: 'echo',
});
after(() => cluster.stop().finally(() => postgres.remove()));
const node = cluster.node(0);
const clock = await buildWrongClock(cluster.dir);
const env = clock.env(node);
// The node begins days ago, at 01:00 UTC: after a sweep.
const START = HOUR - (Math.floor(Date.now() / 1000) % (24 * HOUR)) - 240 * HOUR;
await setHour(0);

/** A single node follows a jump of its clock only at a start. */
async function setHour(hour: number): Promise<void> {
  if (node.running) await node.kill('SIGKILL');
  await clock.jump(node, START + hour * HOUR);
  await node.startReady(env);
}

const statusOf = async (method: string, path: string, body?: object): Promise<number> =>
  (await call(`${node.url}/v1${path}`, method, body)).status;
const countOf = async (rows: string) => (await postgres.query(`SELECT FROM ${rows}`)).length;
const said = (content: string) => ({ role: 'user', content });

async function send<T>(method: string, path: string, body?: object): Promise<T> {
  const { status, text } = await call(`${node.url}/v1${path}`, method, body);
  assert.ok(status < 300, text);
  return JSON.parse(text) as T;
}

async function listIds(): Promise<string[]> {
  const { contexts } = await send<{ contexts: { id: string }[] }>('GET', '/contexts');
  return contexts.map(({ id }) => id);
}

async function untilCold(count: number): Promise<void> {
  // The table is missing until the node has migrated the archive.
  const imaged = () => countOf('fastpaca_images GROUP BY context_id').catch(() => 0);
  await until('the images', async () => (await imaged()) === count, WAIT_MS);
  const metrics = async () => (await call(`${node.url}/metrics`)).text;
  await until('cooling', async () => /^fastpaca_contexts_hot 0$/m.test(await metrics()), WAIT_MS);
}

/** The log joins equal lines. */
async function countSwept(): Promise<number> {
  const lines = (await node.log()).match(/"type":"swept".*\n/g) ?? [];
  return lines.reduce((sum, line) => sum + Number(/"repeated":(\d+)/.exec(line)?.[1] ?? 1), 0);
}

async function filesHave(text: string): Promise<boolean> {
  for (const name of await readdir(join(node.dir, 'db'))) {
    const bytes = await readFile(join(node.dir, 'db', name)).catch(() => null);
    // A compaction may have moved the text to a file that was not listed.
    if (bytes === null) return filesHave(text);
    if (bytes.includes(text)) return true;
  }
  return false;
}

test('an erasure by age takes cold contexts, and spares those with a later write', async () => {
  for (const id of ['named-old', 'named-used']) {
    const create = { metadata: { user_id: 'ann' }, ttl_seconds: 4 * HOUR };
    await send('POST', `/contexts/${id}/messages`, { create, message: said(ASKED) });
  }
  await setHour(2);
  await untilCold(2);
  await send('POST', '/contexts/named-used/messages', { message: said('Still here') });
  for (const time of ['', 'soon', '2999-01-01'])
    assert.equal(await statusOf('DELETE', `/contexts?purge=true&updated_before=${time}`), 400);
  const erase = (idle: string) =>
    promisify(execFile)(process.execPath, [CLI, 'erase', '-y', '--idle', idle, '--url', node.url]);
  for (const idle of ['', '0d', '90', '3m']) await assert.rejects(erase(idle), /--idle/);
  assert.match((await erase(`${-START - HOUR}s`)).stdout, /^named-old\nErased 1 conversation /);
  assert.deepEqual(await listIds(), ['named-used']);
  assert.equal(await countOf("fastpaca_images WHERE context_id = 'named-old'"), 0);
});

test('an expiry deletes rows at once, and leaves the files to a sweep or an erasure', async () => {
  const model = 'echo';
  await send('POST', '/apps/shop/chat/completions', { model, messages: [said(SECRET)] });
  await send('POST', '/conversations', { items: [said(SECRET)] });
  const first = await send<{ id: string }>('POST', '/responses', { model, input: SECRET });
  // The second one forks.
  for (const input of ['One way', 'Another'])
    await send('POST', '/responses', { model, input, previous_response_id: first.id });
  const ids = await listIds();
  assert.equal(ids.length, 5);
  for (const id of ids) await send('PUT', `/contexts/${id}`, { ttl_seconds: 4 * HOUR });
  await untilCold(5);
  await setHour(7);
  const left = 'messages UNION ALL SELECT FROM fastpaca_images';
  await until('the expiry', async () => (await countOf(left)) === 0, WAIT_MS);
  assert.deepEqual(await listIds(), []);
  assert.ok((await filesHave(SECRET)) && (await filesHave(ASKED)));

  const erase = () => statusOf('DELETE', '/contexts?purge=true&metadata.user_id=ann');
  assert.equal(await erase(), 202);
  await until('the erasure', async () => (await erase()) === 204, WAIT_MS);
  assert.equal(await filesHave(ASKED), false);

  await setHour(12);
  const groups = new Set(ids.filter((id) => !id.startsWith('named')).map(groupOf));
  await until('the sweep', async () => (await countSwept()) === groups.size, WAIT_MS);
  assert.equal(await filesHave(SECRET), false);
  for (const id of ids) assert.equal(await statusOf('PUT', `/contexts/${id}`, {}), 409);
});

test('days later, only sums and the ids that clients chose are left', async () => {
  const own = await postgres.query<{ id: string }>("SELECT id FROM contexts WHERE id !~ '^named'");
  assert.equal(own.length, 4);
  await setHour(72);
  for (const { id } of own) {
    const isFree = async () => (await statusOf('DELETE', `/contexts/${id}?purge=true`)) === 404;
    await until(`the end of ${id}`, isFree, WAIT_MS);
  }
  assert.equal(await countOf('contexts'), 2);
  const tables = await postgres.query<{ name: string }>(
    "SELECT table_name AS name FROM information_schema.columns WHERE column_name = 'context_id'",
  );
  for (const { name } of tables)
    assert.equal(await countOf(`${name} WHERE context_id !~ '^named'`), 0, name);

  // The journal of an idle group names the ids for another hour. A later tick drops it.
  await setHour(74);
  const [{ step } = assert.fail()] = await postgres.query('SELECT step FROM fastpaca_archive');
  const hasTicked = async () => (await countOf(`fastpaca_archive WHERE step > ${step} + 8`)) > 0;
  await until('further ticks', hasTicked, WAIT_MS);
  // A changed context keeps a mark until the indexes are updated, as they are for a bill.
  await send('GET', '/costs?by=day');
  await node.kill('SIGTERM');
  const db = new Level<Buffer>(join(node.dir, 'db'), { keyEncoding: 'buffer' });
  // Without the topology, which is group 256.
  const keys = await db.keys({ gte: Buffer.of(Space.state), lt: Buffer.of(Space.state, 1) }).all();
  const allKeys = Buffer.concat(await db.keys().all());
  await db.close();
  for (const { id } of own) assert.ok(!allKeys.includes(id), `an index has ${id}`);
  const byCode = new Map(
    TABLES.map((name) => [tableRange(0, 0, name).gte[STATE_PREFIX_BYTES], name]),
  );
  const rows = keys.map((key) => String(byCode.get(key[STATE_PREFIX_BYTES])));
  const ofGroups = ['ledger', 'newestImage', 'archiveState', 'fence'];
  assert.deepEqual(
    rows.filter((table) => !ofGroups.includes(table)),
    ['header', 'header'],
  );
});
