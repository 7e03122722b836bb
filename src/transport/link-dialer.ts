/** Opens the WebSocket of a link, and reads the reason if the peer refuses the upgrade. */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { finished } from 'node:stream';
import { WebSocket } from 'ws';
import { isObject, parseOr } from '../base/json.ts';
import { NoCommonKeyError, type PeerDialer } from './channel.ts';
import { compareNames } from './identity.ts';
import { FRAME_BYTES_MAX } from './link-frames.ts';

export const LINK_PATH = '/link';
const DIAL_TIMEOUT_MS = 1000;
const SECOND_DIAL_MS = 250;
/** Answers of a machine, a proxy or DNS, as opposed to silence. */
const STOPPED_CODES = ['ECONNREFUSED', 'ECONNRESET', 'ENOTFOUND'];
const REFUSAL_BYTES_MAX = 64 * 1024;

/** Options of every WebSocket between nodes. */
export const WEBSOCKET_OPTIONS = { perMessageDeflate: false, maxPayload: FRAME_BYTES_MAX, skipUTF8Validation: true } as const;

interface DialHandler {
  opened(ws: WebSocket, socket: Socket): void;
  failed(reason: string, failure: DialFailure): void;
}

interface DialFailure {
  /** The peer answered, and does not accept this node. */
  readonly isRefusal?: boolean;
  /** The network works, but no member runs at the address. */
  readonly isStopped?: boolean;
}

/** Both nodes of a pair dial, since either may have an outdated address of the other. The higher name waits, so that dials seldom cross. */
export function dialDelayMs(self: string, peer: string): number {
  return compareNames(self, peer) < 0 ? 0 : SECOND_DIAL_MS;
}

/** Calls one function of `handler` once, later. Returns a function that cancels the dial. */
export function dialLink(dialer: PeerDialer, address: string, handler: DialHandler): () => void {
  const url = `ws://${address}${LINK_PATH}`;
  if (!URL.canParse(url)) {
    setImmediate(() => handler.failed(`'${address}' is not an address`, {}));
    return () => undefined;
  }
  const ws = new WebSocket(url, {
    ...WEBSOCKET_OPTIONS,
    handshakeTimeout: DIAL_TIMEOUT_MS,
    // Masking protects caches between browsers and servers (RFC 6455 10.3). Between two nodes it only costs time.
    generateMask: (mask) => mask.fill(0),
    createConnection: dialer.createConnection(DIAL_TIMEOUT_MS),
  });
  let isDone = false;
  let socket: Socket | null = null;
  const fail = (reason: string, failure: DialFailure = {}): void => {
    if (isDone) return;
    isDone = true;
    ws.terminate();
    handler.failed(reason, failure);
  };
  ws.on('upgrade', (response) => {
    socket = response.socket;
  });
  ws.on('unexpected-response', (_request, response) => readRefusal(response, (status, body) => fail(reasonOf(status, body), { isRefusal: true, isStopped: true })));
  ws.on('error', (error) => fail(error.message, { isRefusal: error instanceof NoCommonKeyError, isStopped: 'code' in error && STOPPED_CODES.includes(String(error.code)) }));
  ws.on('close', () => fail('closed'));
  ws.on('open', () => {
    if (isDone || socket === null) return ws.terminate();
    isDone = true;
    handler.opened(ws, socket);
  });
  return () => {
    isDone = true;
    ws.terminate();
  };
}

/** Calls `done` once with the body of a refused upgrade. It is cut short if it is too long or breaks off. */
export function readRefusal(response: IncomingMessage, done: (status: number, body: Buffer) => void): void {
  const chunks: Buffer[] = [];
  let bytes = 0;
  response.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes <= REFUSAL_BYTES_MAX) chunks.push(chunk);
    else response.destroy();
  });
  // A destroyed response has neither 'end' nor 'error'.
  finished(response, () => done(response.statusCode ?? 0, Buffer.concat(chunks)));
}

/** The status of a refusal, with its JSON reason if it has one. */
function reasonOf(status: number, body: Buffer): string {
  const refusal = parseOr(body.toString(), null);
  return isObject(refusal) && typeof refusal['message'] === 'string' ? `HTTP ${status}: ${refusal['message']}` : `HTTP ${status}`;
}
