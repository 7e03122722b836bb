/** The manual's procedures with Postgres: the test runs their blocks, and starts the nodes. */
import assert from 'node:assert/strict';
import { cpSync, existsSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fill, logsOf, say, send, TRIMMING } from '../support/archive/archived-store.ts';
import { listen } from '../support/ports.ts';
import { PostgresServer, queryOnce } from '../support/postgres/postgres.ts';
import { call, startCluster, until, type NodeProcess } from '../support/processes.ts';
import { Standby } from '../support/postgres/standby.ts';
import { attempt, blocksOf, run } from './procedures.ts';

/** The same database, over connections that break when a dump asks for the messages. */
async function breakingOff(url: string): Promise<string> {
  const { port } = new URL(url);
  const relay = createServer((client) => {
    const server = connect(Number(port), '127.0.0.1');
    server.pipe(client);
    client.on('data', (bytes: Buffer) => {
      if (/COPY \w+\.messages /.test(bytes.toString())) client.destroy();
      else server.write(bytes);
    });
    client.on('close', () => server.destroy());
    for (const socket of [client, server]) socket.on('error', () => undefined);
  });
  return url.replace(port, String(await listen(relay.unref())));
}

async function assertEmpty(url: string): Promise<void> {
  assert.deepEqual(await queryOnce(url, 'SELECT relname FROM pg_stat_user_tables'), []);
}

async function startServer(): Promise<PostgresServer> {
  const server = await PostgresServer.start();
  after(() => server.remove());
  await server.query('CREATE ROLE fastpaca LOGIN');
  return server;
}

async function createDatabase(server: PostgresServer, name: string): Promise<string> {
  await server.query(`CREATE DATABASE ${name} OWNER fastpaca`);
  return `postgres://fastpaca@127.0.0.1:${server.port}/${name}`;
}

const [oldServer, newServer] = await Promise.all([startServer(), startServer()]);
const OLD_URL = await createDatabase(oldServer, 'production');
const NEW_URL = await createDatabase(newServer, 'production');
await queryOnce(OLD_URL, 'CREATE SCHEMA archive; ALTER ROLE fastpaca SET search_path = archive');
const cluster = await startCluster(1, { ...TRIMMING, DATABASE_URL: OLD_URL });
const production = cluster.node(0);
await fill(production);

/** A node that is not started, on a copy of production's volume. */
async function snapshot(name: string): Promise<NodeProcess> {
  const copy = await cluster.add(production.name, join(cluster.dir, name));
  await production.kill('SIGTERM');
  cpSync(production.dir, copy.dir, { recursive: true });
  await production.startReady();
  return copy;
}

const messagesIn = (url: string) =>
  queryOnce(url, 'SELECT context_id, seq, body FROM messages ORDER BY 1, 2');

test('a move whose dump breaks off fails, copies nothing, and can be called off', async () => {
  const [copy] = blocksOf('Move the archive');
  const { isOk, output } = await attempt(copy, { OLD_URL: await breakingOff(OLD_URL), NEW_URL });
  assert.match(output, /pg_dump: error/);
  await assertEmpty(NEW_URL);
  assert.equal(isOk, false);
  const isRefused = async () =>
    (await call(`${production.url}/v1/cluster/jobs`)).text.includes('25006');
  await until('a refused write', isRefused);
  await run(blocksOf('Call the move off')[0], { OLD_URL });
  await say(production, 'staying', 'one');
});

test('the archive moves to a new server, also at the second attempt', async () => {
  const [copy, check] = blocksOf('Move the archive');
  const logs = await logsOf(production);
  // The new server lacks this role.
  await oldServer.query('CREATE ROLE analyst');
  await queryOnce(OLD_URL, 'GRANT SELECT ON messages TO analyst');
  assert.equal((await attempt(copy, { OLD_URL, NEW_URL: `${NEW_URL}_misspelt` })).isOk, false);
  await run(copy, { OLD_URL, NEW_URL });
  assert.deepEqual(await logsOf(production), logs);
  const message = { role: 'user', content: 'meanwhile' };
  await send(production, 'POST', 'moving/messages', { create: true, message });
  production.env['DATABASE_URL'] = NEW_URL;
  await production.restart('SIGTERM');
  assert.match(await run(check, { FASTPACA_URL: production.url }), /^Archive: ok\./);
  await say(production, 'moving', 'afterwards');
  assert.equal((await messagesIn(NEW_URL)).length, (await messagesIn(OLD_URL)).length + 2);
  assert.deepEqual(await logsOf(production), logs);
});

