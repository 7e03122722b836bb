/**
 * Listens on several sockets that share one port. Node.js accepts one connection per socket and turn of the event loop, so
 * with a single socket a burst of connections would delay others.
 * All but the server's own socket outlive a restart within the process.
 */
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import type { FastifyInstance } from 'fastify';

const SOCKETS = 16;
/** Connections that may wait for the next server. Further ones are closed. */
const WAITING_MAX = 512;

export class Listener {
  private readonly sockets: Server[] = [];
  private readonly waiting: Socket[] = [];
  private server: Server | null = null;
  private port: number | null = null;

  /** Gives `app` the waiting connections and all new ones. Rejects when the address is in use or cannot be bound. */
  async serve(app: FastifyInstance, address: { readonly host: string; readonly port: number }): Promise<void> {
    // Other systems lack reusePort, or send all connections to one of the sockets.
    if (process.platform !== 'linux') return void (await app.listen(address));
    this.port ??= await probePort(address);
    const shared = { host: address.host, port: this.port, reusePort: true };
    await app.listen(shared);
    this.server = app.server;
    for (const connection of this.waiting.splice(0)) this.accept(connection);
    while (this.sockets.length < SOCKETS - 1) {
      const socket = createServer({ allowHalfOpen: true, noDelay: true, pauseOnConnect: true }, (connection) => this.accept(connection));
      this.sockets.push(socket);
      await once(socket.listen(shared), 'listening');
    }
  }

  /** New connections wait, unread, for the next `serve`. */
  hold(): void {
    this.server = null;
  }

  /** The caller closes the server. */
  close(): void {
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
