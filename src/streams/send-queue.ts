/**
 * Unsent frames of one connection. The queue replaces the socket's own write buffer, and gives the
 * socket one piece at a time. A socket reports no progress within a write, and with TLS it makes an
 * encrypted copy of the whole write for each reader.
 */
import { Socket } from 'node:net';
import type { Duplex, Writable } from 'node:stream';
import { TLSSocket } from 'node:tls';
import type { Reader, UnreadFrames } from './unread-frames.ts';

const PIECE_BYTES = 32 * 1024;
/** A connection is cut this long after closing began. */
export const CLOSE_TIMEOUT_MS = 5_000;

interface Connection {
  readonly socket: Duplex;
  /** The socket, or the response on it. */
  readonly out: Pick<Writable, 'cork' | 'uncork' | 'write' | 'writableLength'>;
  /** False once the protocol allows no more frames. */
  readonly isOpen: () => boolean;
}

export class SendQueue implements Reader {
  /** Bytes that the kernel has taken. */
  sentBytes = 0;
  /** Called when a queue of at least one piece has become empty. */
  onDrained: (() => void) | null = null;
  readonly #connection: Connection;
  readonly #unread: UnreadFrames;
  /** Not yet written to the socket. */
  #queued: Buffer[] = [];
  #queuedBytes = 0;
  /** The piece that the socket is sending. */
  #piece: Buffer[] = [];
  #needsDrain = false;
  /** Ends the protocol; set while `end` waits for the queue. */
  #finish: (() => void) | null = null;
  #closeTimer: NodeJS.Timeout | null = null;

  constructor(connection: Connection, unread: UnreadFrames) {
    this.#connection = connection;
    this.#unread = unread;
  }

  get bytes(): number {
    return this.#queuedBytes + this.#connection.out.writableLength;
  }

  /** Does nothing once the connection is closing. */
  write(bytes: Buffer): void {
    if (bytes.length === 0 || this.#closeTimer !== null || !this.#isOpen) return;
    this.#unread.retain(bytes);
    this.#queued.push(bytes);
    this.#queuedBytes += bytes.length;
    this.#flush();
    if (this.bytes >= PIECE_BYTES) this.#needsDrain = true;
  }

  /** Calls `finish` behind the last frame, and cuts the connection if it does not close in time. */
  end(finish: () => void): void {
    if (this.#closeTimer !== null || this.#connection.socket.destroyed) return;
    this.#closeTimer = setTimeout(() => this.cut(), CLOSE_TIMEOUT_MS);
    this.#finish = finish;
    this.#flush();
  }

  evict(): void {
    // A stream that is closing was counted already, or has ended for another reason.
    if (this.#closeTimer === null && this.#isOpen) this.#unread.evicted++;
    this.cut();
  }

  /** Closes the connection without sending the rest. */
  cut(): void {
    const { socket } = this.#connection;
    // Only a reset frees the kernel's buffer at once. Node.js has none for TLS, nor after `end`.
    const isTcp = socket instanceof Socket && !(socket instanceof TLSSocket);
    if (isTcp && socket.writable && this.bytes > 0) socket.resetAndDestroy();
    else socket.destroy();
    this.discard();
  }

  /** Call when the connection has closed. */
  discard(): void {
    clearTimeout(this.#closeTimer ?? undefined);
    for (const bytes of [...this.#piece, ...this.#queued]) this.#unread.release(bytes);
    this.#unread.forget(this);
    this.#piece = [];
    this.#queued = [];
    this.#queuedBytes = 0;
  }

  get #isOpen(): boolean {
    return !this.#connection.socket.destroyed && this.#connection.isOpen();
  }

  /** Writes pieces for as long as the kernel takes them at once. */
  #flush(): void {
    while (this.#isOpen) {
      if (this.#piece.length > 0) {
        if (this.#connection.out.writableLength > 0) break;
        this.#releasePiece();
      }
      if (this.#queued.length === 0) break;
      this.#writePiece();
    }
    if (this.#piece.length > 0) this.#unread.wait(this);
    if (this.#finish === null || this.#queued.length > 0 || !this.#isOpen) return;
    const finish = this.#finish;
    this.#finish = null;
    finish();
  }

  #writePiece(): void {
    const { out } = this.#connection;
    out.cork();
    for (let room = PIECE_BYTES; room > 0;) {
      const bytes = this.#take(room);
      if (bytes === undefined) break;
      room -= bytes.length;
      this.#queuedBytes -= bytes.length;
      this.#piece.push(bytes);
      out.write(bytes, this.#written);
    }
    out.uncork();
  }

  /** Takes the first buffer from the queue, or its beginning if it is longer than `bytesMax`. */
  #take(bytesMax: number): Buffer | undefined {
    const [first] = this.#queued;
    if (first === undefined || first.length <= bytesMax) return this.#queued.shift();
    this.#queued[0] = first.subarray(bytesMax);
    this.#unread.retain(first);
    return first.subarray(0, bytesMax);
  }

  #releasePiece(): void {
    for (const bytes of this.#piece) {
      this.sentBytes += bytes.length;
      this.#unread.release(bytes);
    }
    this.#piece = [];
    this.#unread.forget(this);
  }

  readonly #written = (): void => {
    this.#flush();
    if (!this.#needsDrain || this.#piece.length > 0 || !this.#isOpen) return;
    this.#needsDrain = false;
    this.onDrained?.();
  };
}
