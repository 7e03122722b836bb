/**
 * A call on a socket as a request and a response, with as much of Node's as fastify and the hooks
 * use. So such a call takes the same way through the application as any other.
 */
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { Readable, Writable } from 'node:stream';
import { SMALL_BYTES } from '../hooks/body-place.ts';
import type { AnswerHead, CarriedCall } from './messages.ts';

/** A larger answer goes in pieces, so that it does not hold up the others. */
const PIECE_BYTES = 256 * 1024;
const NO_BYTES = Buffer.alloc(0);

export class CarriedRequest extends Readable {
  readonly httpVersion = '1.1';
  readonly httpVersionMajor = 1;
  readonly aborted = false;
  readonly method: string;
  readonly headers: Record<string, string | undefined>;
  readonly socket: IncomingMessage['socket'];
  url: string;

  constructor({ method, url, headers, body }: CarriedCall, handshake: IncomingMessage) {
    super();
    this.method = method;
    this.url = url;
    this.socket = handshake.socket;
    // Limits and guards rely on these, so the call cannot choose them.
    this.headers = headers;
    this.headers['host'] = handshake.headers.host;
    this.headers['content-length'] = String(body.length);
    this.headers['transfer-encoding'] = undefined;
    if (body.length > 0) this.push(body);
    this.push(null);
  }

  override _read(): void {
    // The body is whole from the start.
  }
}

/** Sends a message. `written` is called once it has left the process, and never if it fails. */
export type SendMessage = (head: AnswerHead, bytes: Buffer, written?: () => void) => void;

export class CarriedResponse extends Writable {
  statusCode = 200;
  headersSent = false;
  readonly #id: number;
  readonly #sendMessage: SendMessage;
  readonly #headers: Record<string, string> = {};
  /** The newest bytes wait, so that a short answer is one message. */
  #held: Buffer = NO_BYTES;
  #hasBegun = false;
  #hasEnded = false;
  #stallTimer: NodeJS.Timeout | undefined;

  constructor(id: number, sendMessage: SendMessage) {
    super();
    this.#id = id;
    this.#sendMessage = sendMessage;
  }

  /** Its last message is queued, so the client may have it already. */
  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  getHeaders(): OutgoingHttpHeaders {
    return { ...this.#headers };
  }

  getHeader(name: string): string | undefined {
    return this.#headers[name.toLowerCase()];
  }

  hasHeader(name: string): boolean {
    return this.getHeader(name) !== undefined;
  }

  setHeader(name: string, value: OutgoingHttpHeaders[string]): this {
    this.#headers[name.toLowerCase()] = String(value);
    return this;
  }

  removeHeader(name: string): void {
    delete this.#headers[name.toLowerCase()];
  }

  writeHead(status: number, headers: OutgoingHttpHeaders = {}): this {
    this.statusCode = status;
    this.headersSent = true;
    for (const name in headers) this.setHeader(name, headers[name]);
    return this;
  }

  /** Calls `onStall` if nothing is sent for so long. */
  setTimeout(ms: number, onStall: () => void): this {
    clearTimeout(this.#stallTimer);
    this.#stallTimer = setTimeout(onStall, ms).unref();
    return this;
  }

  override _write(chunk: Buffer, encoding: BufferEncoding, done: () => void): void {
    this.headersSent = true;
    if (this.destroyed) return done();
    if (this.#held.length > 0) {
      return this.#sendHeld(undefined, () => this._write(chunk, encoding, done));
    }
    this.#held = chunk.subarray(0, PIECE_BYTES);
    if (chunk.length > PIECE_BYTES) this._write(chunk.subarray(PIECE_BYTES), encoding, done);
    else done();
  }

  override _final(done: () => void): void {
    // A large answer counts against the bound of memory until it is closed.
    if (this.#hasBegun || this.#held.length > SMALL_BYTES) return this.#sendHeld('whole', done);
    this.#sendHeld('whole');
    done();
  }

  override _destroy(_error: Error | null, done: (error: null) => void): void {
    clearTimeout(this.#stallTimer);
    if (!this.#hasEnded) this.#sendMessage({ id: this.#id, end: 'cut' }, NO_BYTES);
    // As with HTTP, the cut answer is the only sign of an error.
    done(null);
  }

  #sendHeld(end: AnswerHead['end'], written?: () => void): void {
    const id = this.#id;
    const head = this.#hasBegun
      ? { id, end }
      : { id, status: this.statusCode, headers: this.#headers, end };
    const bytes = this.#held;
    this.#held = NO_BYTES;
    this.#hasBegun = true;
    this.#hasEnded = end !== undefined;
    this.#stallTimer?.refresh();
    this.#sendMessage(head, bytes, written);
  }
}
