/**
 * Opens and serves the streams of a node. Clients' upgrades go through fastify's router to the same route as server-sent
 * events, so access checks, rate limits and traces apply as to every call under /v1.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Duplex } from 'node:stream';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { WebSocketServer, type WebSocket } from 'ws';
import { isVisible, type ContextHeader } from '../contexts/index.ts';
import { contextAbsent } from '../queries/index.ts';
import { createServer } from '../transport/index.ts';
import { webSocketRefusal } from '../base/base-urls.ts';
import { groupOf } from '../base/context-id.ts';
import { ApiError, stopping } from '../base/errors.ts';
import { eachInSlices, SHARED } from '../base/time-slices.ts';
import { loggedUrl, type Logger } from '../telemetry/log.ts';
import { ChangeStreams, type ChangeSource, type ChangesOpening } from './change-streams.ts';
import { selectDraft } from './draft-feed.ts';
import { StreamHub, type HubSource } from './hub.ts';
import { dialPeer, FIRST_ID_HEADER, Relay, type DialOptions, type DialOutcome } from './relay.ts';
import { acceptsEvents, CLIENT_STREAM_PATH, parseDraftStreamRequest, parsePeerStreamTarget, parseStreamRequest, pathOf, PEER_STREAM_PATH, peerStreamTarget, type StreamRequest } from './request.ts';
import { CLOSE_TIMEOUT_MS } from './send-queue.ts';
import { CloseCode, SocketSink, SseSink, type Sink } from './sinks.ts';
import { StreamPlaces, type OutgoingPlaces, type StreamLimits } from './stream-places.ts';
import { UnreadFrames } from './unread-frames.ts';

/** Clients send only pings and pongs. */
const INBOUND_BYTES_MAX = 4 * 1024;
/** Fragments of an incomplete message cost far more memory than their bytes. */
const INBOUND_FRAGMENTS_MAX = 32;
const WEB_SOCKETS = {
  noServer: true,
  clientTracking: false,
  perMessageDeflate: false,
  maxPayload: INBOUND_BYTES_MAX,
  maxFragments: INBOUND_FRAGMENTS_MAX,
  maxBufferedChunks: INBOUND_FRAGMENTS_MAX,
  // SocketSink answers pings, so that it can bound the answers.
  autoPong: false,
  closeTimeout: CLOSE_TIMEOUT_MS,
};
const STOP_TIMEOUT_MS = 1_000;
const TICK_MS = 1_000;

interface StreamServerOptions extends HubSource, Omit<ChangeSource, 'shares'>, DialOptions {
  readonly hosts: (group: number) => boolean;
  /** False if another node's replica is the better source. */
  readonly readsHere: (group: number) => boolean;
  /** host:port of the nodes with a replica of the group, the most likely to answer first. */
  readonly hostAddresses: (group: number) => readonly string[];
  readonly limits: StreamLimits;
  readonly connections: OutgoingPlaces;
  readonly requestAnswered: (status: number) => void;
  readonly logger: Logger;
}

/** Source of a stream's frames. For `firstId`, see firstIdOf. */
type Origin = ({ readonly at: 'here' } | { readonly at: 'peer'; readonly ws: WebSocket }) & { readonly firstId: string | null };

/** A stream that is ready for its connection. */
interface Opening {
  readonly start: (sink: Sink) => void;
  /** The client is gone, or its handshake was refused. */
  readonly abandon?: () => void;
}

/** Finds what a stream begins with; null if there is nothing to send. Throws ApiError. */
type Prepare = (isEvents: boolean) => Promise<Opening | null>;

/** Reports the status of an answer that bypasses fastify's hooks. */
type OnOpen = (reply: FastifyReply, status: number) => void;

