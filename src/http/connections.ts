/**
 * Connections of the node's server: their number, which one is closed for a new one, and the order and timeouts of their requests.
 *
 * Places are bounded, because each connection takes a file descriptor that the storage may need. When all are taken, a new
 * connection gets the place of an idle one: of the client with most connections, the one that has been idle for longest. Some
 * extra places are for other nodes and health probes, so that clients cannot cut a node off from its cluster.
 */
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { ApiError } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';
import { answerClientError, answerEarly } from './error-answers.ts';
import { networkOf } from './client-network.ts';
import { paceHandshakes } from './handshakes.ts';
import { ReadLimit } from './read-limit.ts';

/** A closing server waits this long for a request on a connection that is new, or that it has just seen in use. */
const SILENT_MS = 250;
const CLOSING_POLL_MS = 20;
/** Some clients send an empty line after a request. It begins no further one (RFC 9112 §2.2). */
const EMPTY_LINE_BYTES = 2;
/** Checks for overdue requests within one `headersTimeout`. */
const CHECKS_PER_TIMEOUT = 10;
/** Overdue requests that one turn of the event loop answers. */
export const OVERDUE_PER_TURN = 128;
/** Pipelined requests that may wait on a connection. It is closed after the last of them. */
const WAITING_MAX = 32;
/** Requests beyond those are dropped, up to this number (64 KiB of the shortest); then the client is disconnected. */
const DROPPED_MAX = 2048;
/** Connections beyond `placesMax`, for nodes and probes. */
export const GUESTS_MAX = 64;
/** Connections of a client that one search for an idle one examines. */
const SEARCH_MAX = 64;
/** Interval of the log line about closed connections. */
const LOG_MS = 60_000;
const NOT_FOR_CLIENTS = /^\/(_peer|health)(\/|$)/;

interface ConnectionsOptions {
  readonly placesMax: number;
  readonly logger?: Logger;
  /** Called with the status of each request that fastify does not see. */
  readonly onAnswered?: (status: number) => void;
}

interface Connection {
  /** All connections of its client, the least recently used first. */
  readonly ofClient: Set<Connection>;
  /** Order of the last use. */
  usedAt: number;
  /** The socket that carries HTTP. With TLS it replaces the TCP socket after the handshake. */
  socket: Socket;
  /** `closeIdle` keeps the connection open until this time. */
  sparedUntilMs: number;
  /** Bytes of the TLS handshake and of complete requests; null during the handshake. */
  bytesBefore: number | null;
  /** Time of the first check that found the current request incomplete. */
  receivingSinceMs: number | null;
  /** Answer of the newest request. */
  response: ServerResponse | null;
  /** Pipelined requests that wait. */
  waiting: number;
  dropped: number;
  /** Accepted while all places were taken. */
  isGuest: boolean;
  /** Now carries a stream or a peer link. */
  isUpgraded: boolean;
}

export class Connections {
  private readonly options: ConnectionsOptions;
  private server: Server | null = null;
  private readonly all = new Set<Connection>();
  /** By network address. */
  private readonly clients = new Map<string, Set<Connection>>();
  private uses = 0;
  private upgraded = 0;
  /** Connections to other nodes that take a place. */
  private outgoing = 0;
  /** Connections closed to make room since the last log line. */
  private closed = 0;
  private nextLogMs = 0;
  private hasAccepted = false;
  private closingTimer: NodeJS.Timeout | undefined;
  /** Set while there are connections. */
  private overdueTimer: NodeJS.Timeout | null = null;
  private readonly bySocket = new WeakMap<Socket, Connection>();
  /** TLS only: finds the connection of a TLS socket, which shares only the client's address with its TCP socket. */
  private readonly byAddress = new Map<string, Connection>();
  private readonly reads = new ReadLimit(() => this.httpSockets());

  constructor(options: ConnectionsOptions = { placesMax: Number.POSITIVE_INFINITY }) {
    this.options = options;
  }

