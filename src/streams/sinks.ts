/** Connections that streams write to: WebSockets of clients and nodes, and server-sent events. */
import type { ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { controlFrame, textFrame, type Encoding } from './frames.ts';
import { SendQueue } from './send-queue.ts';
import type { UnreadFrames } from './unread-frames.ts';
import { isObject, parseOr } from '../base/json.ts';

/** Close codes of RFC 6455 §7.4.1 and its registry. */
export const CloseCode = {
  /** The context has ended. */
  normal: 1000,
  /** The client was silent for too long. */
  silent: 1001,
  /** The key or token has expired or was revoked. */
  revoked: 1008,
  /** This node cannot serve the stream; another node can, or this one later. */
  restart: 1012,
  /** The client reads too slowly, or the archive is unavailable. */
  later: 1013,
} as const;
export type CloseCode = (typeof CloseCode)[keyof typeof CloseCode];

/** A stream does not write to a connection with more unsent bytes; it waits and reads from storage later. */
export const BUFFERED_BYTES_MAX = 256 * 1024;

export interface Heartbeat {
  readonly pingMs: number;
  readonly silenceMs: number;
}

export const CLIENT_HEARTBEAT: Heartbeat = { pingMs: 30_000, silenceMs: 90_000 };
/** Shorter, because clients of this node wait while the other node is silent. */
export const PEER_HEARTBEAT: Heartbeat = { pingMs: 5_000, silenceMs: 15_000 };

/** A client of server-sent events cannot send pings, so it detects a lost node by missing these. */
export const SSE_PING_MS = 4_000;

const PING_FRAME = textFrame(Buffer.from('{"type":"ping"}'));
const PONG_FRAME = textFrame(Buffer.from('{"type":"pong"}'));
const PEER_PING_FRAME = controlFrame('ping', Buffer.alloc(0));
/** A comment: it keeps proxies from closing an idle connection. */
const SSE_PING = Buffer.from(': ping\n\n');

export interface SinkOwner {
  /** The buffer is empty. */
  drained(): void;
  /** The connection is closed; called once. */
  closed(): void;
}

export interface Sink {
  readonly encoding: Encoding;
  readonly bufferedBytes: number;
  /** Called once, before the first write. */
  attach(owner: SinkOwner): void;
  /** `bytes` are in the sink's encoding. Does nothing once the sink is closing. May evict slow readers, this one included. */
  write(bytes: Buffer): void;
  /** Closes the connection after the buffer is sent, or after a timeout. */
  close(code: CloseCode, reason: string): void;
  /** Called once a second: sends pings, and closes the connection of a silent client. `nowMs` is performance.now(). */
  tick(nowMs: number): void;
}

/**
 * WebSocket of a client (text frames, pings as JSON) or of another node (binary frames, protocol pings). Encoded frames are
 * written to the TCP socket directly, so that subscribers share the bytes. Pings and pongs take the same queue, because the
 * socket may be in the middle of a frame. `ws` does the rest of the protocol.
 */
export class SocketSink implements Sink {
  readonly encoding: 'text' | 'peer';
  private readonly ws: WebSocket;
  private readonly queue: SendQueue;
  private readonly heartbeat: Heartbeat;
  private heardMs = performance.now();
  private pingedMs = performance.now();

  /** `ws` was made on `socket`, without compression and autoPong. */
  constructor(ws: WebSocket, socket: Duplex, { kind, unread }: { kind: 'client' | 'peer'; unread: UnreadFrames }) {
    this.ws = ws;
    // Nothing may follow a close frame.
    this.queue = new SendQueue({ socket, out: socket, isOpen: () => ws.readyState === ws.OPEN }, unread);
    this.encoding = kind === 'client' ? 'text' : 'peer';
    this.heartbeat = kind === 'client' ? CLIENT_HEARTBEAT : PEER_HEARTBEAT;
  }

  get bufferedBytes(): number {
    return this.queue.bytes;
  }

  attach(owner: SinkOwner): void {
    const { ws, queue } = this;
    const heard = (): void => {
      this.heardMs = performance.now();
    };
    // ws closes the connection itself after a protocol error.
    ws.on('error', () => undefined);
    ws.on('pong', heard);
    ws.on('ping', (data) => {
      heard();
      // Bounds the answers to a client that pings and does not read.
      if (this.bufferedBytes < BUFFERED_BYTES_MAX) this.write(controlFrame('pong', data));
    });
    ws.on('message', (data, isBinary) => {
      heard();
      if (!isBinary && isPing(data) && this.bufferedBytes < BUFFERED_BYTES_MAX) this.write(PONG_FRAME);
    });
    queue.onDrained = () => owner.drained();
    ws.once('close', () => {
      queue.discard();
      owner.closed();
    });
  }

  write(bytes: Buffer): void {
    this.queue.write(bytes);
  }

  close(code: CloseCode, reason: string): void {
    this.queue.end(() => this.ws.close(code, reason));
  }

  tick(nowMs: number): void {
    if (nowMs - this.heardMs >= this.heartbeat.silenceMs) return this.close(CloseCode.silent, 'the client is silent');
    if (nowMs - this.pingedMs < this.heartbeat.pingMs || this.bufferedBytes >= BUFFERED_BYTES_MAX) return;
    this.pingedMs = nowMs;
    this.write(this.encoding === 'text' ? PING_FRAME : PEER_PING_FRAME);
  }
}

function isPing(data: WebSocket.RawData): boolean {
  if (!Buffer.isBuffer(data)) return false;
  const value = parseOr(data.toString('utf8'), null);
  return isObject(value) && value['type'] === 'ping';
}

/** Server-sent events (WHATWG HTML §9.2). The client only reads, so it is silent if it reads nothing. */
export class SseSink implements Sink {
  readonly encoding = 'sse';
  private readonly response: ServerResponse;
  private readonly queue: SendQueue;
  private readMs = performance.now();
  private readBytes = 0;
  private pingedMs = performance.now();

  constructor(response: ServerResponse, unread: UnreadFrames) {
    this.response = response;
    this.queue = new SendQueue({ socket: response.req.socket, out: response, isOpen: () => !response.writableEnded }, unread);
  }

  get bufferedBytes(): number {
    return this.queue.bytes;
  }

  attach(owner: SinkOwner): void {
    const { response } = this;
    response.writeHead(200, {
      'content-type': 'text/event-stream',
      'cache-control': 'no-store',
      // Disables buffering in nginx.
      'x-accel-buffering': 'no',
      // The connection ends with the stream. A client that is not told sends its next request there, and loses it.
      connection: 'close',
    });
    response.flushHeaders();
    response.on('error', () => undefined);
    this.queue.onDrained = () => owner.drained();
    response.once('close', () => {
      this.queue.discard();
      owner.closed();
    });
  }

  write(bytes: Buffer): void {
    this.queue.write(bytes);
  }

  close(): void {
    this.queue.end(() => this.response.end());
  }

  tick(nowMs: number): void {
    const readBytes = this.queue.sentBytes;
    if (this.bufferedBytes === 0 || readBytes !== this.readBytes) {
      this.readBytes = readBytes;
      this.readMs = nowMs;
    } else if (nowMs - this.readMs >= CLIENT_HEARTBEAT.silenceMs) {
      this.queue.cut();
      return;
    }
    if (nowMs - this.pingedMs < SSE_PING_MS || this.bufferedBytes >= BUFFERED_BYTES_MAX) return;
    this.pingedMs = nowMs;
    this.write(SSE_PING);
  }
}
