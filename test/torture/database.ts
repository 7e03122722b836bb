/** The archive's Postgres behind PgBouncer, and the campaign's own connections to its primary. */
import pg from 'pg';
import { isBlocked } from '../../archiver/postgres.ts';
import { PgBouncer } from '../support/postgres/pgbouncer.ts';
import { PostgresServer } from '../support/postgres/postgres.ts';
import { Standby } from '../support/postgres/standby.ts';

/** A wrong statement would skip its check for ever. Tables are missing only at the start. */
const WRONG_STATEMENT = /^42(?!P01)/;

/** A pool that ends never serves the queries in its queue, so their wait has a limit. */
function poolOf({ url }: PostgresServer): pg.Pool {
  const pool = new pg.Pool({ connectionString: url, max: 2, connectionTimeoutMillis: 30_000 });
  return pool.on('error', () => undefined);
}

export class Database {
  /** Seqs and numbers of the rows that the campaign has deleted, by context. They may have returned. */
  readonly deleted = {
    messages: new Map<string, readonly number[]>(),
    fastpaca_images: new Map<string, readonly number[]>(),
  };
  #pooler: PgBouncer;
  #primary: PostgresServer;
  #pool: pg.Pool;
  /** Former primaries, standbys and poolers too, because a violation may end a round in a failover. */
  readonly #servers = new Set<PostgresServer | Standby | PgBouncer>();
  #isRolledBack = false;
  #repairedAt = 0;

  private constructor(primary: PostgresServer, pooler: PgBouncer) {
    this.#pooler = pooler;
    this.#primary = primary;
    this.#pool = poolOf(primary);
    this.#servers.add(primary).add(pooler);
  }

  /** `bin`: the programs of another Postgres than the machine's. */
  static async start(bin?: string): Promise<Database> {
    const primary = await PostgresServer.start({ bin });
    return new Database(primary, await PgBouncer.start(primary));
  }

  get primary(): PostgresServer {
    return this.#primary;
  }

  get pooler(): PgBouncer {
    return this.#pooler;
  }

  deletedIn(context: string): readonly number[] {
    return this.deleted.messages.get(context) ?? [];
  }

  /** Passes neither relay nor pooler. Returns null while Postgres is down. */
  async query(text: string, values: unknown[]): Promise<{ text: string }[] | null> {
    try {
      return (await this.#pool.query<{ text: string }>(text, values)).rows;
    } catch (error) {
      if (error instanceof pg.DatabaseError && WRONG_STATEMENT.test(error.code ?? '')) throw error;
      return null;
    }
  }

  /** Runs a transaction that shuts all others out of the table. False if a lock was in its way. */
  async withLock(table: string, work: (client: pg.Client) => Promise<unknown>): Promise<boolean> {
    const client = new pg.Client(this.#primary.url).on('error', () => undefined);
    await client.connect();
    try {
      await client.query(`BEGIN; SET LOCAL lock_timeout = '900ms'; LOCK ${table}`);
      await work(client);
      await client.query('COMMIT');
      return true;
    } catch (error) {
      if (isBlocked(error)) return false;
      throw error;
    } finally {
      await client.end();
    }
  }

  async addStandby(): Promise<Standby> {
    const standby = await Standby.of(this.#primary);
    this.#servers.add(standby);
    return standby;
  }

  /** Makes a promoted standby the primary of the checks. The pooler is switched apart. */
  rollBackTo(promoted: PostgresServer): void {
    this.#isRolledBack = true;
    this.#checkAt(promoted);
  }

  /** The same for a standby that has lost nothing. It gets a pooler of its own, and the former one stays. */
  async switchTo(promoted: PostgresServer): Promise<void> {
    this.#checkAt(promoted);
    this.#pooler = await PgBouncer.start(promoted);
    this.#servers.add(this.#pooler);
  }

  #checkAt(promoted: PostgresServer): void {
    void this.#pool.end();
    this.#primary = promoted;
    this.#pool = poolOf(promoted);
  }

  /** Call when the primary has everything that the former one had. */
  markRepaired(): void {
    this.#isRolledBack = false;
    this.#repairedAt = performance.now();
  }

  /** Whether the primary has had all that Postgres ever committed, from `since` until now. */
  isWholeSince(since: number): boolean {
    return !this.#isRolledBack && this.#repairedAt < since;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#servers].map((one) => one.remove()));
    await this.#pool.end();
  }
}
