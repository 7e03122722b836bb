/**
 * Listens on several sockets that share one port. Node.js accepts one connection per socket and turn of the event loop, so
 * with a single socket a burst of connections would delay others.
 */
import { once } from 'node:events';
import type { Server as HttpServer } from 'node:http';
import { createServer } from 'node:net';
import type { Server } from 'node:net';
import type { FastifyInstance } from 'fastify';

const SOCKETS = 16;

/** Listens at `address`. Rejects when the address is in use or cannot be bound. */
export async function listen(app: FastifyInstance, address: { readonly host: string; readonly port: number }): Promise<void> {
  // Other systems lack reusePort, or send all connections to one of the sockets.
  if (process.platform !== 'linux') return void (await app.listen(address));
  // With reusePort, a second process on the same port would start without an error and take half of the connections.
  const probe = createServer();
  await once(probe.listen(address), 'listening');
  const { port } = probe.address() as { port: number };
  await new Promise((resolve) => probe.close(resolve));
  const shared = { host: address.host, port, reusePort: true };
  await app.listen(shared);
  const { server } = app;
  const others = Array.from({ length: SOCKETS - 1 }, () => createServer({ allowHalfOpen: true, noDelay: true }, (socket) => server.emit('connection', socket)));
  await Promise.all(others.map((other) => once(other.listen(shared), 'listening')));
  closeWith(server, others);
}

/** Closes `others` together with `server`. */
function closeWith(server: HttpServer, others: readonly Server[]): void {
  const close = server.close.bind(server);
  server.close = (callback) => {
    for (const other of others) other.close();
    return close(callback);
  };
}