  /** Tracks the connections of `server`, with or without TLS. Call before it listens. */
  attach<S extends Server>(server: S): S {
    this.server = server;
    // Node.js calls this too. Its own rule drops requests that are still unread, and the end of a large answer.
    server.closeIdleConnections = () => this.closeIdle();
    const isTls = 'setSecureContext' in server;
    if (isTls) paceHandshakes(server);
    server.on('connection', (tcp: Socket) => {
      this.accept(tcp, isTls);
      this.scheduleOverdueCheck(server);
    });
    if (isTls) server.on('secureConnection', (socket: Socket) => this.secure(socket));
    server.on('clientError', (_error, socket: Socket) => this.reads.count(socket));
    server.on('checkExpectation', (request, response) => {
      this.reads.count(request.socket);
      this.refuse(response, 417, new ApiError('invalid_request', 'The only supported expectation is 100-continue.', { path: 'Expect' }));
    });
    return server;
  }

  /** Wraps the request listener of that server: `handler` gets one request of a connection at a time. */
  oneAtATime(handler: RequestListener): RequestListener {
    return (request, response) => {
      const connection = this.bySocket.get(request.socket);
      if (connection === undefined) return handler(request, response);
      this.reads.count(request.socket);
      if (connection.dropped > 0 || connection.waiting >= WAITING_MAX) return drop(connection);
      connection.response = response;
      // The time that the connection was silent before does not count against the body.
      connection.receivingSinceMs = null;
      connection.sparedUntilMs = 0;
      const bytesWithHeaders = connection.socket.bytesRead;
      request.on('end', () => {
        connection.bytesBefore = connection.socket.bytesRead;
        if (connection.bytesBefore > bytesWithHeaders) this.reads.count(connection.socket);
        connection.receivingSinceMs = null;
      });
      this.touch(connection);
      if (request.headers.host === undefined && request.httpVersion === '1.1') {
        return this.refuse(response, 400, new ApiError('invalid_request', 'An HTTP/1.1 request must have a Host header.', { path: 'Host' }));
      }
      if (!this.mayEnter(connection, request)) {
        return this.refuse(response, 429, new ApiError('overloaded', `All ${this.options.placesMax} connections of this node are busy. Use another node, or retry later.`));
      }
      // Node.js assigns the socket once the previous answer is written.
      if (response.socket !== null) return handler(request, response);
      connection.waiting++;
      response.once('socket', () => {
        connection.waiting--;
        // Lets other connections go first.
        setImmediate(() => {
          if (!request.socket.destroyed) handler(request, response);
        });
      });
    };
  }

  /** Whether the connection of `request` may switch protocols. Refused while an earlier answer is still being written. */
  allowUpgrade(request: IncomingMessage): boolean {
    const connection = this.bySocket.get(request.socket);
    if (connection === undefined) return true;
    if (!isWritten(connection.response) || !this.mayEnter(connection, request)) return false;
    connection.isUpgraded = true;
    this.upgraded++;
    this.reads.count(request.socket);
    this.reads.forget(request.socket);
    return true;
  }

  /** Takes a place for a connection that this node opens. Returns false if all connections are busy. */
  takeOutgoing(): boolean {
    if (!this.makeRoom()) return false;
    this.outgoing++;
    return true;
  }

  releaseOutgoing(): void {
    this.outgoing--;
  }

  /** Connections that speak HTTP. */
  get open(): number {
    return this.all.size - this.upgraded;
  }

  /**
   * Whether a connection was accepted since the last call. More may be waiting then: Node.js accepts one per turn of the
   * event loop.
   */
  takeAccepted(): boolean {
    const { hasAccepted } = this;
    this.hasAccepted = false;
    return hasAccepted;
  }

  /** Adds `Connection: close` to every answer from now on, so that clients do not lose requests to closing sockets. */
  announceClose(): void {
    this.server?.prependListener('request', (_request, response) => response.setHeader('Connection', 'close'));
  }

  /** Closes connections without a request, and the others once they have none. */
  closeIdle(): void {
    clearTimeout(this.closingTimer);
    if (this.open === 0) return;
    const sparedUntilMs = performance.now() + SILENT_MS;
    for (const connection of this.all) {
      if (isInUse(connection)) connection.sparedUntilMs = sparedUntilMs;
    }
    // Between a timer and an immediate, Node.js reads the requests that have arrived.
    this.closingTimer = setTimeout(() => setImmediate(() => this.closeUnused()), CLOSING_POLL_MS);
  }

