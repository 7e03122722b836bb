/** The archive and a real psql get the same settings: both use TLS, both do not, or both are refused. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { setDefaultCACertificates } from 'node:tls';
import { promisify } from 'node:util';
import pg from 'pg';
import { connectionWarnings } from '../../archiver/index.ts';
import {
  PASSWORD,
  startTlsPostgres,
  TRANSPORT,
  transportOf,
  type TlsPostgres,
} from '../support/postgres/postgres-tls.ts';
import { tool } from '../support/tools.ts';

const run = promisify(execFile);
const MODES = ['', 'disable', 'allow', 'prefer', 'require', 'verify-ca', 'verify-full'];

interface Case {
  readonly url: string;
  readonly env?: Record<string, string>;
}

const given = (values: Record<string, string>): [string, string][] =>
  Object.entries(values).filter(([, value]) => value !== '');
const query = (values: Record<string, string>): string =>
  new URLSearchParams(given(values)).toString();

function* serverCases({ url, authority, other }: TlsPostgres, sslmode: string): Generator<Case> {
  for (const sslrootcert of ['', authority.cert, other.cert, 'system']) {
    for (const host of ['localhost', '127.0.0.1']) {
      for (const role of ['either', 'tls_only', 'clear_only'])
        yield { url: url(query({ sslmode, sslrootcert }), role, host) };
      yield {
        url: url('', 'either', host),
        env: Object.fromEntries(given({ PGSSLMODE: sslmode, PGSSLROOTCERT: sslrootcert })),
      };
    }
  }
}

function* clientCases(
  { url, authority, client, lockedKey, sockets, dir }: TlsPostgres,
  sslmode: string,
): Generator<Case> {
  const withRoot = (values: Record<string, string>, role?: string): string =>
    url(query({ sslmode, sslrootcert: authority.cert, ...values }), role);
  for (const binding of ['disable', 'prefer', 'require']) {
    for (const role of ['either', 'clear_only', 'postgres', 'by_cleartext', 'by_certificate']) {
      yield {
        url: withRoot({ channel_binding: binding, sslcert: client.cert, sslkey: client.key }, role),
      };
    }
  }
  yield { url: withRoot({}, 'postgres'), env: { PGCHANNELBINDING: 'require' } };
  yield { url: withRoot({}, 'by_certificate') };
  yield {
    url: withRoot({}, 'by_certificate'),
    env: { PGSSLCERT: client.cert, PGSSLKEY: client.key },
  };
  yield {
    url: withRoot(
      { sslcert: client.cert, sslkey: lockedKey, sslpassword: PASSWORD },
      'by_certificate',
    ),
  };
  yield { url: url(query({ sslmode }), 'by_certificate'), env: { HOME: join(dir, 'home') } };
  yield { url: withRoot({}), env: { PGSSLMODE: 'disable' } };
  yield { url: withRoot({ ssl_min_protocol_version: 'TLSv1.3' }) };
  yield {
    url: withRoot({ ssl_min_protocol_version: 'TLSv1', ssl_max_protocol_version: 'TLSv1.1' }),
  };
  for (const list of ['empty.crl', 'revoked.crl'])
    yield { url: withRoot({ sslcrl: join(dir, list) }) };
  if (sslmode !== '') yield { url: withRoot({ sslnegotiation: 'direct' }) };
  yield { url: url(query({ sslmode, host: sockets }), 'either', '') };
  yield { url: url(query({ sslmode }), 'either', encodeURIComponent(sockets)) };
}

/** A home with the default files, and revocation lists without and with the server. */
async function writeFiles({ dir, authority, client, pair }: TlsPostgres): Promise<void> {
  const defaults = join(dir, 'home/.postgresql');
  mkdirSync(defaults, { recursive: true });
  copyFileSync(authority.cert, join(defaults, 'root.crt'));
  copyFileSync(client.cert, join(defaults, 'postgresql.crt'));
  copyFileSync(client.key, join(defaults, 'postgresql.key'));
  writeFileSync(join(dir, 'index'), '');
  writeFileSync(
    join(dir, 'ca.cnf'),
    '[ca]\ndefault_ca=ca\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n',
  );
  for (const step of [
    ['-gencrl', '-out', 'empty.crl'],
    ['-revoke', pair.cert],
    ['-gencrl', '-out', 'revoked.crl'],
  ]) {
    await run(
      'openssl',
      ['ca', '-config', 'ca.cnf', '-cert', authority.cert, '-keyfile', authority.key, ...step],
      { cwd: dir },
    );
  }
}

/** The driver's own reading of a URL, which earlier releases used. */
async function driverConnects(connectionString: string): Promise<boolean> {
  if (connectionString.includes('=system')) return false;
  const client = new pg.Client({ connectionString }).on('error', () => undefined);
  return await client
    .connect()
    .then(
      () => true,
      () => false,
    )
    .finally(() => client.end());
}

for (const ssl of [true, false]) {
  test(`the archive connects like psql to a server with ssl=${ssl}`, async (t) => {
    const bin = dirname(tool('psql', 'newest'));
    // By default, both clients hash the password 4,096 times for each login.
    const postgres = await startTlsPostgres({ bin, ssl, more: ['scram_iterations=1'] });
    t.after(() => postgres.remove());
    await writeFiles(postgres);
    const counts: Record<string, number> = {};
    const differences: string[] = [];
    for (const { url, env } of MODES.flatMap((mode) => [
      ...serverCases(postgres, mode),
      ...clientCases(postgres, mode),
    ])) {
      const isSystem = url.includes('=system') || env?.['PGSSLROOTCERT'] === 'system';
      const trusted = (isSystem ? postgres.authority : postgres.other).cert;
      setDefaultCACertificates([readFileSync(trusted, 'utf8')]);
      const variables = {
        HOME: postgres.dir,
        SSL_CERT_FILE: trusted,
        PGGSSENCMODE: 'disable',
        ...env,
      };
      const psql = run(join(bin, 'psql'), ['-XwAtc', TRANSPORT, url], { env: variables });
      const expected = await psql.then(
        ({ stdout }) => stdout.trim(),
        () => 'refused',
      );
      const actual = await transportOf(url, variables);
      counts[expected] = (counts[expected] ?? 0) + 1;
      if (actual.split(':')[0] !== expected)
        differences.push(`${url} ${JSON.stringify(env)}: psql ${expected}, archive ${actual}`);
    }
    t.diagnostic(JSON.stringify(counts));
    assert.deepEqual(differences, []);
    assert.deepEqual(
      Object.keys(counts).toSorted(),
      ssl ? ['clear', 'refused', 'tls'] : ['clear', 'refused'],
    );
  });
}

test('URLs that the driver accepts still connect, and those that verify less give a warning', async (t) => {
  const postgres = await startTlsPostgres();
  t.after(() => postgres.remove());
  const urls = [...MODES, 'no-verify'].flatMap((mode) =>
    [...serverCases(postgres, mode)].map(({ url }) => url),
  );
  let warned = 0;
  for (const trusted of [postgres.authority, postgres.other]) {
    setDefaultCACertificates([readFileSync(trusted.cert, 'utf8')]);
    for (const url of new Set(urls)) {
      const connects = !(await transportOf(url)).startsWith('refused');
      if (await driverConnects(url)) {
        assert.ok(connects, url);
      } else if (connects && !/\?$|=system/.test(url)) {
        assert.equal(
          connectionWarnings({ postgresUrl: url })[0]?.type,
          'archive_tls_unverified',
          url,
        );
        warned++;
      }
    }
  }
  assert.ok(warned > 0);
});