export class StreamServer {
  readonly hub: StreamHub;
  private readonly changes: ChangeStreams;
  private readonly options: StreamServerOptions;
  private readonly server = new WebSocketServer(WEB_SOCKETS);
  private readonly relays = new Set<Relay>();
  private readonly places: StreamPlaces;
  private readonly unread = new UnreadFrames();
  /** Upgrades in the router, with the bytes that followed each. */
  private readonly upgrades = new WeakMap<IncomingMessage, Buffer>();
  /** By the upgrade of another node. */
  private readonly firstIds = new WeakMap<IncomingMessage, string | null>();
  private readonly sinks = new WeakMap<Duplex, Sink>();
  /** Both are set by `mount`. */
  private api: FastifyInstance | null = null;
  private onOpen: OnOpen | undefined;
  private relaysEvicted = 0;
  private isClosing = false;
  private readonly ticker: NodeJS.Timeout;

  constructor(options: StreamServerOptions) {
    this.options = options;
    this.places = new StreamPlaces(options.limits, options.connections);
    this.hub = new StreamHub(options);
    this.changes = new ChangeStreams(options);
    this.server.on('wsClientError', (error, socket, request) => this.refuseUpgrade(request, socket, new ApiError('invalid_request', `This is not a WebSocket handshake: ${error.message}.`, { path: 'Upgrade' })));
    this.server.on('headers', (lines, request) => {
      const firstId = this.firstIds.get(request) ?? null;
      if (firstId !== null) lines.push(`${FIRST_ID_HEADER}: ${firstId}`);
    });
    // setImmediate: after received data is read, as in the hub.
    this.ticker = setInterval(() => setImmediate(() => this.tick(performance.now())), TICK_MS);
    this.ticker.unref();
  }

  get open(): number {
    return this.places.clients.size;
  }

  /** Bound of the open streams on this node. */
  get max(): number {
    return this.options.limits.clients;
  }

  get evicted(): number {
    return this.hub.evicted + this.relaysEvicted + this.unread.evicted;
  }

  /** Closes every stream with 1012 and refuses new ones. Cuts connections that are still open after STOP_TIMEOUT_MS. */
  async close(): Promise<void> {
    this.isClosing = true;
    this.disconnect('the node is stopping');
    const until = performance.now() + STOP_TIMEOUT_MS;
    while (this.places.clients.size + this.places.peers.size > 0 && performance.now() < until) await new Promise((resolve) => setTimeout(resolve, 10));
    for (const socket of [...this.places.clients, ...this.places.peers]) socket.destroy();
    clearInterval(this.ticker);
    this.hub.close();
  }

  /** Closes every stream with 1012. */
  disconnect(reason: string): void {
    this.hub.closeAll(reason);
    this.changes.closeAll(reason);
    for (const relay of this.relays) relay.end(CloseCode.restart, reason);
  }

  /** Closes the stream of a client with 1008; false if the socket has none. */
  revoke(socket: Duplex): boolean {
    const sink = this.sinks.get(socket);
    sink?.close(CloseCode.revoked, 'the key or token has ended');
    return sink !== undefined;
  }

