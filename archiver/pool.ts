/**
 * Pools of connections to Postgres. A node has two, which share DB_POOL_SIZE: one for writes and one
 * for reads, so that a write that waits for a lock or a standby never holds up a read.
 */
import type pg from 'pg';
import { Connector } from './connection.ts';
import type { DatabaseConfig } from './database-url.ts';
import { isStatementError, type Queryable } from './postgres.ts';
import { Semaphore } from './semaphore.ts';

const WRITE_STATEMENT_MS = 30_000;
const READ_STATEMENT_MS = 4000;
/** For transactions of groups, the keeper, and the search index. */
const WRITERS_MAX = 3;
/** A read waits this long for a connection. A write waits for the one before it. */
const READ_WAIT_MS = 5000;
const IDLE_MS = 30_000;

export interface Pools {
  readonly writes: Pool;
  readonly reads: Pool;
}

export function openPools(config: DatabaseConfig & { readonly poolSize: number }): Pools {
  const writers = Math.min(WRITERS_MAX, Math.floor(config.poolSize / 2));
  const writer = new Connector(config, { role: 'writer', statementMs: WRITE_STATEMENT_MS });
  const reader = new Connector(config, { role: 'reader', statementMs: READ_STATEMENT_MS });
  return {
    writes: new Pool(writer, { size: writers }),
    reads: new Pool(reader, { size: config.poolSize - writers, waitMs: READ_WAIT_MS }),
  };
}

export class Pool implements Queryable {
  readonly connector: Connector;
  readonly size: number;
  readonly #places: Semaphore;
  readonly #closing = new AbortController();
  /** With the timer that closes each. */
  readonly #idle = new Map<pg.Client, NodeJS.Timeout>();
  readonly #busy = new Set<pg.Client>();

  constructor(connector: Connector, { size, waitMs }: { size: number; waitMs?: number }) {
    this.connector = connector;
    this.size = size;
    this.#places = new Semaphore(size, waitMs);
  }

  get waitingCount(): number {
    return this.#places.waitingCount;
  }

  query<Row extends pg.QueryResultRow>(
    text: string,
    values?: unknown[],
  ): Promise<pg.QueryResult<Row>> {
    return this.use((client) => client.query<Row>(text, values));
  }

  /** Lends a connection to `work`, which must not leave a transaction open. */
  use<T>(work: (client: pg.Client) => Promise<T>): Promise<T> {
    return this.#places.run(async () => {
      this.#closing.signal.throwIfAborted();
      return this.#lend(this.#takeIdle() ?? (await this.#connect()), work);
    });
  }

  /** Also cancels the statements that are under way. */
  async close(): Promise<void> {
    this.#closing.abort(new Error('the pool of connections is closed'));
    for (const client of this.#idle.keys()) this.#discard(client);
    await Promise.all([...this.#busy].map((client) => this.connector.abandon(client)));
  }

  async #lend<T>(client: pg.Client, work: (client: pg.Client) => Promise<T>): Promise<T> {
    this.#busy.add(client);
    try {
      const result = await work(client);
      this.#keep(client);
      return result;
    } catch (error) {
      if (isStatementError(error)) this.#keep(client);
      else await this.connector.abandon(client);
      throw error;
    } finally {
      this.#busy.delete(client);
    }
  }

  async #connect(): Promise<pg.Client> {
    const client = await this.connector.connect(this.#closing.signal);
    const discard = (): void => this.#discard(client);
    return client.on('error', discard).on('end', discard);
  }

  /** The one that was used last, so that the others can close. */
  #takeIdle(): pg.Client | undefined {
    const client = [...this.#idle.keys()].at(-1);
    if (client === undefined) return undefined;
    clearTimeout(this.#idle.get(client));
    this.#idle.delete(client);
    return client;
  }

  #keep(client: pg.Client): void {
    // A connection that broke meanwhile is no longer listed as busy.
    if (this.#closing.signal.aborted || !this.#busy.has(client)) return this.#discard(client);
    this.#idle.set(client, setTimeout(() => this.#discard(client), IDLE_MS).unref());
  }

  #discard(client: pg.Client): void {
    clearTimeout(this.#idle.get(client));
    this.#idle.delete(client);
    this.#busy.delete(client);
    client.end().catch(() => undefined);
  }
}
