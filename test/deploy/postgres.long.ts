/**
 * A node's archive on the oldest and newest supported Postgres and through PgBouncer. The lines for managed services
 * come from docs/archive.md and run against local servers that are set up alike.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { promisify } from 'node:util';
import { freePort } from '../support/ports.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../support/processes.ts';
import {
  PASSWORD,
  SERVER_USER,
  startTlsPostgres,
  type TlsPostgres,
} from '../support/postgres/postgres-tls.ts';
import { ROOT, TEST_FLAGS } from '../support/programs.ts';
import { tool } from '../support/tools.ts';
import { listens } from './listens.ts';

const PAGE = readFileSync(join(ROOT, 'docs/archive.md'), 'utf8');
const SCHEMA_OPTION = '&options=-csearch_path%3Darchive';

/** With the role `fastpaca`, which is no superuser and needs TLS, set up by the statements of the page. */
async function startPostgres(t: TestContext, options: { bin?: string } = {}): Promise<TlsPostgres> {
  const postgres = await startTlsPostgres(options);
  t.after(() => postgres.remove());
  await postgres.server.query(
    `CREATE ROLE fastpaca LOGIN PASSWORD '${PASSWORD}'; GRANT ALL ON SCHEMA public TO fastpaca`,
  );
  for (const [, sql = ''] of PAGE.matchAll(/run `((?:CREATE|ALTER) [^`]+)`/g))
    await postgres.server.query(sql);
  return postgres;
}

/** Returns the port. */
async function startPgBouncer(
  t: TestContext,
  { dir, server, pair }: TlsPostgres,
  settings: string,
): Promise<number> {
  const port = await freePort();
  const file = join(dir, `pgbouncer-${port}.ini`);
  writeFileSync(join(dir, 'users'), `"fastpaca" "${PASSWORD}"\n"fastpaca.PROJECT" "${PASSWORD}"\n`);
  writeFileSync(
    file,
    `[databases]
postgres = host=127.0.0.1 port=${server.port} user=fastpaca password=${PASSWORD}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = ${dir}/users
client_tls_sslmode = require
client_tls_cert_file = ${pair.cert}
client_tls_key_file = ${pair.key}
server_tls_sslmode = require
server_round_robin = 1
${settings}
`,
  );
  const child = spawn(tool('pgbouncer'), [file], { ...SERVER_USER, stdio: 'ignore' });
  t.after(async () => {
    if (child.kill('SIGKILL')) await once(child, 'exit');
  });
  await until('PgBouncer to listen', () => listens(port));
  return port;
}

function documentedUrl(
  service: string,
  { server, bundle, sockets }: TlsPostgres,
  port = server.port,
): string {
  const line = new RegExp(`^\\| ${service} \\| \`(.+?)\``, 'm').exec(PAGE)?.[1] ?? '';
  assert.match(
    line,
    /@HOST[:/]|@\/DATABASE\?host=\/cloudsql\//,
    `${service} needs a placeholder for its address`,
  );
  return line
    .replace('USER', 'fastpaca')
    .replace('PASSWORD', PASSWORD)
    .replace('DATABASE', 'postgres')
    .replace(/HOST(:\d+)?/, `localhost:${port}`)
    .replace(/\/cloudsql\/[^&]+/, `${sockets}&port=${port}`)
    .replace(/\/etc\/fastpaca\/[^&]+/, bundle);
}

async function startNode(
  t: TestContext,
  url: string,
  env: Record<string, string> = {},
): Promise<NodeProcess> {
  const archive = {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: '200',
    FASTPACA_ARCHIVE_GRACE_MS: '200',
    FASTPACA_TAIL_KEEP: '5',
  };
  const cluster = await ClusterProcesses.start(1, { ...archive, DATABASE_URL: url, ...env });
  t.after(() => cluster.stop());
  return cluster.node(0);
}

async function schemasOfTables({ server }: TlsPostgres): Promise<string[]> {
  const rows = await server.query<{ schemaname: string }>(
    `SELECT schemaname FROM pg_tables WHERE tablename = 'messages'`,
  );
  return rows.map(({ schemaname }) => schemaname);
}

