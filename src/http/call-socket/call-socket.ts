/** One client's socket: hands its calls to the application, and sends their answers. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { WebSocket } from 'ws';
import type { Carrier } from '../connections.ts';
import { CarriedRequest, CarriedResponse, type SendMessage } from './exchange.ts';
import { decodeCall, encodeHead } from './messages.ts';

/** Calls without a whole answer. */
export const CALLS_MAX = 64;
/** While more of the answers wait for the client, no calls are read. */
const UNREAD_BYTES_MAX = 1024 * 1024;
const POLICY_VIOLATION = 1008;

export class CallSocket implements Carrier {
  readonly #webSocket: WebSocket;
  readonly #handshake: IncomingMessage;
  readonly #route: RequestListener;
  readonly #responses = new Set<CarriedResponse>();
  #isCorked = false;

  constructor(webSocket: WebSocket, handshake: IncomingMessage, route: RequestListener) {
    this.#webSocket = webSocket;
    this.#handshake = handshake;
    this.#route = route;
    webSocket.on('message', (message: Buffer) => this.#receive(message));
    webSocket.on('ping', (data) => {
      if (webSocket.bufferedAmount === 0) webSocket.pong(data);
    });
    // `ws` closes the socket itself.
    webSocket.on('error', () => undefined);
    webSocket.on('close', () => {
      for (const response of this.#responses) response.destroy();
    });
  }

  get hasCalls(): boolean {
    return this.#responses.size > 0;
  }

  announceClose(): void {
    this.#send({}, Buffer.alloc(0));
  }

  #receive(message: Buffer): void {
    const webSocket = this.#webSocket;
    if (webSocket.readyState !== webSocket.OPEN) return;
    const call = this.#isFull() ? `at most ${CALLS_MAX} calls may be open` : decodeCall(message);
    if (typeof call === 'string') return webSocket.close(POLICY_VIOLATION, call);
    const response = new CarriedResponse(call.id, this.#send);
    this.#responses.add(response);
    response.on('close', () => this.#responses.delete(response));
    const request = new CarriedRequest(call, this.#handshake);
    this.#route(request as unknown as IncomingMessage, response as unknown as ServerResponse);
  }

  #isFull(): boolean {
    if (this.#responses.size < CALLS_MAX) return false;
    return [...this.#responses].filter(({ hasEnded }) => !hasEnded).length >= CALLS_MAX;
  }

  readonly #send: SendMessage = (head, bytes, written) => {
    const webSocket = this.#webSocket;
    this.#cork();
    webSocket.send(Buffer.concat([encodeHead(head), bytes]), (error) => {
      if (webSocket.isPaused && webSocket.bufferedAmount <= UNREAD_BYTES_MAX) webSocket.resume();
      // After an error the socket closes, which ends its responses.
      if (!error) written?.();
    });
    if (webSocket.bufferedAmount > UNREAD_BYTES_MAX) webSocket.pause();
  };

  /** All answers of one turn of the event loop leave in one write. */
  #cork(): void {
    if (this.#isCorked) return;
    const { socket } = this.#handshake;
    this.#isCorked = true;
    socket.cork();
    setImmediate(() => {
      this.#isCorked = false;
      socket.uncork();
    });
  }
}
