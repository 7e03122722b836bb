/**
 * Listens on several sockets that share one port. Node.js accepts one connection per socket and turn of the event loop, so
 * with a single socket a burst of connections would delay others.
 * The sockets outlive a restart within the process, because closing one resets the connections that it has not accepted yet.
 */
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';
import { hasFewFiles } from './connection-places.ts';
import { readAhead } from './read-ahead.ts';

/** Each is an open file. */
const LINUX_SOCKETS = hasFewFiles() ? 16 : 64;
/** Other systems lack reusePort, or send all connections to one of the sockets. */
const SOCKETS = process.platform === 'linux' ? LINUX_SOCKETS : 1;
/** Connections that may wait for the next server. Further ones are closed. */
const WAITING_MAX = 512;
/** A waiting connection is read this far. */
const READ_AHEAD_BYTES = 256 * 1024;

/** Errors of listening on ::1 where IPv6 is turned off. */
const NO_IPV6 = ['EADDRNOTAVAIL', 'EAFNOSUPPORT'];

interface Address {
  readonly host: string;
  readonly port: number;
  /** Listens on ::1 too, if the machine has it. */
  readonly hasBothLoopbacks?: boolean;
}

export class Listener {
  private readonly sockets: Server[] = [];
  private readonly hosts: string[] = [];
  /** Each with the function that ends its wait. */
  private readonly waiting = new Map<Socket, () => void>();
  private server: Server | null = null;
  private port: number | null = null;

  /** Gives `app` the waiting connections and all new ones. Resolves to the port. Rejects when the address is in use or cannot be bound. */
  async serve(app: FastifyInstance, { host, port, hasBothLoopbacks }: Address): Promise<number> {
    if (this.port === null) {
      this.port = await probePort({ host, port });
      this.hosts.push(host);
      if (hasBothLoopbacks === true && (await hasIpv6Loopback(this.port))) this.hosts.push('::1');
    }
    await app.ready();
    this.server = app.server;
    for (const [connection, endWait] of this.waiting) {
      endWait();
      if (!connection.destroyed) this.accept(connection);
    }
    while (this.sockets.length < Math.max(SOCKETS, this.hosts.length)) {
      const next = this.hosts[this.sockets.length % this.hosts.length];
      const shared = { host: next, port: this.port, reusePort: SOCKETS > 1 };
      const socket = createServer({ allowHalfOpen: true, noDelay: true, pauseOnConnect: true }, (connection) => this.accept(connection));
      this.sockets.push(socket);
      await once(socket.listen(shared), 'listening');
    }
    return this.port;
  }

  /** Closes the server. New connections wait for the next `serve`. */
  hold(): void {
    this.server?.close();
    this.server = null;
  }

  close(): void {
    this.hold();
    for (const socket of this.sockets) socket.close();
    for (const connection of this.waiting.keys()) connection.destroy();
  }

  private accept(connection: Socket): void {
    if (this.server !== null) {
      this.server.emit('connection', connection);
      connection.resume();
    } else if (this.waiting.size < WAITING_MAX) this.keepWaiting(connection);
    else connection.destroy();
  }

  /** Drops the connection if its client leaves, so that the next server does not act on a request that was given up. */
  private keepWaiting(connection: Socket): void {
    const endReading = readAhead(connection, READ_AHEAD_BYTES);
    const forget = (): void => void this.waiting.delete(connection);
    connection.once('close', forget);
    this.waiting.set(connection, () => {
      forget();
      endReading();
    });
  }
}

/** Rejects if another program has the port there, because it would get the calls for `localhost`. */
async function hasIpv6Loopback(port: number): Promise<boolean> {
  try {
    await probePort({ host: '::1', port });
    return true;
  } catch (error) {
    if (NO_IPV6.includes((error as NodeJS.ErrnoException).code ?? '')) return false;
    throw error;
  }
}

/** With reusePort, a second process on the same port would start without an error and take half of the connections. */
async function probePort(address: { readonly host: string; readonly port: number }): Promise<number> {
  const probe = createServer();
  await once(probe.listen(address), 'listening');
  const { port } = probe.address() as { port: number };
  await new Promise((resolve) => probe.close(resolve));
  return port;
}
