/**
 * Accepts call sockets: WebSockets that carry the calls of a turn. A socket has no rights. Each of
 * its calls brings its own credential, and passes all hooks.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { WebSocketServer, type ServerOptions } from 'ws';
import { ApiError } from '../../base/errors.ts';
import { refuseUpgrade } from '../../transport/index.ts';
import type { Connections } from '../connections.ts';
import { checking } from '../hooks/guards.ts';
import { CallSocket } from './call-socket.ts';
import { CarriedRequest } from './exchange.ts';
import { CALL_BYTES_MAX } from './messages.ts';

export const CALLS_PATH = '/v1/calls';
/** Their calls take about as much memory as those of the most connections. */
export const SOCKETS_MAX = 160;
const WEB_SOCKETS = {
  noServer: true,
  maxPayload: CALL_BYTES_MAX,
  // Fragments cost far more memory than their bytes.
  maxFragments: 32,
  maxBufferedChunks: 1024,
  autoPong: false,
  closeTimeout: 5000,
};
/**
 * Any other header comes from a page, or from a proxy or tracer. Those have rules for each
 * request, which calls on a socket would pass unseen.
 */
const HANDSHAKE_HEADERS =
  /^(host|connection|upgrade|user-agent|accept(-encoding|-language)?|pragma|cache-control|sec-fetch-mode|sec-websocket-(key|version|extensions))$/;

export class CallSockets {
  readonly #app: FastifyInstance;
  readonly #connections: Connections;
  readonly #server = new WebSocketServer(WEB_SOCKETS as ServerOptions);

  constructor(app: FastifyInstance, connections: Connections) {
    this.#app = app;
    this.#connections = connections;
  }

  handleUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    socket.once('finish', () => socket.destroy());
    const foreign = Object.keys(request.headers).find((name) => !HANDSHAKE_HEADERS.test(name));
    if (foreign !== undefined) {
      const message = `A call socket needs a direct connection, and this one has the header ${foreign}. Use HTTP.`;
      return refuseUpgrade(socket, 400, 'invalid_request', message);
    }
    if (this.#server.clients.size >= SOCKETS_MAX || this.#connections.isClosing) {
      return refuseUpgrade(
        socket,
        429,
        'overloaded',
        'This node takes no more call sockets. Use HTTP.',
      );
    }
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      const carrier = new CallSocket(webSocket, request, this.#app.routing);
      this.#connections.carry(request.socket, carrier);
    });
  }
}

/** Refuses, on a socket, the calls that are not declared for it. */
export function limitCarriedCalls(api: FastifyInstance): void {
  const check = ({ raw, call }: FastifyRequest): void => {
    if (call.isCarried || !(raw instanceof CarriedRequest)) return;
    throw new ApiError('invalid_request', `A call socket does not carry ${call.name}. Use HTTP.`);
  };
  api.addHook('onRequest', checking(check));
}
