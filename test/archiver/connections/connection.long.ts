/** Connections of the archive to a real Postgres. test/deploy/psql.long.ts compares them with psql. */
import assert from 'node:assert/strict';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { Connector } from '../../../archiver/connections/connection.ts';
import { connectionWarnings, parseDatabase } from '../../../archiver/index.ts';
import { Pool } from '../../../archiver/connections/pool.ts';
import { PostgresTls } from '../../../archiver/connections/tls.ts';
import { loadConfig } from '../../../src/config/config.ts';
import { PASSWORD, startTlsPostgres, transportOf } from '../../support/postgres/postgres-tls.ts';

const postgres = await startTlsPostgres();
after(() => postgres.remove());

const connector = (query: string): Connector =>
  new Connector({ postgresUrl: postgres.url(query) }, { role: 'reader', statementMs: 4000 });

test('sslmode decides on TLS and on what is verified', async () => {
  const { url, authority, other, client, lockedKey, sockets } = postgres;
  const cases: [string, RegExp][] = [
    [url(''), /^tls$/],
    [url('', 'clear_only'), /^clear$/],
    [url('sslmode=disable'), /^clear$/],
    [url('sslmode=allow', 'tls_only'), /^tls$/],
    [url('sslmode=require'), /^tls$/],
    [url('sslmode=require', 'clear_only'), /pg_hba.conf rejects/],
    [url(`sslmode=require&sslrootcert=${other.cert}`), /set sslrootcert/],
    [url(`sslmode=no-verify&sslrootcert=${other.cert}`), /^tls$/],
    [url(`sslmode=verify-ca&sslrootcert=${authority.cert}`, 'either', '127.0.0.1'), /^tls$/],
    [
      url(`sslmode=verify-full&sslrootcert=${authority.cert}`, 'either', '127.0.0.1'),
      /does not match/,
    ],
    [url('sslmode=verify-ca'), /set sslrootcert/],
    [url('ssl=true'), /set sslrootcert/],
    [
      url('sslmode=require&ssl_min_protocol_version=TLSv1.3&ssl_max_protocol_version=TLSv1.2'),
      /^refused/,
    ],
    [
      url(`sslcert=${client.cert}&sslkey=${lockedKey}&sslpassword=${PASSWORD}`, 'by_certificate'),
      /^tls$/,
    ],
    [url(`host=${sockets}&sslmode=require`, 'either', ''), /^clear$/],
    [url('channel_binding=require'), /^tls$/],
    [url('channel_binding=require', 'postgres'), /does not offer it/],
    [url('channel_binding=require', 'by_cleartext'), /does not offer it/],
    [url('channel_binding=require', 'clear_only'), /does not offer it/],
  ];
  for (const [given, expected] of cases) assert.match(await transportOf(given), expected, given);
});

test('variables count where the URL is silent', async () => {
  const { url, bundle, other } = postgres;
  assert.equal(
    await transportOf(url('sslmode=verify-full'), { PGSSLROOTCERT: bundle, PGSSLMODE: 'disable' }),
    'tls',
  );
  assert.match(
    await transportOf(url(''), { PGSSLROOTCERT: other.cert, PGSSLMODE: 'require' }),
    /set sslrootcert/,
  );
});

test('each parameter has its variable, and the defaults differ from psql as documented', () => {
  const settingsOf = (query: string, env = {}) => {
    const DATABASE_URL = `postgres://host/db?${query}`;
    const { archiver } = loadConfig({ FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL, ...env });
    return parseDatabase(archiver ?? assert.fail());
  };
  const direct = settingsOf('', { PGSSLNEGOTIATION: 'direct', PGSSLCRL: 'list' });
  assert.deepEqual([direct.sslMode, direct.files.sslcrl?.value], ['verify-full', 'list']);
  const versions = { PGSSLMINPROTOCOLVERSION: 'TLSv1.1', PGSSLMAXPROTOCOLVERSION: 'TLSv1.2' };
  const { minVersion, maxVersion, home } = settingsOf('', { ...versions, HOME: '/home' });
  assert.deepEqual([minVersion, maxVersion, home], ['TLSv1.1', 'TLSv1.2', '/home']);
  assert.equal(settingsOf('ssl=true').sslMode, 'verify-full');
  assert.deepEqual(Object.keys(new PostgresTls(settingsOf('sslmode=verify-ca')).options()), [
    'secureContext',
  ]);
});