  /** Handles an upgrade by another node: a relayed stream. */
  handlePeerUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    this.openPeer(request, socket, head).catch((error: unknown) => this.refuseUpgrade(request, socket, error));
  }

  /** Handles an upgrade by a client. */
  handleUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    if (request.method !== 'GET' || !CLIENT_STREAM_PATH.test(pathOf(request.url ?? ''))) {
      return this.refuseUpgrade(request, socket, webSocketRefusal(request.url ?? '') ?? new ApiError('not_found', 'There is no WebSocket at this path. Streams are at GET /v1/contexts/:id/stream and GET /v1/changes.'));
    }
    const { api } = this;
    if (api === null) throw new Error('mount must be called before the first upgrade');
    this.upgrades.set(request, head);
    // Until `ws` has the socket, nothing else notices that its client has left.
    socket.once('end', () => {
      if (!this.sinks.has(socket)) socket.destroy();
    });
    openResponse(socket, (response) => api.routing(request, response));
  }

  /** Sends the upgrades of clients to the routes of `api`. Calls `onOpen` before the first frame of each stream. */
  mount(api: FastifyInstance, onOpen?: OnOpen): void {
    this.onOpen = onOpen;
    this.api = api;
  }

  /** Answers a request for the stream of a context, in both transports. Throws ApiError. */
  openContext(reply: FastifyReply, path: { readonly id: string }): Promise<FastifyReply> {
    const { request } = reply;
    this.assertStream(request);
    return this.openClient(reply, this.preparing(parseStreamRequest(path, request.url, request.headers)));
  }

  /** Answers a request for the stream of a draft. Throws ApiError. */
  openDraft(reply: FastifyReply, path: { readonly id: string; readonly draft: string }): Promise<FastifyReply> {
    const { raw, headers } = reply.request;
    return this.openEvents(reply, this.preparing(parseDraftStreamRequest(path, raw.url ?? '', headers)));
  }

  /** Answers a request for the feed of changes as a stream. Throws ApiError. */
  openChanges(reply: FastifyReply, open: () => Promise<ChangesOpening>): Promise<FastifyReply> {
    this.assertStream(reply.request);
    return this.openClient(reply, async () => {
      const opening = await open();
      return { start: (sink) => this.changes.open(sink, opening) };
    });
  }

  private assertStream(request: FastifyRequest): void {
    if (this.upgrades.has(request.raw) || acceptsEvents(request.headers)) return;
    throw new ApiError('invalid_request', 'A stream is a WebSocket (Upgrade: websocket) or server-sent events (Accept: text/event-stream).', { path: 'Accept' });
  }

  private openClient(reply: FastifyReply, prepare: Prepare): Promise<FastifyReply> {
    const head = this.upgrades.get(reply.request.raw);
    return head === undefined ? this.openEvents(reply, prepare) : this.openSocket(reply, prepare, head);
  }

  private preparing(stream: StreamRequest): Prepare {
    return async (isEvents) => {
      const origin = await this.find(stream, isEvents);
      return origin && { start: (sink) => this.start(sink, stream, origin), ...(origin.at === 'peer' && { abandon: () => origin.ws.terminate() }) };
    };
  }

  /** Server-sent events. Throws ApiError. */
  private async openEvents(reply: FastifyReply, prepare: Prepare): Promise<FastifyReply> {
    const { socket } = reply.request.raw;
    const opening = await this.admit(socket, () => prepare(true));
    if (opening === null) {
      this.places.clients.delete(socket);
      this.options.requestAnswered(204);
      // An EventSource would reconnect after an empty stream; 204 stops it.
      return reply.code(204).send();
    }
    reply.hijack();
    this.options.requestAnswered(200);
    this.onOpen?.(reply, 200);
    const response = reply.raw;
    for (const [name, value] of Object.entries(reply.getHeaders())) if (value !== undefined) response.setHeader(name, value);
    response.once('close', () => this.places.clients.delete(socket));
    if (!response.destroyed && !socket.destroyed) {
      this.begin(opening, socket, new SseSink(response, this.unread));
    } else {
      this.places.clients.delete(socket);
      opening.abandon?.();
    }
    return reply;
  }

  /** A WebSocket. Throws ApiError. */
  private async openSocket(reply: FastifyReply, prepare: Prepare, head: Buffer): Promise<FastifyReply> {
    const request = reply.request.raw;
    const { socket } = request;
    socket.once('close', () => this.places.clients.delete(socket));
    const opening = await this.admit(socket, () => prepare(false));
    if (opening === null) throw new Error('a WebSocket stream always opens');
    reply.hijack();
    let isOpen = false;
    this.server.handleUpgrade(request, socket, head, (ws) => {
      isOpen = true;
      this.options.requestAnswered(101);
      this.onOpen?.(reply, 101);
      this.begin(opening, socket, new SocketSink(ws, socket, { kind: 'client', unread: this.unread }));
    });
    // The handshake was refused, or the client has disconnected.
    if (!isOpen) this.onOpen?.(reply, 400);
    if (!isOpen) opening.abandon?.();
    // `ws` has answered. Closing the response ends its trace and frees it; the socket stays open.
    reply.raw.statusCode = isOpen ? 101 : 400;
    reply.raw.destroy();
    return reply;
  }

  /** Counts the client and prepares its stream. Throws ApiError. */
  private async admit(socket: Duplex, prepare: () => Promise<Opening | null>): Promise<Opening | null> {
    if (this.isClosing) throw stopping();
    this.places.addClient(socket);
    try {
      return await prepare();
    } catch (error) {
      this.places.clients.delete(socket);
      throw error;
    }
  }

  /** Whether the client already has the tombstone, or there is no such draft. Throws ApiError conflict. */
  private hasEnded({ status, version }: ContextHeader, { context, cursor, draft }: StreamRequest): boolean {
    return draft === null ? status === 'tombstoned' && cursor === version : selectDraft(this.options.rows(context), context, draft) === null;
  }

  private begin(opening: Opening, socket: Duplex, sink: Sink): void {
    this.sinks.set(socket, sink);
    // The head of the answer and the first frames are one packet.
    socket.cork();
    opening.start(sink);
    socket.uncork();
    if (this.isClosing) this.disconnect('the node is stopping');
  }

  private start(sink: Sink, stream: StreamRequest, origin: Origin): void {
    if (origin.at === 'here') {
      const { context, draft } = stream;
      const group = groupOf(context);
      if (draft === null) this.hub.open({ ...stream, group, sink });
      else this.hub.openDraft({ context, group, sink, draft: selectDraft(this.options.rows(context), context, draft) ?? { id: draft.id, offset: 0 } });
    } else {
      const relay = new Relay(origin.ws, sink, () => this.relays.delete(relay));
      this.relays.add(relay);
    }
    if (origin.firstId !== null && sink.encoding === 'sse') sink.write(Buffer.from(`id: ${origin.firstId}\n\n`));
  }

  private async find(stream: StreamRequest, isEvents: boolean): Promise<Origin | null> {
    const group = groupOf(stream.context);
    const originHere = (header: ContextHeader): Origin | null => (isEvents && this.hasEnded(header, stream) ? null : { at: 'here', firstId: firstIdOf(header, stream) });
    const isFirstChoice = this.options.readsHere(group);
    const header = isFirstChoice ? await this.localHeader(stream.context, group) : null;
    if (header !== null) return originHere(header);
    let refused = new ApiError('raft_unavailable', `No node that hosts Raft group ${group} can be reached. Retry.`);
    for (const address of this.options.hostAddresses(group)) {
      const outcome = await this.dial(address, peerStreamTarget(stream, isEvents));
      if ('ws' in outcome) return { at: 'peer', ...outcome };
      if ('ended' in outcome) return null;
      refused = outcome.refused;
      // Other errors are the same on every node.
      if (refused.status !== 503) break;
    }
    // A replica on a slow disk is better than none.
    const isTransient = refused.status === 503 || refused.status === 429;
    const slow = !isFirstChoice && isTransient ? await this.localHeader(stream.context, group) : null;
    if (slow !== null) return originHere(slow);
    throw refused;
  }

  /** The connection keeps its place until it closes, even if its client leaves first. */
  private async dial(address: string, target: string): Promise<DialOutcome> {
    const refused = this.places.takeRelay();
    if (refused !== null) return { refused };
    const outcome = await dialPeer(address, target, this.options);
    if ('ws' in outcome) outcome.ws.once('close', () => this.places.releaseRelay());
    else this.places.releaseRelay();
    return outcome;
  }

  /** null if there is no replica here, or it turns out to be damaged. Throws ApiError context_not_found, raft_unavailable. */
  private async localHeader(context: string, group: number): Promise<ContextHeader | null> {
    const { hosts, barrier, rows } = this.options;
    if (!hosts(group) || !(await barrier(group)) || !hosts(group)) return null;
    let header;
    try {
      header = rows(context).header(context);
    } catch (error) {
      if (hosts(group)) throw error;
      return null;
    }
    if (!isVisible(header)) throw contextAbsent(context, header);
    return header;
  }

  /** A stream that another node relays. Throws ApiError. */
  private async openPeer(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    if (pathOf(request.url ?? '') !== PEER_STREAM_PATH) throw new ApiError('not_found', 'This version has no relayed streams at this path.');
    if (this.isClosing) throw stopping();
    const stream = parsePeerStreamTarget(request.url ?? '');
    const group = groupOf(stream.context);
    // Not relayed again: two nodes with an outdated topology would relay it in a loop.
    const header = await this.localHeader(stream.context, group);
    if (header === null) throw new ApiError('raft_unavailable', `This node hosts no replica of Raft group ${group}. Retry.`);
    // The other node may have given up during the barrier, and a closed socket would keep its place.
    if (socket.destroyed) return;
    this.places.addPeer(socket);
    this.firstIds.set(request, firstIdOf(header, stream));
    if (stream.isEvents && this.hasEnded(header, stream)) socket.end('HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n');
    else this.server.handleUpgrade(request, socket, head, (ws) => this.begin({ start: (sink) => this.start(sink, stream, { at: 'here', firstId: null }) }, socket, new SocketSink(ws, socket, { kind: 'peer', unread: this.unread })));
  }

  private tick(nowMs: number): void {
    this.changes.tick(nowMs);
    void eachInSlices(this.relays, SHARED.pings, (relay) => {
      if (relay.tick(nowMs)) this.relaysEvicted++;
    });
  }

  private refuseUpgrade(request: IncomingMessage, socket: Duplex, error: unknown): void {
    const known = error instanceof ApiError ? error : new ApiError('internal', 'Internal error; the details are in the log of this node.');
    if (known !== error) this.options.logger.error({ type: 'request_failed', err: error, method: request.method, url: loggedUrl(request.url) }, 'unexpected error while opening a stream');
    this.options.requestAnswered(known.status);
    openResponse(socket, (response) => {
      response.statusCode = known.status;
      response.sendDate = false;
      response.setHeader('Content-Type', 'application/json; charset=utf-8');
      if (known.retryAfterSeconds !== null) response.setHeader('Retry-After', known.retryAfterSeconds);
      response.end(`${JSON.stringify(known.toBody())}\n`);
    });
  }
}

