/**
 * Encrypted connections between nodes, for links, founding, snapshots and relayed streams. A node asks for one by an HTTP
 * upgrade of the common port and continues in TLS 1.3 with a pre-shared key (RFC 8446 §2.2), which both sides prove.
 * Certificates (FASTPACA_TLS_CERT) protect the port itself, beneath this.
 */
import { hkdfSync, randomUUID } from 'node:crypto';
import type { IncomingMessage, RequestListener } from 'node:http';
import { createServer } from 'node:https';
import type { Server } from 'node:https';
import { isIP } from 'node:net';
import type { createConnection, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { connect as connectTls, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import { buildConnector } from 'undici';
import { PEER_PROTOCOL } from '../base/constants.ts';
import { httpRequest, STATUS_CODES } from './node-http.ts';

export const PEER_PATH = '/_peer';
/** The keys that the asking node has; in the answer the one to use. */
const KEYS_HEADER = 'x-fastpaca-keys';
/** Id of the handshake, which is also the identity of the key in TLS. */
const HANDSHAKE_HEADER = 'x-fastpaca-handshake';
/** The suite must have the hash of the pre-shared keys. */
const SUITE = { ciphers: 'TLS_AES_128_GCM_SHA256', minVersion: 'TLSv1.3' } as const;
/** Without authorities no certificate can stand in for the key. */
const CLIENT_CONTEXT = createSecureContext({ ...SUITE, ca: [] });
const HANDSHAKE_MS = 2000;
/** Longer than the interval between two polls of a node. */
const KEEP_ALIVE_MS = 60_000;
/** Handshakes at once; one more ends the oldest. Nodes need milliseconds, so strangers cannot lock them out. */
export const HANDSHAKES_MAX = 64;

export class NoCommonKeyError extends Error {
  constructor() {
    super('it has no key in common with this node; set the same FASTPACA_CLUSTER_SECRET on every node, one after the other');
    this.name = 'NoCommonKeyError';
  }
}

interface PeerKey {
  readonly id: string;
  readonly secret: Uint8Array;
}

const PUBLIC_KEY = peerKey('');

/**
 * Pre-shared keys of the connections between nodes: the cluster secrets, else the key that founding created. Two nodes
 * need one key in common, so that secrets can be replaced node by node. Without any key founding is open: connections are
 * encrypted with a public key, and the other end may be anyone.
 */
export class PeerKeys {
  readonly #configured: readonly PeerKey[];
  #minted: PeerKey | null = null;
  #isFounded = false;

  constructor(clusterSecrets: readonly string[]) {
    this.#configured = clusterSecrets.map(peerKey);
  }

  /** The preferred key first. */
  get all(): readonly PeerKey[] {
    return [...this.#configured, ...(this.#minted === null ? [] : [this.#minted]), ...(this.isOpen ? [PUBLIC_KEY] : [])];
  }

  /** Secrets that only members know, the preferred one first. */
  get secrets(): readonly Uint8Array[] {
    return this.all.flatMap((key) => (key === PUBLIC_KEY ? [] : [key.secret]));
  }

  /** True while anyone is accepted: no secret is configured and the cluster is not founded. */
  get isOpen(): boolean {
    return this.#configured.length === 0 && !this.#isFounded;
  }

  /** Accepts the key of a founding record. Empty: the cluster was founded with a secret. */
  addMinted(mintedKey: string): void {
    this.#minted = mintedKey === '' ? null : peerKey(mintedKey);
  }

  /** From now on nobody connects without a key. */
  setFounded(mintedKey: string): void {
    this.addMinted(mintedKey);
    this.#isFounded = true;
  }
}

function peerKey(secret: string): PeerKey {
  const derive = (use: string, bytes: number): Buffer => Buffer.from(hkdfSync('sha256', secret, '', `fastpaca peer ${use}`, bytes));
  return { id: derive('key id', 8).toString('hex'), secret: derive('key', 32) };
}

/** Called for every connection, so that a renewed certificate is used from the next one on. */
export type PeerTlsSource = () => { readonly secureContext: SecureContext };

/** Opens connections to other nodes. */
export class PeerDialer {
  readonly #keys: PeerKeys;
  readonly #tls: PeerTlsSource | null;

  /** `tls` null: plain HTTP. */
  constructor(keys: PeerKeys, tls: PeerTlsSource | null) {
    this.#keys = keys;
    this.#tls = tls;
  }

  /** For `connect` of undici, with http: URLs. The certificate must have `serverName`, or the host of the URL if that is null. */
  connector(timeoutMs: number, serverName: string | null = null): buildConnector.connector {
    return (options, done) => {
      const tls = this.#tls?.() ?? null;
      // No resumed sessions: they would not be checked against a new authority.
      const connect = buildConnector({ timeout: timeoutMs, ...(tls === null ? {} : { maxCachedSessions: 0, allowH2: false, ...tls }) });
      // RFC 6066 §3 allows names only.
      const named = tls === null || serverName === null || isIP(serverName) !== 0 ? {} : { servername: serverName };
      connect({ ...options, protocol: tls === null ? 'http:' : 'https:', port: options.port || '80', ...named }, (error, socket) => {
        if (error !== null) return done(error, null);
        secure(socket, options, this.#keys.all).then(
          (secured) => done(null, secured),
          (failure: unknown) => {
            socket.destroy();
            done(failure instanceof Error ? failure : new Error(String(failure)), null);
          },
        );
      });
    };
  }

  /** For `createConnection` of ws, with ws: URLs. */
  createConnection(timeoutMs: number): typeof createConnection {
    const connect = this.connector(timeoutMs);
    const create = ({ host, port }: { host: string; port: string | number }, done: (error: Error | null, socket: Socket | null) => void): Socket | undefined => {
      connect({ hostname: host, host, protocol: 'http:', port: String(port) }, done);
      return undefined;
    };
    // The types of ws lack the asynchronous form, which http.request supports.
    return create as unknown as typeof createConnection;
  }
}

/** Requests the upgrade, and resolves to the encrypted connection on top of `socket`. */
async function secure(socket: Socket, to: { readonly hostname: string; readonly port: string }, keys: readonly PeerKey[]): Promise<TLSSocket> {
  const late = setTimeout(() => socket.destroy(new Error(`no handshake within ${HANDSHAKE_MS} ms`)), HANDSHAKE_MS);
  try {
    const { key, handshake } = await ask(socket, to, keys);
    return await new Promise((resolve, reject) => {
      const secured = connectTls({ socket, secureContext: CLIENT_CONTEXT, pskCallback: () => ({ identity: handshake, psk: key.secret }), checkServerIdentity: () => undefined });
      secured.on('error', reject);
      secured.once('close', () => reject(new Error('it closed the connection during the handshake')));
      secured.once('secureConnect', () => resolve(secured));
    });
  } finally {
    clearTimeout(late);
  }
}

function ask(socket: Socket, { hostname, port }: { readonly hostname: string; readonly port: string }, keys: readonly PeerKey[]): Promise<{ key: PeerKey; handshake: string }> {
  return new Promise((resolve, reject) => {
    const headers = { connection: 'Upgrade', upgrade: PEER_PROTOCOL, [KEYS_HEADER]: keys.map(({ id }) => id).join() };
    const request = httpRequest({ host: hostname, port, path: PEER_PATH, headers, createConnection: () => socket });
    request.on('error', reject);
    request.on('upgrade', (response) => {
      const key = keys.find(({ id }) => id === response.headers[KEYS_HEADER]);
      const handshake = response.headers[HANDSHAKE_HEADER];
      if (key === undefined || typeof handshake !== 'string') reject(new Error('it does not answer as a node does'));
      else resolve({ key, handshake });
    });
    request.on('response', (response) => {
      response.resume();
      const { statusCode = 0 } = response;
      if (statusCode === 401) reject(new NoCommonKeyError());
      else reject(new Error(statusCode === 403 ? 'it does not accept the certificate of this node (FASTPACA_TLS_CA)' : `it answered HTTP ${statusCode}`));
    });
    request.end();
  });
}

interface Handshake {
  readonly socket: Duplex;
  readonly key: PeerKey;
}

/** Accepts the upgrades of other nodes on the common port, and serves HTTP to those that have proved a key. */
export class PeerDoor {
  readonly #keys: PeerKeys;
  readonly #onRefused: () => void;
  /** Connections that have not proved their key yet, oldest first. */
  readonly #handshakes = new Map<string, Handshake>();
  readonly #proving = new WeakMap<TLSSocket, string>();
  /** The key that each connection has proved. */
  readonly #proved = new WeakMap<Duplex, PeerKey>();
  #server: Server | null = null;

  /** `onRefused`: called for each connection without a common key, or without proof of it. */
  constructor(keys: PeerKeys, onRefused: () => void) {
    this.#keys = keys;
    this.#onRefused = onRefused;
  }

  get handshakes(): number {
    return this.#handshakes.size;
  }

  /** Creates the inner server. It never listens: handleUpgrade gives it its connections. */
  createServer(handler: RequestListener): Server {
    const pskCallback = (socket: TLSSocket, id: string): Uint8Array | null => {
      this.#proving.set(socket, id);
      return this.#handshakes.get(id)?.key.secret ?? null;
    };
    const shouldUpgradeCallback = (request: IncomingMessage): boolean => this.#admits(request);
    const server = createServer({ ...SUITE, pskCallback, shouldUpgradeCallback, handshakeTimeout: HANDSHAKE_MS, keepAliveTimeout: KEEP_ALIVE_MS }, (request, response) => {
      if (this.#admits(request)) handler(request, response);
    });
    server.prependListener('secureConnection', (socket) => {
      // A session ticket is no proof: it outlives its key.
      const id = this.#proving.get(socket) ?? '';
      const handshake = this.#handshakes.get(id);
      if (handshake === undefined) return void socket.destroy();
      this.#handshakes.delete(id);
      this.#proved.set(socket, handshake.key);
    });
    server.on('tlsClientError', (error) => {
      // A node that stops or stalls during the handshake is not refused.
      if ('code' in error && String(error.code).startsWith('ERR_SSL_')) this.#onRefused();
    });
    this.#server = server;
    return server;
  }

  /** Closes a connection that has outlived the public key, which ends with the founding. */
  #admits({ socket }: IncomingMessage): boolean {
    if (this.#proved.get(socket) === PUBLIC_KEY && !this.#keys.isOpen) socket.destroy();
    return !socket.destroyed;
  }

  /** Handles an upgrade of PEER_PATH. */
  handleUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy());
    const offered = String(request.headers[KEYS_HEADER] ?? '').split(',');
    const key = this.#keys.all.find(({ id }) => offered.includes(id));
    if (key === undefined || request.headers.upgrade !== PEER_PROTOCOL) {
      this.#onRefused();
      return refuseUpgrade(socket, 401, 'unauthorized', 'This path is for the other nodes of the cluster, which share a key (FASTPACA_CLUSTER_SECRET).');
    }
    const [oldest] = this.#handshakes.values();
    if (this.#handshakes.size >= HANDSHAKES_MAX) oldest?.socket.destroy();
    const id = randomUUID();
    this.#handshakes.set(id, { socket, key });
    socket.once('close', () => this.#handshakes.delete(id));
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${PEER_PROTOCOL}\r\n${KEYS_HEADER}: ${key.id}\r\n${HANDSHAKE_HEADER}: ${id}\r\n\r\n`);
    if (head.length > 0) socket.unshift(head);
    this.#server?.emit('connection', socket);
  }
}

/** Answers an upgrade with a JSON reason, and closes the connection. */
export function refuseUpgrade(socket: Duplex, status: 401 | 403, error: string, message: string): void {
  const body = JSON.stringify({ error, message });
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\nConnection: close\r\nContent-Type: application/json\r\n` +
      `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
  );
}
