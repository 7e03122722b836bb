/**
 * Socket of one connection to Postgres, for pg's `stream` option. It negotiates TLS itself, so that
 * it can read the login: pg neither tells the key that cancels a statement, nor can it require
 * channel binding.
 */
import { once } from 'node:events';
import { connect, isIP, Socket, type NetConnectOpts } from 'node:net';
import { Duplex } from 'node:stream';
import { connect as connectTls, TLSSocket, type ConnectionOptions } from 'node:tls';
import type { DatabaseSettings } from './database-url.ts';
import { ArchiveSetupError } from '../postgres.ts';

const CANCEL_MS = 1000;
/** Codes of the protocol's requests. */
const CANCEL_CODE = 80_877_102;
const SSL_CODE = 80_877_103;
/** Codes of its authentication messages. */
const AUTH = { cleartext: 3, md5: 5, sasl: 10, saslFinal: 12 };
/** A message of the server begins with its type and its length. */
const HEAD_BYTES = 5;

export const NO_TLS = 'The server does not support SSL connections';
const NO_BINDING =
  'channel_binding=require, but the server does not offer it; it needs TLS and scram-sha-256, also in a pooler';

export class PostgresSocket extends Duplex {
  readonly #settings: DatabaseSettings;
  /** Null: without TLS. */
  readonly #tls: ConnectionOptions | null;
  readonly #tcp = new Socket({ keepAlive: true });
  /** The TLS socket, once there is one. */
  #wire = this.#tcp;
  #address: NetConnectOpts = { path: '' };
  /** The start of a message that has not arrived whole. Null after the login. */
  #login: Buffer | null = Buffer.alloc(0);
  #isBound = false;
  #cancelKey: Buffer | null = null;

  constructor(settings: DatabaseSettings, tls: ConnectionOptions | null) {
    super();
    this.#settings = settings;
    this.#tls = tls;
  }

  /** pg calls this and the next two methods, as it would those of a socket of Node.js. */
  connect(portOrPath: number | string, host = ''): void {
    const isPath = typeof portOrPath === 'string';
    this.#address = isPath ? { path: portOrPath } : { port: portOrPath, host };
    this.#open(host).catch((error: Error) => this.destroy(error));
  }

  setNoDelay(noDelay: boolean): void {
    this.#tcp.setNoDelay(noDelay);
  }

  getPeerCertificate(): object | null {
    return this.#wire instanceof TLSSocket ? this.#wire.getPeerCertificate() : null;
  }

  /** Over a connection of its own, which counts against no limit. Never rejects. */
  async cancelStatement(): Promise<void> {
    if (this.#cancelKey === null || this.destroyed) return;
    const socket = connect(this.#address);
    socket.resume().write(request(CANCEL_CODE, this.#cancelKey));
    this.#cancelKey = null;
    // The server closes it when it has acted.
    await once(socket, 'close', { signal: AbortSignal.timeout(CANCEL_MS) }).catch(() => undefined);
    socket.on('error', () => undefined).destroy();
  }

  /** pg never pauses a stream, and never waits for it to drain. */
  override _read(): void {}

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    this.#wire.cork();
    for (const { chunk } of chunks) this.#wire.write(chunk);
    this.#wire.uncork();
    done();
  }

  override _final(done: () => void): void {
    this.#wire.end();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#wire.destroy();
    done(error);
  }

  async #open(host: string): Promise<void> {
    this.#follow(this.#tcp);
    await once(this.#tcp.connect(this.#address), 'connect');
    if (this.#tls !== null) await this.#startTls(host);
    this.#wire.on('data', (chunk: Buffer) => this.#receive(chunk));
    this.emit('connect');
  }

  async #startTls(host: string): Promise<void> {
    const options = { ...this.#tls, socket: this.#tcp, host };
    // RFC 6066 allows no address as the server's name.
    if (isIP(host) === 0) options.servername = host;
    if (this.#settings.negotiation === 'direct') {
      options.ALPNProtocols = ['postgresql'];
    } else {
      this.#tcp.write(request(SSL_CODE));
      const answer = String(await once(this.#tcp, 'data'));
      if (answer === 'N') throw new Error(NO_TLS);
      // Also if more follows the S: anybody on the way could have sent that.
      if (answer !== 'S') throw new Error('There was an error establishing an SSL connection');
    }
    this.#wire = connectTls(options);
    this.#follow(this.#wire);
    await once(this.#wire, 'secureConnect');
  }

  #follow(socket: Socket): void {
    socket.on('error', (error) => this.destroy(error));
    socket.on('close', () => this.destroy());
  }

  /** A refused message never reaches pg, which would answer it with the password. */
  #receive(chunk: Buffer): void {
    if (this.#login !== null) this.#login = Buffer.concat([this.#login, chunk]);
    while (this.#login !== null && this.#login.length >= HEAD_BYTES) {
      const end = 1 + this.#login.readUInt32BE(1);
      if (this.#login.length < end) break;
      const type = this.#login.toString('latin1', 0, 1);
      const body = this.#login.subarray(HEAD_BYTES, end);
      if (this.#settings.channelBinding === 'require' && !this.#keepsBinding(type, body)) {
        this.destroy(new ArchiveSetupError(NO_BINDING));
        return;
      }
      // BackendKeyData has the key, and ReadyForQuery ends the login.
      if (type === 'K') this.#cancelKey = body;
      this.#login = type === 'Z' ? null : this.#login.subarray(end);
    }
    this.push(chunk);
  }

  /** False if this message leads to a login without channel binding. */
  #keepsBinding(type: string, body: Buffer): boolean {
    if (type === 'Z') return this.#isBound;
    if (type !== 'R') return true;
    if (body.length < 4) return false;
    const code = body.readInt32BE(0);
    // pg fails the connection if the signature in this message is wrong.
    if (code === AUTH.saslFinal) this.#isBound = true;
    if (code !== AUTH.sasl) return code !== AUTH.cleartext && code !== AUTH.md5;
    const mechanisms = body.toString('latin1', 4).split('\0');
    // As for pg, an empty name ends the list.
    const offered = mechanisms.slice(0, mechanisms.indexOf(''));
    return this.#tls !== null && offered.includes('SCRAM-SHA-256-PLUS');
  }
}

/** A first message of a client: its length, its code and its body. */
function request(code: number, body: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(8);
  head.writeInt32BE(head.length + body.length, 0);
  head.writeInt32BE(code, 4);
  return Buffer.concat([head, body]);
}
