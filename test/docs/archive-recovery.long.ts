/** The procedures of docs/archive-recovery.md: the test runs their blocks, and starts the nodes. */
import assert from 'node:assert/strict';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { fill, logsOf, say, send, TRIMMING } from '../support/archived-store.ts';
import { PostgresServer, queryOnce } from '../support/postgres.ts';
import { call, startCluster, until, type NodeProcess } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { Terminal } from './terminal.ts';

const PAGE = readFileSync(join(ROOT, 'docs/archive-recovery.md'), 'utf8');

function blocksOf(heading: string): string[] {
  const section = PAGE.split('\n## ').find((text) => text.startsWith(heading)) ?? assert.fail();
  return [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(([, block = '']) => block);
}

/** Answers yes where a command asks. */
async function run(block: string | undefined, env: Record<string, string>): Promise<string> {
  const variables = Object.entries(env).map(([name, value]) => `${name}='${value}'`);
  const commands = block?.replace(/archive (adopt|detach)/, '$& --yes') ?? assert.fail();
  const terminal = await Terminal.open({});
  const { isOk, output } = await terminal.run(['set -e', ...variables, commands].join('\n'));
  assert.ok(isOk, output);
  return output;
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

test('the archive moves to a new server', async () => {
  const [copy, check] = blocksOf('Move the archive');
  const logs = await logsOf(production);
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
  await run(copy?.split('\n')[0], { SNAPSHOT: staging.dir });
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
