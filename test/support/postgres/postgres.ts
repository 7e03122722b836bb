/**
 * A real Postgres for tests. DATABASE_URL when it is set (each call then gets a schema of its own); otherwise, and
 * wherever a test stops and starts the server, the one of the machine, on a free port and a temporary directory.
 * Postgres refuses to run as root, so as root it runs as `nobody`,
 * which every Linux has; no user is created.
 */
import { execFile, execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, chownSync, mkdtempSync, openSync, closeSync, readFileSync, realpathSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { machinePostgres } from './machine-postgres.ts';
import { freePort } from '../ports.ts';
import { sharedFolder } from '../shared-folders.ts';

const NOBODY = 65534;
const READY_MS = 30_000;

/** A database for one test file. */
export interface TestDatabase {
  readonly url: string;
  query<Row extends pg.QueryResultRow>(text: string, values?: readonly unknown[]): Promise<Row[]>;
  close(): Promise<void>;
}

/** DATABASE_URL's, or a server of its own. */
export async function openDatabase(): Promise<TestDatabase> {
  const given = process.env['DATABASE_URL'];
  if (given === undefined || given === '') {
    const server = await PostgresServer.start();
    return { url: server.url, query: (text, values) => server.query(text, values), close: () => server.remove() };
  }
  const schema = `fastpaca_test_${randomBytes(6).toString('hex')}`;
  await queryOnce(given, `CREATE SCHEMA ${schema}`);
  const url = new URL(given);
  url.searchParams.set('options', `-c search_path=${schema}`);
  return {
    url: url.href,
    query: (text, values) => queryOnce(url.href, text, values),
    close: async () => {
      await queryOnce(given, `DROP SCHEMA ${schema} CASCADE`);
    },
  };
}

export async function queryOnce<Row extends pg.QueryResultRow>(url: string, text: string, values: readonly unknown[] = []): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url });
  client.on('error', () => undefined);
  await client.connect();
  try {
    return (await client.query<Row>(text, [...values])).rows;
  } finally {
    await client.end();
  }
}

/** The data directory of a new server. Copying it takes a fifth of the time of `initdb`. */
function emptyCluster(bin: string, identity: { uid?: number; gid?: number }): string {
  const folder = sharedFolder(`postgres${bin.replaceAll('/', '-')}`, (dir) => {
    if (identity.uid !== undefined) chownSync(dir, NOBODY, NOBODY);
    const flags = ['-D', join(dir, 'data'), '-U', 'postgres', '--auth=trust', '-E', 'UTF8', '--locale=C', '--no-sync'];
    const made = spawnSync(join(bin, 'initdb'), flags, { ...identity, cwd: dir, env: { ...process.env, LC_ALL: 'C' }, encoding: 'utf8' });
    if (made.status !== 0) throw new Error(`initdb failed: ${made.error?.message ?? ''}${made.stderr}`);
  });
  return join(folder, 'data');
}

/** A Postgres that tests may stop, crash and start again. */
export class PostgresServer {
  readonly port: number;
  private readonly dir: string;
  private readonly bin: string;
  private readonly identity: { uid?: number; gid?: number };
  private settings: readonly string[] = [];
  private frozen: number[] = [];
  private child: ChildProcess | null = null;
  private readonly killAtExit = (): void => void this.child?.kill('SIGQUIT');

  private constructor(port: number, dir: string, bin: string, identity: { uid?: number; gid?: number }) {
    this.port = port;
    this.dir = dir;
    this.bin = bin;
    this.identity = identity;
    process.on('exit', this.killAtExit);
  }

  /** Starts an empty cluster. `bin`: the programs of another Postgres. `data`: a stopped server's directory, which is copied instead. */
  static async start({ bin, data, settings = [] }: { readonly bin?: string | undefined; readonly data?: string; readonly settings?: readonly string[] } = {}): Promise<PostgresServer> {
    const dir = mkdtempSync(join(tmpdir(), 'fastpaca-postgres-'));
    const identity = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : {};
    if (identity.uid !== undefined) chownSync(dir, identity.uid, identity.gid);
    bin ??= machinePostgres(identity);
    if (bin === undefined) throw new Error('Postgres is missing: run test/tools/install.sh');
    execFileSync('cp', ['-R', data ?? emptyCluster(bin, identity), join(dir, 'data')]);
    chmodSync(join(dir, 'data'), 0o700);
    if (identity.uid !== undefined) execFileSync('chown', ['-R', `${NOBODY}:${NOBODY}`, dir]);
    const server = new PostgresServer(await freePort(), dir, bin, identity);
    server.settings = settings;
    await server.run();
    return server;
  }