test('a wrong setting is refused by name and without secrets, never with a weaker connection', async () => {
  const { url, client, lockedKey, dir } = postgres;
  const cases: [string, RegExp][] = [
    [url('sslmode=verify_full'), /sslmode is "verify_full"; allowed: disable, /],
    [url(`sslmode=require?password=${PASSWORD}`), /sslmode is "require\?password=…"/],
    [url('sslmode=require&sslrootcert=system'), /needs sslmode=verify-full/],
    [url(`sslrootcert=${dir}/missing`), /sslrootcert cannot be read: ENOENT/],
    [url(`sslrootcert=${client.key}`), /holds no CERTIFICATE/],
    [url(`sslcert=${client.cert}`), /has no key/],
    [url(`sslcert=${client.cert}&sslkey=${lockedKey}`), /sslpassword/],
    [url(`sslcert=${client.cert}&sslkey=-----BEGIN${PASSWORD}`), /sslkey holds PEM text/],
    [url('statement_timeout=soon'), /statement_timeout is "soon"/],
    [url('statement_timeout=25d'), /up to 24d/],
  ];
  for (const [given, expected] of cases) {
    const answer = await transportOf(given);
    assert.match(answer, expected);
    assert.ok(!answer.includes(PASSWORD), answer);
  }
  for (const postgresUrl of [
    'postgres://a,b/db',
    'postgres://user:a/b@host/db',
    'postgres://user:1?b@host/db',
  ]) {
    assert.throws(() => parseDatabase({ postgresUrl }), /one host, and percent-encode/);
  }
});

test('settings that ask for TLS without verifying the server give a warning', () => {
  const root = `sslrootcert=${postgres.authority.cert}`;
  const types = (query: string, postgresEnv = {}): string =>
    connectionWarnings({ postgresUrl: postgres.url(query), postgresEnv })
      .map(({ type }) => type)
      .join();
  for (const query of [
    'sslmode=allow',
    'sslmode=prefer',
    'sslmode=require',
    `sslmode=verify-ca&${root}`,
    root,
  ]) {
    assert.equal(types(query), 'archive_tls_unverified', query);
  }
  assert.equal(types('', { PGSSLMODE: 'require' }), 'archive_tls_unverified');
  assert.equal(types(root, { PGSSLMODE: 'disable' }), 'archive_tls_unverified');
  for (const query of [
    '',
    'sslmode=disable',
    'sslmode=no-verify',
    'sslmode=verify-full',
    'ssl=true',
  ])
    assert.equal(types(query), '', query);
  for (const name of ['schema', 'require_auth', 'connect_timeout'])
    assert.equal(types(`${name}=1`), 'archive_setting_ignored');
});

test('a pool reads a renewed CA file, also one saved on Windows, and keeps its connection', async (t) => {
  const file = join(postgres.dir, 'renewed.pem');
  copyFileSync(postgres.other.cert, file);
  const pool = new Pool(connector(`sslmode=verify-full&sslrootcert=${file}`), { size: 1 });
  t.after(() => pool.close());
  const backend = async (): Promise<unknown> => (await pool.query('SELECT pg_backend_pid()')).rows;
  await assert.rejects(backend(), /set sslrootcert/);
  writeFileSync(
    file,
    `\ufeff${readFileSync(postgres.authority.cert, 'utf8').replaceAll('\n', '\r\n')}`,
  );
  assert.deepEqual(await backend(), await backend());
});

test('statement_timeout in the URL sets the limits of Postgres and of the driver', async (t) => {
  const cases = {
    'statement_timeout=120000': '2min',
    'statement_timeout=90s': '90s',
    'statement_timeout=0': '0',
    'options=-c%20statement_timeout%3D1h': '1h',
    '': '4s',
  };
  for (const [query, shown] of Object.entries(cases)) {
    const client = await connector(query).connect();
    t.after(() => client.end());
    assert.deepEqual((await client.query('SHOW statement_timeout')).rows, [
      { statement_timeout: shown },
    ]);
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const outcome = client.query('SELECT 1').then(
      () => 'answered',
      () => 'given up',
    );
    t.mock.timers.tick(60_000);
    t.mock.timers.reset();
    assert.equal(await outcome, query === '' ? 'given up' : 'answered', query);
  }
});