/** Events without a cursor begin with an id, or an EventSource that reconnects before its first event would miss the changes in between. */
function firstIdOf({ status, version }: ContextHeader, { cursor, draft }: StreamRequest): string | null {
  return cursor === null && draft === null && status === 'active' ? String(version) : null;
}

/**
 * Node.js makes no response for an upgrade. So a server that never listens makes one, for a placeholder request
 * on a stream that writes to `socket`. Ending its response closes the socket; destroying it does not.
 */
function openResponse(socket: Duplex, onResponse: (response: ServerResponse) => void): void {
  const carrier = new Duplex({
    read: () => undefined,
    write: (bytes, _encoding, done) => {
      // Refusals are small, and `final` must cut off a client that neither reads nor closes.
      socket.write(bytes);
      done();
    },
    final: (done) => {
      const timer = setTimeout(() => socket.destroy(), CLOSE_TIMEOUT_MS);
      socket.once('close', () => clearTimeout(timer));
      socket.end(done);
    },
  });
  const destroy = (): void => void carrier.destroy();
  socket.once('close', destroy);
  carrier.once('close', () => socket.off('close', destroy));
  createServer((_placeholder, response) => onResponse(response)).emit('connection', carrier);
  carrier.push('GET / HTTP/1.1\r\nHost: upgrade\r\nConnection: close\r\n\r\n');
}