  /** Starts a copy of this server on another port. With `streamsFrom`, it is a standby that gets its WAL at that port. */
  async copy({ streamsFrom }: { readonly streamsFrom?: number } = {}): Promise<PostgresServer> {
    const dir = mkdtempSync(join(tmpdir(), 'fastpaca-postgres-'));
    if (this.identity.uid !== undefined) chownSync(dir, NOBODY, NOBODY);
    const copy = new PostgresServer(await freePort(), dir, this.bin, this.identity);
    copy.settings = this.settings;
    try {
      const flags = ['-d', this.url, '-D', copy.dataDir, '--checkpoint=fast', '--no-sync', '--no-manifest'];
      // PATH may have links to only some of the programs.
      const bin = dirname(realpathSync(join(this.bin, 'postgres')));
      await promisify(execFile)(join(bin, 'pg_basebackup'), flags, { ...this.identity, cwd: dir, env: { HOME: dir, LC_ALL: 'C' } });
      if (streamsFrom !== undefined) {
        writeFileSync(join(copy.dataDir, 'standby.signal'), '');
        // Of two values for one setting, Postgres takes the last.
        copy.settings = [...this.settings, `primary_conninfo=host=127.0.0.1 port=${streamsFrom} user=postgres`];
      }
      await copy.run();
    } catch (error) {
      await copy.remove();
      throw error;
    }
    return copy;
  }

  /** Starts this stopped server as a standby that gets its WAL at that port. */
  async follow(port: number): Promise<void> {
    writeFileSync(join(this.dataDir, 'standby.signal'), '');
    this.settings = [...this.settings, `primary_conninfo=host=127.0.0.1 port=${port} user=postgres`];
    await this.run();
  }

  /** Crashes this server, and starts it at the same address with the data of `other`, which is removed. */
  async replaceWith(other: PostgresServer): Promise<void> {
    await Promise.all([this.stop('crash'), other.stop('fast')]);
    rmSync(this.dataDir, { recursive: true });
    renameSync(other.dataDir, this.dataDir);
    await Promise.all([this.run(), other.remove()]);
  }

  get url(): string {
    return `postgres://postgres@127.0.0.1:${this.port}/postgres`;
  }

  get dataDir(): string {
    return join(this.dir, 'data');
  }

  query<Row extends pg.QueryResultRow>(text: string, values: readonly unknown[] = []): Promise<Row[]> {
    return queryOnce(this.url, text, values);
  }

  /** The server's processes, its backends among them. */
  pids(): number[] {
    const parent = this.child?.pid;
    if (parent === undefined) return [];
    return [parent, ...readFileSync(`/proc/${parent}/task/${parent}/children`, 'latin1').trim().split(' ').map(Number)];
  }

  /** Suspends all its processes. The parent goes first, so that none begins or is reaped meanwhile. */
  freeze(): void {
    this.child?.kill('SIGSTOP');
    this.frozen = this.pids();
    this.signalFrozen('SIGSTOP');
  }

  wake(): void {
    this.signalFrozen('SIGCONT');
    this.frozen = [];
  }

  private signalFrozen(signal: NodeJS.Signals): void {
    // The parent wakes last. 0 stands for an empty list of children.
    for (const pid of this.frozen.toReversed()) if (pid > 0) process.kill(pid, signal);
  }

  /** Starts the server on its data and waits until it answers. */
  async run(): Promise<void> {
    const log = openSync(join(this.dir, 'log'), 'a');
    const args = ['-D', join(this.dir, 'data'), '-p', String(this.port), '-h', '127.0.0.1', '-c', 'unix_socket_directories=', '-c', 'max_wal_size=2GB'];
    args.push(...this.settings.flatMap((setting) => ['-c', setting]));
    this.child = spawn(join(this.bin, 'postgres'), args, { ...this.identity, cwd: this.dir, stdio: ['ignore', log, log], env: { ...process.env, LC_ALL: 'C' } });
    closeSync(log);
    const deadline = Date.now() + READY_MS;
    for (;;) {
      try {
        await this.query('SELECT 1');
        return;
      } catch (error) {
        if (this.child.exitCode !== null || Date.now() > deadline) throw new Error(`Postgres did not start: ${String(error)}\n${readFileSync(join(this.dir, 'log'), 'utf8').slice(-2000)}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }

  /** `crash`: at once and without a checkpoint, so that the next start recovers from the log. */
  async stop(how: 'fast' | 'crash'): Promise<void> {
    const child = this.child;
    if (child === null) return;
    this.wake();
    this.child = null;
    // A signal to the whole process group may have ended it.
    if (child.exitCode !== null || child.signalCode !== null) return;
    const exited = once(child, 'exit');
    child.kill(how === 'fast' ? 'SIGINT' : 'SIGQUIT');
    await exited;
  }

  async remove(): Promise<void> {
    await this.stop('crash');
    process.off('exit', this.killAtExit);
    rmSync(this.dir, { recursive: true, force: true });
  }
}
