/** Nodes in the test's process, and a raw client for each carrier of calls. */
import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import { buffer } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { WebSocket } from 'ws';
import { loadConfig } from '../../../src/config/config.ts';
import { CALLS_PATH, CallSockets, Connections } from '../../../src/http/index.ts';
import { Node } from '../../../src/node.ts';
import { createLogger } from '../../../src/telemetry/log.ts';
import { newDirectory } from '../../storage/stores.ts';
import { listening } from '../../support/http-wire.ts';
import { until } from '../../support/mesh.ts';
import { freePort } from '../../support/ports.ts';

type Headers = Record<string, string>;
export interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}
/** `line`: a method, and a path below /v1/contexts/. */
export type Ask = (line: string, headers?: Headers, body?: object | string) => Promise<Answer>;
export type ConnectOptions = Pick<https.RequestOptions, 'ca' | 'cert' | 'key'> & {
  readonly headers?: Headers;
};

function callOf(...[line, given = {}, body = '']: Parameters<Ask>) {
  const [method, path] = line.split(' ');
  const headers = body === '' ? given : { 'content-type': 'application/json', ...given };
  const text = typeof body === 'string' ? body : JSON.stringify(body);
  return { method, url: `/v1/contexts/${path}`, headers, text };
}

async function request(url: string, options: https.RequestOptions, body = ''): Promise<Answer> {
  const sent = (url.startsWith('https') ? https : http).request(url, { ...options, agent: false });
  const [answer] = (await once(sent.end(body), 'response')) as [http.IncomingMessage];
  const text = String(await buffer(answer));
  return { status: answer.statusCode ?? 0, headers: answer.headers as Headers, text };
}

export function overHttp(origin: string, options: ConnectOptions = {}): Ask {
  return (...call) => {
    const { method, url, headers, text } = callOf(...call);
    const all = { ...options, method, headers: { ...headers, ...options.headers } };
    return request(origin + url, all, text);
  };
}

export class RawSocket {
  readonly webSocket: WebSocket;
  /** Resolves to the code and the reason. */
  readonly closed: Promise<string>;
  /** First lines of all messages so far. */
  readonly heads: { id?: number; end?: string }[] = [];
  readonly #calls = new Map<number, (head: object, bytes: Buffer) => void>();

  private constructor(webSocket: WebSocket) {
    this.webSocket = webSocket;
    this.closed = new Promise((resolve) => {
      webSocket.on('close', (code, reason) => resolve(`${code} ${reason}`));
    });
    webSocket.on('message', (message: Buffer) => {
      const headEnd = message.indexOf('\n');
      const head = JSON.parse(message.toString('utf8', 0, headEnd));
      this.heads.push(head);
      this.#calls.get(head.id)?.(head, message.subarray(headEnd + 1));
    });
  }

  /** Rejects with the status of a refused handshake in its message. */
  static async open(t: TestContext, origin: string, options: ConnectOptions = {}) {
    const socket = new RawSocket(new WebSocket(origin + CALLS_PATH, options as object));
    t.after(() => socket.webSocket.terminate());
    await once(socket.webSocket, 'open');
    return socket;
  }

  /** Never settles without a whole answer. */
  readonly ask: Ask = (...call) => {
    const { text, ...head } = callOf(...call);
    const id = this.#calls.size + 1;
    const [answer, pieces] = [{ status: 0, headers: {}, end: '' }, [] as Buffer[]];
    this.webSocket.send(`${JSON.stringify({ id, ...head })}\n${text}`);
    return new Promise((resolve) => {
      this.#calls.set(id, (part, bytes) => {
        pieces.push(bytes);
        if (Object.assign(answer, part).end !== 'whole') return;
        resolve({ ...answer, text: String(Buffer.concat(pieces)) });
      });
    });
  };
}

/** The URLs of contexts that servers of this process get by HTTP from now on. */
export function watchHttp(t: TestContext): string[] {
  const urls: string[] = [];
  const see = (message: unknown): void => {
    const { url = '' } = (message as { request: http.IncomingMessage }).request;
    if (url.startsWith('/v1/contexts/')) urls.push(url);
  };
  subscribe('http.server.request.start', see);
  t.after(() => unsubscribe('http.server.request.start', see));
  return urls;
}

/** A ready node. The caller closes it. */
export async function startNode(env: Headers = {}, options: ConnectOptions = {}) {
  const config = loadConfig({
    FASTPACA_HOST: '127.0.0.1',
    PORT: String(await freePort()),
    FASTPACA_RAFT_DATA_DIR: newDirectory(),
    FASTPACA_BALLAST_BYTES: '0',
    ...env,
  });
  const logger = createLogger({ level: 'error', node: null }, { write: () => undefined });
  const node = await Node.start(config, logger, { fatal: assert.ifError, restart: assert.fail });
  const origin = `${config.tls === null ? 'http' : 'https'}://127.0.0.1:${config.port}`;
  const get = (path: string, headers = {}) => request(origin + path, { ...options, headers });
  await until('readiness', async () => (await get('/health/ready')).status === 200);
  return { origin, port: config.port, get, close: () => node.close() };
}

/** The application over the store's double. It takes every upgrade for a call socket. */
export async function startDouble(t: TestContext, env: Headers = {}, placesMax = Infinity) {
  const connections = new Connections({ placesMax });
  t.after(() => connections.destroyAll());
  const started = await listening(t, env, { connections });
  const sockets = new CallSockets(started.app, connections);
  started.app.server.on('upgrade', (...upgrade) => sockets.handleUpgrade(...upgrade));
  return { ...started, connections, origin: `http://127.0.0.1:${started.port}` };
}