  /** Closes all connections that speak HTTP. */
  destroyHttp(): void {
    for (const { socket, isUpgraded } of this.all) if (!isUpgraded) socket.destroy();
  }

  /** Closes streams and the connections of other nodes. */
  destroyUpgraded(): void {
    for (const { socket, isUpgraded } of this.all) if (isUpgraded) socket.destroy();
  }

  /** Closes all connections, so that the server can close. */
  destroyAll(): void {
    for (const { socket } of this.all) socket.destroy();
  }

  /** Leaves out upgraded connections, because the links of other nodes must never be paused. */
  private *httpSockets(): Iterable<Socket> {
    for (const { socket, bytesBefore, isUpgraded } of this.all) if (!isUpgraded && bytesBefore !== null) yield socket;
  }

  private closeUnused(): void {
    const nowMs = performance.now();
    for (const connection of this.all) {
      if (this.reads.isWaiting(connection.socket)) continue;
      if (!isInUse(connection) && connection.sparedUntilMs < nowMs) connection.socket.destroy();
    }
    this.closeIdle();
  }

  /** Node.js enforces the timeouts of a server only if that server listens itself, and `Listener` listens for this one. */
  private scheduleOverdueCheck(server: Server, afterMs = server.headersTimeout / CHECKS_PER_TIMEOUT): void {
    this.overdueTimer ??= setTimeout(() => {
      this.overdueTimer = null;
      const nowMs = performance.now();
      let ended = 0;
      for (const connection of this.all) {
        if (endIfOverdue(connection, server, nowMs) && ++ended === OVERDUE_PER_TURN) return this.scheduleOverdueCheck(server, 0);
      }
      if (this.all.size > 0) this.scheduleOverdueCheck(server);
    }, afterMs).unref();
  }

  private accept(tcp: Socket, isTls: boolean): void {
    this.hasAccepted = true;
    const client = networkOf(tcp.remoteAddress ?? '');
    const ofClient = this.clients.get(client) ?? new Set();
    const connection: Connection = { ofClient, usedAt: ++this.uses, socket: tcp, sparedUntilMs: performance.now() + SILENT_MS, bytesBefore: isTls ? null : 0, receivingSinceMs: null, response: null, waiting: 0, dropped: 0, isGuest: !this.makeRoom(), isUpgraded: false };
    const address = isTls ? addressOf(tcp) : null;
    this.all.add(connection);
    this.clients.set(client, ofClient.add(connection));
    if (address === null) this.carryHttp(tcp, connection);
    else this.byAddress.set(address, connection);
    tcp.once('close', () => {
      this.forget(connection);
      this.reads.forget(connection.socket);
      if (ofClient.size === 0 && this.clients.get(client) === ofClient) this.clients.delete(client);
      if (connection.isUpgraded) this.upgraded--;
      // The client may have reconnected from the same port.
      if (address !== null && this.byAddress.get(address) === connection) this.byAddress.delete(address);
    });
    if (this.all.size + this.outgoing > this.options.placesMax + GUESTS_MAX) tcp.destroy();
  }

  private touch(connection: Connection): void {
    connection.usedAt = ++this.uses;
    if (connection.ofClient.delete(connection)) connection.ofClient.add(connection);
  }

  private forget(connection: Connection): void {
    this.all.delete(connection);
    connection.ofClient.delete(connection);
  }

  private secure(socket: Socket): void {
    const connection = this.byAddress.get(addressOf(socket));
    if (connection === undefined) return;
    connection.socket = socket;
    connection.sparedUntilMs = performance.now() + SILENT_MS;
    connection.bytesBefore = socket.bytesRead;
    connection.receivingSinceMs = null;
    this.carryHttp(socket, connection);
  }

  private carryHttp(socket: Socket, connection: Connection): void {
    this.bySocket.set(socket, connection);
    socket.on('end', () => this.reads.count(socket));
  }

  /** A guest may stay if there is a place. */
  private mayEnter(connection: Connection, request: IncomingMessage): boolean {
    if (!connection.isGuest || NOT_FOR_CLIENTS.test(request.url ?? '')) return true;
    // Meanwhile it neither counts as a place nor can be closed for one.
    this.forget(connection);
    connection.isGuest = !this.makeRoom();
    this.all.add(connection);
    connection.ofClient.add(connection);
    return !connection.isGuest;
  }

