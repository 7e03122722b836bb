/** A real PgBouncer with transaction pooling, which a test can point at another server. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../ports.ts';
import { SERVER_USER } from './postgres-tls.ts';
import { queryOnce } from './postgres.ts';
import { until } from '../processes.ts';
import { tool } from '../tools.ts';

/** A server on loopback, such as a `PostgresServer`. The default database is `postgres`. */
interface Target {
  readonly port: number;
  readonly database?: string;
}

export class PgBouncer {
  readonly port: number;
  readonly #dir: string;
  #child: ChildProcess | null = null;
  readonly #kill = (): void => void this.#child?.kill('SIGKILL');

  private constructor(port: number, dir: string) {
    this.port = port;
    this.#dir = dir;
  }

  static async start(target: Target): Promise<PgBouncer> {
    const dir = mkdtempSync(join(tmpdir(), 'fastpaca-pgbouncer-'));
    chmodSync(dir, 0o755);
    const pooler = new PgBouncer(await freePort(), dir);
    const file = pooler.#configure(target);
    pooler.#child = spawn(tool('pgbouncer'), [file], { ...SERVER_USER, stdio: 'ignore' });
    process.on('exit', pooler.#kill);
    await until('PgBouncer to answer', () =>
      pooler.#command('SHOW VERSION').then(
        () => true,
        () => false,
      ),
    );
    return pooler;
  }

  get url(): string {
    return `postgres://postgres@127.0.0.1:${this.port}/postgres`;
  }

  /** Makes new transactions wait until `pointAt`. Resolves when the open ones have ended. */
  async pause(): Promise<void> {
    await this.#command('PAUSE postgres');
  }

  /**
   * Waits for open transactions, and sends all later ones to `target`. Clients keep their
   * connections and notice nothing. `dropsClients` ends all connections at once instead.
   */
  async pointAt(target: Target, { dropsClients = false } = {}): Promise<void> {
    await this.#command(dropsClients ? 'KILL postgres' : 'PAUSE postgres');
    this.#configure(target);
    await this.#command('RELOAD');
    await this.#command('RESUME postgres');
  }

  async remove(): Promise<void> {
    if (this.#child?.kill('SIGKILL')) await once(this.#child, 'exit');
    process.off('exit', this.#kill);
    rmSync(this.#dir, { recursive: true, force: true });
  }

  #command(text: string): Promise<unknown> {
    return queryOnce(`postgres://postgres@127.0.0.1:${this.port}/pgbouncer`, text);
  }

  /** Returns the file's path. By default, PgBouncer would avoid a failed server for 15 s. */
  #configure({ port, database = 'postgres' }: Target): string {
    const file = join(this.#dir, 'pgbouncer.ini');
    const text = `[databases]
postgres = host=127.0.0.1 port=${port} dbname=${database} user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${this.port}
unix_socket_dir =
auth_type = any
admin_users = postgres
pool_mode = transaction
max_client_conn = 500
default_pool_size = 50
server_login_retry = 0.2
`;
    writeFileSync(file, text, { mode: 0o644 });
    return file;
  }
}