test('a dump that breaks off is neither kept nor loaded', async () => {
  const [dump, load] = blocksOf('Backups without the archive', 'backup');
  const DUMP = join(cluster.dir, 'archive.dump');
  const url = await createDatabase(newServer, 'loaded');
  const broken = await attempt(dump, { DUMP, DATABASE_URL: await breakingOff(NEW_URL) });
  assert.deepEqual([broken.isOk, existsSync(DUMP)], [false, false]);
  assert.equal((await attempt(load, { DUMP: `${DUMP}.partial`, NEW_URL: url })).isOk, false);
  await assertEmpty(url);
  await run(dump, { DUMP, DATABASE_URL: NEW_URL });
  await run(load, { DUMP, NEW_URL: url });
  assert.deepEqual(await messagesIn(url), await messagesIn(NEW_URL));
});

test('a staging copy whose dump breaks off fails, and copies nothing', async () => {
  const copy = blocksOf('Make a staging copy')[0]?.split('&&')[1];
  const STAGING_URL = await createDatabase(newServer, 'broken');
  const { isOk } = await attempt(copy, { PRODUCTION_URL: await breakingOff(NEW_URL), STAGING_URL });
  await assertEmpty(STAGING_URL);
  assert.equal(isOk, false);
});

test('a staging copy has all conversations, and its erasures spare production', async () => {
  const [copy, adopt] = blocksOf('Make a staging copy');
  const logs = await logsOf(production);
  const staging = await snapshot('staging');
  await say(production, 'newer', 'one');
  const STAGING_URL = await createDatabase(newServer, 'staging');
  await run(copy, { SNAPSHOT: staging.dir, PRODUCTION_URL: NEW_URL, STAGING_URL });
  await staging.startReady({ DATABASE_URL: STAGING_URL });
  const output = await run(adopt, { FASTPACA_URL: staging.url });
  assert.match(output, /No conversation is lost.*deleted: 1 conversation and 1 message\./s);
  assert.deepEqual(await logsOf(staging), logs);
  await until('the purge', async () => {
    return (await send(staging, 'DELETE', 'cold?purge=true')).status === 204;
  });
  await staging.kill('SIGKILL');
  assert.deepEqual(await logsOf(production), logs);
});

test('a staging copy without the archive has the hot conversations', async () => {
  const [copy, , detach] = blocksOf('Make a staging copy');
  const staging = await snapshot('small');
  await run(copy?.split('&&')[0], { SNAPSHOT: staging.dir });
  await staging.startReady({ FASTPACA_ARCHIVER_ENABLED: 'false' });
  assert.match(await run(detach, { FASTPACA_URL: staging.url }), /cold +2 +lost\ntrimmed +4 +lost/);
  assert.deepEqual(await logsOf(staging, ['hot']), await logsOf(production, ['hot']));
  const { json } = await call(`${staging.url}/v1/contexts/cold/messages`);
  assert.equal(json['error'], 'context_lost');
  await staging.kill('SIGKILL');
});

test('a snapshot of the volumes brings nodes and archive back to its time', async () => {
  const [restore, adopt] = blocksOf('Restore a snapshot of the volumes');
  const [logs, messages] = [await logsOf(production), await messagesIn(NEW_URL)];
  const restored = await snapshot('restored');
  for (const id of ['cold', 'trimmed', 'later']) await say(production, id, 'later');
  await production.kill('SIGKILL');
  assert.match(await run(restore, { SNAPSHOT: restored.dir }), /fastpaca archive adopt/);
  await restored.startReady();
  await run(adopt, { FASTPACA_URL: restored.url });
  assert.deepEqual([await logsOf(restored), await messagesIn(NEW_URL)], [logs, messages]);
  for (const id of ['cold', 'trimmed', 'later']) await say(restored, id, 'instead');
});

test('the archive moves to a promoted standby', async () => {
  const [stop, allow] = blocksOf('Move to a standby');
  const primary = await startServer();
  const old = await createDatabase(primary, 'production');
  const standby = await Standby.of(primary);
  after(() => standby.remove());
  const urls = { OLD_URL: old, NEW_URL: old.replace(`${primary.port}`, `${standby.server.port}`) };
  const node = (await startCluster(1, { ...TRIMMING, DATABASE_URL: old })).node(0);
  await say(node, 'chat', 'one', 'two', 'three', 'four');
  await run(stop, urls);
  assert.equal((await attempt(allow, urls)).isOk, false, 'before the promotion');
  await standby.server.query('SELECT pg_promote()');
  await run(allow, urls);
  await node.restart('SIGTERM', { DATABASE_URL: urls.NEW_URL });
  await say(node, 'chat', 'five');
  assert.deepEqual(
    [(await messagesIn(old)).length, (await messagesIn(urls.NEW_URL)).length],
    [4, 5],
  );
});