  /** Frees a place if all are taken. Returns false if all connections are busy. */
  private makeRoom(): boolean {
    while (this.all.size + this.outgoing >= this.options.placesMax) {
      const connection = this.longestIdle();
      if (connection === null) return false;
      this.forget(connection);
      connection.socket.destroy();
      this.logEvicted();
    }
    return true;
  }

  /** Of the clients with most connections, the longest idle connection; null if none is idle. */
  private longestIdle(): Connection | null {
    let found: Connection | null = null;
    for (const ofClient of this.clients.values()) {
      const most = found?.ofClient.size ?? 0;
      if (ofClient.size < most) continue;
      const candidate = idleOf(ofClient);
      if (candidate !== null && (found === null || ofClient.size > most || candidate.usedAt < found.usedAt)) found = candidate;
    }
    return found;
  }

  private logEvicted(): void {
    this.closed++;
    const nowMs = performance.now();
    if (nowMs < this.nextLogMs) return;
    this.options.logger?.warn({ type: 'connections_full', places: this.options.placesMax, closed: this.closed }, 'all connections are taken: closing idle ones for new ones');
    this.closed = 0;
    this.nextLogMs = nowMs + LOG_MS;
  }

  private refuse(response: ServerResponse, status: number, error: ApiError): void {
    this.options.onAnswered?.(status);
    answerEarly(response, status, error);
  }
}

/** Leaves a request unanswered; its client retries it on another connection (RFC 9112 §9.6). */
function drop(connection: Connection): void {
  if (connection.response?.headersSent === false) connection.response.setHeader('Connection', 'close');
  if (++connection.dropped > DROPPED_MAX) connection.socket.destroy();
}

/** Answers 408 to a request that has not arrived in time. Returns whether it ended the connection. */
function endIfOverdue(connection: Connection, server: Server, nowMs: number): boolean {
  const timeoutMs = receiveTimeout(connection, server);
  if (timeoutMs === null) return false;
  connection.receivingSinceMs ??= nowMs;
  if (nowMs - connection.receivingSinceMs < timeoutMs) return false;
  // During the TLS handshake no answer can be read.
  if (connection.bytesBefore === null) connection.socket.destroy();
  else answerClientError({ code: 'ERR_HTTP_REQUEST_TIMEOUT' }, connection.socket);
  return true;
}

/** The timeout for the part of a request that the client still owes; null if it owes none. */
function receiveTimeout({ socket, bytesBefore, response, isUpgraded }: Connection, server: Server): number | null {
  if (isUpgraded) return null;
  if (bytesBefore === null || response === null) return server.headersTimeout;
  if (!response.req.complete) return server.requestTimeout;
  // Until the answer is written, the request may be unread and missing from `bytesBefore`.
  const hasNextBegun = isWritten(response) && socket.bytesRead > bytesBefore + EMPTY_LINE_BYTES;
  return hasNextBegun ? server.headersTimeout : null;
}

function addressOf(socket: Socket): string {
  return `${socket.remoteAddress} ${socket.remotePort}`;
}

/** Whether the socket is free for the next answer. */
function isWritten(response: ServerResponse | null): boolean {
  return response === null || (response.socket === null && response.writableFinished);
}

/** Whether a request, an answer or a stream is under way. */
function isInUse({ socket, bytesBefore, response, isUpgraded }: Connection): boolean {
  const isReceiving = bytesBefore !== null && socket.bytesRead > bytesBefore + EMPTY_LINE_BYTES;
  return isUpgraded || isReceiving || !isWritten(response);
}

function idleOf(ofClient: Set<Connection>): Connection | null {
  let left = Math.min(SEARCH_MAX, ofClient.size);
  for (const connection of ofClient) {
    if (left-- === 0) break;
    if (isIdle(connection)) return connection;
    // The next search begins after the busy ones.
    ofClient.delete(connection);
    ofClient.add(connection);
  }
  return null;
}

/** Whether the node waits for the client: to send a request, to read the answer, or to disconnect. */
function isIdle({ socket, response, isUpgraded }: Connection): boolean {
  if (isUpgraded) return socket.writableEnded;
  return response === null || response.writableEnded || !response.req.complete;
}
