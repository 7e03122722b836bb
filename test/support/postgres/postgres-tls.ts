/** A Postgres with TLS for the name localhost, a Unix socket, and one role for each way to log in. */
import { execFileSync } from 'node:child_process';
import { chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Connector } from '../../../archiver/connections/connection.ts';
import { postgresVariables } from '../../../archiver/index.ts';
import { Pool } from '../../../archiver/connections/pool.ts';
import { errorText } from '../../../archiver/postgres.ts';
import { Authority } from '../certificates.ts';
import { PostgresServer } from './postgres.ts';

export const PASSWORD = 'open-sesame';
export const TRANSPORT = `SELECT CASE WHEN ssl THEN 'tls' ELSE 'clear' END AS transport FROM pg_stat_ssl WHERE pid = pg_backend_pid()`;
/** Postgres and PgBouncer refuse to run as root. */
export const SERVER_USER = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;

const ROLES = ['either', 'tls_only', 'clear_only', 'by_certificate', 'by_cleartext'];
const HBA = `
local     all all                         scram-sha-256
host      all postgres       127.0.0.1/32 trust
host      all either         127.0.0.1/32 scram-sha-256
host      all by_cleartext   127.0.0.1/32 password
hostssl   all by_certificate 127.0.0.1/32 cert
hostnossl all clear_only     127.0.0.1/32 scram-sha-256
hostssl   all clear_only     127.0.0.1/32 reject
hostssl   all all            127.0.0.1/32 scram-sha-256
`;

export type TlsPostgres = Awaited<ReturnType<typeof startTlsPostgres>>;

export async function startTlsPostgres({
  bin,
  ssl = true,
  more = [],
}: { readonly bin?: string; readonly ssl?: boolean; readonly more?: readonly string[] } = {}) {
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-tls-'));
  const [authority, other] = await Promise.all([
    Authority.create(dir, 'ca'),
    Authority.create(dir, 'other'),
  ]);
  const [pair, client] = await Promise.all([
    authority.issue('server', { names: 'DNS:localhost' }),
    authority.issue('by_certificate'),
  ]);
  const [sockets, bundle, lockedKey] = [
    join(dir, 'project:region:instance'),
    join(dir, 'bundle.pem'),
    join(dir, 'locked.key'),
  ];
  mkdirSync(sockets);
  writeFileSync(bundle, Buffer.concat([readFileSync(other.cert), readFileSync(authority.cert)]));
  writeFileSync(join(dir, 'hba'), HBA);
  execFileSync('openssl', [
    'pkey',
    '-in',
    client.key,
    '-aes256',
    '-passout',
    `pass:${PASSWORD}`,
    '-out',
    lockedKey,
  ]);
  if (SERVER_USER !== undefined)
    for (const path of [dir, sockets, pair.key]) chownSync(path, SERVER_USER.uid, SERVER_USER.gid);
  const settings = [
    `ssl=${ssl}`,
    `ssl_cert_file=${pair.cert}`,
    `ssl_key_file=${pair.key}`,
    `ssl_ca_file=${authority.cert}`,
    `hba_file=${dir}/hba`,
    `unix_socket_directories=${sockets}`,
    ...more,
  ];
  const server = await PostgresServer.start({ bin, settings });
  await server.query(
    ROLES.map((role) => `CREATE ROLE ${role} LOGIN PASSWORD '${PASSWORD}'`).join(';'),
  );
  return {
    server,
    dir,
    sockets,
    authority,
    other,
    bundle,
    pair,
    client,
    lockedKey,
    url: (query: string, role = 'either', host = 'localhost') =>
      `postgres://${role}:${PASSWORD}@${host}:${server.port}/postgres?${query}`,
    remove: async () => {
      await server.remove();
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

/** Connects as the archive does: `tls`, `clear`, or `refused: ` and the reason. */
export async function transportOf(
  postgresUrl: string,
  env: Record<string, string> = {},
): Promise<string> {
  try {
    const connector = new Connector(
      { postgresUrl, postgresEnv: postgresVariables(env) },
      { role: 'reader', statementMs: 4000 },
    );
    const pool = new Pool(connector, { size: 1 });
    const { rows } = await pool.query<{ transport: string }>(TRANSPORT).finally(() => pool.close());
    return rows[0]?.transport ?? 'no row';
  } catch (error) {
    return `refused: ${errorText(error)}`;
  }
}
