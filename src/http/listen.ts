/**
 * Listens on several sockets that share one port. Node.js accepts one connection per socket and turn of the event loop, so
 * with a single socket a burst of connections would delay others.
 * The sockets outlive a restart within the process, because closing one resets the connections that it has not accepted yet.
 */
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';

/** Other systems lack reusePort, or send all connections to one of the sockets. */
const SOCKETS = process.platform === 'linux' ? 16 : 1;
/** Connections that may wait for the next server. Further ones are closed. */
const WAITING_MAX = 512;

export class Listener {
  private readonly sockets: Server[] = [];
  private readonly waiting: Socket[] = [];
  private server: Server | null = null;
  private port: number | null = null;

  /** Gives `app` the waiting connections and all new ones. Resolves to the port. Rejects when the address is in use or cannot be bound. */
  async serve(app: FastifyInstance, address: { readonly host: string; readonly port: number }): Promise<number> {
    this.port ??= await probePort(address);
    const shared = { host: address.host, port: this.port, reusePort: SOCKETS > 1 };
    await app.ready();
    this.server = app.server;
    for (const connection of this.waiting.splice(0)) this.accept(connection);
    while (this.sockets.length < SOCKETS) {
      const socket = createServer({ allowHalfOpen: true, noDelay: true, pauseOnConnect: true }, (connection) => this.accept(connection));
      this.sockets.push(socket);
      await once(socket.listen(shared), 'listening');
    }
    return this.port;
  }

  /** Closes the server. New connections wait, unread, for the next `serve`. */
  hold(): void {
    this.server?.close();
    this.server = null;
  }

  close(): void {
    this.hold();
    for (const socket of this.sockets) socket.close();
  }

  private accept(connection: Socket): void {
    if (this.server !== null) {
      this.server.emit('connection', connection);
      connection.resume();
    } else if (this.waiting.length < WAITING_MAX) this.waiting.push(connection);
    else connection.destroy();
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
