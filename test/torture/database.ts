/** The archive's Postgres behind PgBouncer, and the campaign's own connections to its primary. */
import pg from 'pg';
import { PgBouncer } from '../support/pgbouncer.ts';
import { PostgresServer } from '../support/postgres.ts';
import { Standby } from '../support/standby.ts';

/** A wrong statement would skip its check for ever. Tables are missing only at the start. */
const WRONG_STATEMENT = /^42(?!P01)/;

function poolOf({ url }: PostgresServer): pg.Pool {
  return new pg.Pool({ connectionString: url, max: 2 }).on('error', () => undefined);
}

export class Database {
  readonly pooler: PgBouncer;
  #primary: PostgresServer;
  #pool: pg.Pool;
  /** Former primaries and standbys too, because a violation may end a round in a failover. */
  readonly #servers = new Set<PostgresServer | Standby>();
  #isRolledBack = false;
  #repairedAt = 0;

  private constructor(primary: PostgresServer, pooler: PgBouncer) {
    this.pooler = pooler;
    this.#primary = primary;
    this.#pool = poolOf(primary);
    this.#servers.add(primary);
  }

  static async start(): Promise<Database> {
    const primary = await PostgresServer.start();
    return new Database(primary, await PgBouncer.start(primary));
  }

  get primary(): PostgresServer {
    return this.#primary;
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

  async addStandby(): Promise<Standby> {
    const standby = await Standby.of(this.#primary);
    this.#servers.add(standby);
    return standby;
  }

  /** Makes a promoted standby the primary of the checks. The pooler is switched apart. */
  rollBackTo(promoted: PostgresServer): void {
    this.#isRolledBack = true;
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
    await Promise.all([this.pooler.remove(), ...[...this.#servers].map((one) => one.remove())]);
    await this.#pool.end();
  }
}
