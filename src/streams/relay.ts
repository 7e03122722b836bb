/**
 * Relays a stream from a node that hosts the context. Each client has its own connection between the nodes, so the other
 * node handles order, cursor and pace. If it ends, the client's stream ends with the same code or with 1012.
 */
import type { createConnection } from 'node:net';
import { WebSocket } from 'ws';
import { ApiError } from '../base/errors.ts';
import { readRefusal } from '../transport/index.ts';
import { decodePeerFrame, encodeFrame } from './frames.ts';
import { BUFFERED_BYTES_MAX, CloseCode, PEER_HEARTBEAT, type Sink } from './sinks.ts';
import { parseOr } from '../base/json.ts';

/** Far above the largest message. */
const FRAME_BYTES_MAX = 256 * 1024 * 1024;
/** A client that reads nothing for this long while frames wait is too slow. */
const PAUSED_MS_MAX = 10_000;

/** Header of the other node's handshake, with the id that precedes the events. */
export const FIRST_ID_HEADER = 'fastpaca-first-id';

/** `ended`: there is nothing to send (server-sent events only). */
export type DialOutcome = { readonly ws: WebSocket; readonly firstId: string | null } | { readonly refused: ApiError } | { readonly ended: true };

export interface DialOptions {
  /** Connects to another node and authenticates with the key of the cluster. */
  readonly createConnection: typeof createConnection;
  readonly timeoutMs: number;
}

/** Opens a stream on another node; the socket is paused until Relay reads it. Never rejects. */
export function dialPeer(address: string, target: string, { createConnection, timeoutMs }: DialOptions): Promise<DialOutcome> {
  return new Promise((resolve) => {
    const ws = new WebSocket(`ws://${address}${target}`, { createConnection, perMessageDeflate: false, maxPayload: FRAME_BYTES_MAX, handshakeTimeout: timeoutMs, skipUTF8Validation: true });
    ws.once('error', ({ message }) => resolve({ refused: new ApiError('raft_unavailable', `No node that hosts this context can be reached (${message}). Retry.`) }));
    ws.once('unexpected-response', (request, response) => {
      readRefusal(response, (status, body) => {
        request.destroy();
        resolve(status === 204 ? { ended: true } : { refused: refusalOf(status, body) });
      });
    });
    let firstId: string | null = null;
    ws.once('upgrade', ({ headers }) => (firstId = headers[FIRST_ID_HEADER]?.toString() ?? null));
    ws.once('open', () => {
      ws.pause();
      resolve({ ws, firstId });
    });
  });
}

/** The error that the other node answered. An unknown one is a problem between the nodes. */
function refusalOf(status: number, body: Buffer): ApiError {
  const error = ApiError.fromBody(parseOr(body.toString(), null));
  // `not_found` refers to the request of this node, not to the client's.
  if (error !== null && error.code !== 'not_found') return error;
  return new ApiError('raft_unavailable', `A node that hosts this context answered ${status}. Retry.`);
}

export class Relay {
  private readonly ws: WebSocket;
  private readonly sink: Sink;
  private heardMs = performance.now();
  private pausedSinceMs = 0;
  private isEnded = false;

  /** Relays from `ws` to `sink` until one of them ends. Calls `onClosed` once the client's connection is closed. */
  constructor(ws: WebSocket, sink: Sink, onClosed: () => void) {
    this.ws = ws;
    this.sink = sink;
    const heard = (): void => {
      this.heardMs = performance.now();
    };
    sink.attach({
      drained: () => this.resume(),
      closed: () => {
        this.isEnded = true;
        ws.terminate();
        onClosed();
      },
    });
    ws.on('error', () => undefined);
    ws.on('ping', heard);
    ws.on('message', (data) => {
      heard();
      if (Buffer.isBuffer(data)) this.relay(data);
    });
    ws.on('close', (code, reason) => this.end(codeOf(code), reason.toString()));
    if (ws.readyState === ws.CLOSED) this.end(CloseCode.restart, 'the node that serves this context disconnected');
    else ws.resume();
  }

  end(code: CloseCode, reason: string): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.sink.close(code, reason);
    this.ws.terminate();
  }

  /** Call once a second. Returns true if it closed the stream of a slow client. */
  tick(nowMs: number): boolean {
    if (this.isEnded) return false;
    this.sink.tick(nowMs);
    if (this.pausedSinceMs > 0) {
      // A paused connection receives nothing.
      this.heardMs = nowMs;
      if (nowMs - this.pausedSinceMs < PAUSED_MS_MAX) return false;
      this.end(CloseCode.later, 'the client reads too slowly');
      return true;
    }
    if (nowMs - this.heardMs >= PEER_HEARTBEAT.silenceMs) this.end(CloseCode.restart, 'the node that serves this context is silent');
    return false;
  }

  private relay(data: Buffer): void {
    const frame = decodePeerFrame(data);
    if (frame === null) return this.end(CloseCode.restart, 'the node that serves this context sent an unknown frame');
    const out: Uint8Array[] = [];
    encodeFrame(out, this.sink.encoding, frame.json, frame);
    this.sink.write(Buffer.concat(out));
    if (this.sink.bufferedBytes <= BUFFERED_BYTES_MAX || this.pausedSinceMs > 0) return;
    this.pausedSinceMs = performance.now();
    this.ws.pause();
  }

  private resume(): void {
    if (this.pausedSinceMs === 0) return;
    this.pausedSinceMs = 0;
    this.heardMs = performance.now();
    this.ws.resume();
  }
}

function codeOf(code: number): CloseCode {
  return code === CloseCode.normal || code === CloseCode.later ? code : CloseCode.restart;
}
