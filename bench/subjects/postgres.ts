/**
 * Postgres for the applications: a primary and two standbys, one of which must sync each commit.
 */
import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { machinePostgres } from '../../test/support/postgres/machine-postgres.ts';
import { freePorts, listens, Processes } from './processes.ts';
import type { RunningSubject, Servers } from './types.ts';

const STANDBYS = ['s1', 's2'];
const SETTINGS = ['shared_buffers=1GB', 'max_wal_size=8GB', 'max_connections=200', 'autovacuum_naptime=20s', 'synchronous_commit=on', 'fsync=on', 'hot_standby=on'];

/** Its URL is the connection string of the primary. */
export const postgresDatabase: Servers = {
  name: 'postgres',
  start: ({ directory }) => startPostgres(directory),
};

interface User {
  readonly uid: number;
  readonly gid: number;
}

/** Postgres refuses to run as root: then the user that its packages create. `undefined`: there is none. */
function unprivileged(): User | null | undefined {
  if (process.getuid?.() !== 0) return null;
  const idOf = (flag: string): number => Number(execFileSync('id', [flag, 'postgres'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }));
  try {
    return { uid: idOf('-u'), gid: idOf('-g') };
  } catch {
    return undefined;
  }
}

async function startPostgres(directory: string): Promise<RunningSubject | null> {
  const user = unprivileged();
  const bin = machinePostgres(user ?? {});
  if (bin === undefined || user === undefined) return null;
  const processes = new Processes();
  const [primaryPort = 0, ...standbyPorts] = await freePorts(1 + STANDBYS.length);
  const own = (folder: string): string => {
    if (user !== null) chownSync(folder, user.uid, user.gid);
    return folder;
  };
  chmodSync(own(directory), 0o755);
  const primary = join(directory, 'primary');
  const env = { LC_ALL: 'C.UTF-8', HOME: directory };
  execFileSync(join(bin, 'initdb'), ['-D', primary, '-U', 'postgres', '--auth=trust', '-E', 'UTF8'], { ...(user ?? {}), cwd: directory, env: { ...process.env, ...env }, stdio: 'ignore' });
  const serve = (data: string, port: number, settings: readonly string[]): void => {
    const flags = [...SETTINGS, ...settings].flatMap((setting) => ['-c', setting]);
    processes.start(join(bin, 'postgres'), ['-D', data, '-p', String(port), '-h', '127.0.0.1', '-k', directory, ...flags], { logFile: `${data}.log`, env, cwd: directory, user });
  };
  const database = `postgres://postgres@127.0.0.1:${primaryPort}/postgres`;
  const isStreaming = (name: string): boolean => readFileSync(join(directory, `${name}.log`), 'utf8').includes('started streaming WAL');
  try {
    STANDBYS.forEach((name, i) => {
      // A copy of a database that never ran is a base backup.
      const data = join(directory, name);
      cpSync(primary, data, { recursive: true });
      writeFileSync(join(data, 'standby.signal'), '');
      if (user !== null) execFileSync('chown', ['-R', `${user.uid}:${user.gid}`, data]);
      chmodSync(data, 0o700);
      serve(data, standbyPorts[i] ?? 0, [`primary_conninfo=host=127.0.0.1 port=${primaryPort} user=postgres application_name=${name}`]);
    });
    serve(primary, primaryPort, [`synchronous_standby_names=ANY 1 (${STANDBYS.join(', ')})`]);
    await processes.until('postgres', () => listens(primaryPort));
    await processes.until('both standbys', async () => STANDBYS.every(isStreaming));
  } catch (error) {
    await processes.stop('SIGKILL');
    throw error;
  }
  return {
    version: execFileSync(join(bin, 'postgres'), ['--version'], { encoding: 'utf8' }).trim(),
    urls: [database],
    pids: () => processes.pids,
    // Its fast shutdown.
    stop: () => processes.stop('SIGINT'),
  };
}