/** Flushes, trims, reads trimmed messages, searches and erases. */
async function useArchive(
  node: NodeProcess,
  postgres: TlsPostgres,
  schema = 'archive',
): Promise<void> {
  const context = `${node.url}/v1/contexts/c`;
  const wait = (what: string, condition: () => Promise<boolean>): Promise<void> =>
    until(what, condition, 30_000, () => node.logTail());
  const words = Array.from({ length: 60 }, (_, i) => `word${i}`);
  await call(context, 'PUT', {
    token_budget: 100,
    policy: { strategy: 'last_n', config: { limit: 4 } },
  });
  for (const text of words)
    await call(`${context}/messages`, 'POST', {
      message: { role: 'user', parts: [{ type: 'text', text }] },
    });
  await wait('trimming', async () => Number((await call(context)).json['trimmed_seq']) > 30);
  assert.deepEqual((await call(`${context}/messages?from_seq=1`)).text.match(/word\d+/g), words);
  await wait('a search hit', async () =>
    /"seq":8\b/.test((await call(`${node.url}/v1/search?q=word7`)).text),
  );
  assert.deepEqual(await schemasOfTables(postgres), [schema]);
  assert.equal((await call(`${context}?purge=true`, 'DELETE')).status, 202);
  await wait(
    'erasure',
    async () => (await postgres.server.query(`SELECT FROM ${schema}.messages`)).length === 0,
  );
  assert.doesNotMatch(
    await node.log(),
    new RegExp(`archive_(failed|unusable|read_failed)|${PASSWORD}`),
  );
}

for (const [folder, version] of Object.entries({ oldest: 14, newest: 18 })) {
  test(`Postgres ${version} serves a node over TLS and passes the tests of the SQL`, async (t) => {
    const postgres = await startPostgres(t, { bin: dirname(tool('postgres', folder)) });
    assert.match(
      JSON.stringify(await postgres.server.query('SELECT version()')),
      new RegExp(`PostgreSQL ${version}\\.`),
    );
    const node = await startNode(t, postgres.url('sslmode=verify-full', 'fastpaca'), {
      PGSSLROOTCERT: postgres.authority.cert,
    });
    await useArchive(node, postgres);
    await node.kill('SIGTERM');
    await postgres.server.query('DROP SCHEMA archive CASCADE');
    const files = ['write', 'edits', 'search', 'analytics', 'migration'].map(
      (name) => `test/archiver/${name}.long.ts`,
    );
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined, DATABASE_URL: postgres.server.url };
    await promisify(execFile)(
      process.execPath,
      [
        ...TEST_FLAGS,
        '--test',
        '--test-concurrency=1',
        '--test-reporter=./test/support/reporter.ts',
        ...files,
      ],
      { cwd: ROOT, env },
    ).catch((error: { stdout: string }) => assert.fail(error.stdout));
  });
}

for (const service of ['Amazon RDS', 'Cloud SQL', 'Neon']) {
  test(`the line for ${service} works`, async (t) => {
    const postgres = await startPostgres(t);
    const system = service === 'Neon' ? { SSL_CERT_FILE: postgres.authority.cert } : {};
    await useArchive(await startNode(t, documentedUrl(service, postgres), system), postgres);
  });
}

for (const [service, mode] of [
  ['Supabase', 'session'],
  ['PgBouncer', 'transaction'],
] as const) {
  test(`the line for ${service} works with ${mode} pooling`, async (t) => {
    const postgres = await startPostgres(t);
    const port = await startPgBouncer(t, postgres, `pool_mode = ${mode}`);
    await useArchive(await startNode(t, documentedUrl(service, postgres, port)), postgres);
  });
}

test('no table is created if PgBouncer refuses or drops the schema of the URL', async (t) => {
  const postgres = await startPostgres(t);
  await postgres.server.query('ALTER ROLE fastpaca RESET search_path');
  for (const settings of ['', 'ignore_startup_parameters = options']) {
    const node = await startNode(
      t,
      documentedUrl('PgBouncer', postgres, await startPgBouncer(t, postgres, settings)) +
        SCHEMA_OPTION,
    );
    await until('the remedy in the log', async () =>
      /archive_unusable.*ALTER ROLE/.test(await node.log()),
    );
    assert.deepEqual(await schemasOfTables(postgres), []);
  }
});

test('an archive in the wrong schema and sslmode=require keep working, with warnings', async (t) => {
  const postgres = await startPostgres(t);
  await postgres.server.query('ALTER ROLE fastpaca RESET search_path');
  const port = await startPgBouncer(
    t,
    postgres,
    'ignore_startup_parameters = options,statement_timeout',
  );
  const url = documentedUrl('PgBouncer', postgres, port).replace(/\?.*/, '?sslmode=require');
  const node = await startNode(t, url);
  await until('the tables', async () => (await schemasOfTables(postgres)).length > 0);
  await node.kill('SIGTERM');
  node.start({ DATABASE_URL: url + SCHEMA_OPTION });
  await node.ready();
  await useArchive(node, postgres, 'public');
  assert.match(await node.log(), /archive_tls_unverified.*archive_setting_ignored/s);
});
