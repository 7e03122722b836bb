/** A real asynchronous standby of a Postgres. Its WAL passes a link that a test can cut. */
import { connect, createServer, type Socket } from 'node:net';
import { listen } from '../ports.ts';
import type { PostgresServer } from './postgres.ts';
import { until } from '../processes.ts';

const CATCH_UP_MS = 60_000;

/** Relays connections to a port until it is cut. */
async function openLink(port: number) {
  const sockets = new Set<Socket>();
  const server = createServer((inbound) => {
    const outbound = connect(port, '127.0.0.1');
    inbound.pipe(outbound).pipe(inbound);
    for (const socket of [inbound, outbound]) {
      sockets.add(socket.setNoDelay().unref());
      socket.on('error', () => undefined);
      socket.on('close', () => {
        sockets.delete(socket);
        inbound.destroy();
        outbound.destroy();
      });
    }
  });
  let isCut = false;
  // The port stays taken after a cut, because the standby keeps trying it.
  server.on('connection', (socket) => isCut && socket.destroy()).unref();
  return {
    port: await listen(server),
    isCut: () => isCut,
    cut(): void {
      isCut = true;
      for (const socket of sockets) socket.destroy();
    },
    close: () => void server.close(),
  };
}

type Link = Awaited<ReturnType<typeof openLink>>;

export class Standby {
  /** Answers reads, and writes too once it is promoted. */
  readonly server: PostgresServer;
  readonly #primary: PostgresServer;
  readonly #link: Link;

  private constructor(primary: PostgresServer, server: PostgresServer, link: Link) {
    this.#primary = primary;
    this.server = server;
    this.#link = link;
  }

  /** Copies the primary, which may itself be a promoted standby, and streams from it. */
  static async of(primary: PostgresServer): Promise<Standby> {
    const link = await openLink(primary.port);
    return new Standby(primary, await primary.copy({ streamsFrom: link.port }), link);
  }

  /** Waits until the standby has all that the primary had committed at this call. */
  async catchUp(): Promise<void> {
    const [flushed] = await this.#primary.query('SELECT pg_current_wal_flush_lsn() AS lsn');
    const hasReplayed = async (): Promise<boolean> => {
      const text = 'SELECT WHERE pg_last_wal_replay_lsn() >= $1';
      return (await this.server.query(text, [flushed?.['lsn']])).length > 0;
    };
    await until('the standby to catch up', hasReplayed, CATCH_UP_MS);
  }

  /** The standby has every commit from before this call, and gets none from after it. */
  async fallBehind(): Promise<void> {
    await this.catchUp();
    this.#link.cut();
  }

  /** Crashes the primary and promotes the standby. Without `fallBehind`, it catches up first. */
  async promote(): Promise<PostgresServer> {
    if (!this.#link.isCut()) await this.fallBehind();
    await this.#primary.stop('crash');
    const promoted = await this.server.query('SELECT WHERE pg_promote()');
    if (promoted.length === 0) throw new Error('the standby was not promoted within a minute');
    this.#link.close();
    return this.server;
  }

  /** A planned switchover, which loses nothing. The former primary comes back as a standby. */
  async switchOver(): Promise<PostgresServer> {
    const isStreaming = async (): Promise<boolean> =>
      (await this.#primary.query(`SELECT FROM pg_stat_replication WHERE state = 'streaming'`))
        .length > 0;
    await until('the standby to stream', isStreaming, CATCH_UP_MS);
    // A clean shutdown waits until the standby has all WAL.
    await this.#primary.stop('fast');
    this.#link.cut();
    const promoted = await this.promote();
    await this.#primary.follow(promoted.port);
    return promoted;
  }

  /** A failover behind one address: afterwards the primary's port has the standby's data. */
  async takeOver(): Promise<void> {
    await this.#primary.replaceWith(await this.promote());
  }

  async remove(): Promise<void> {
    this.#link.cut();
    this.#link.close();
    await this.server.remove();
  }
}
