/**
 * The event stream to the program, which all attempts of a call share. It sends keep-alive
 * comments, so that a load balancer does not close it as idle.
 */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { Pacer } from '../pacer.ts';
import type { Respond } from '../call.ts';
import type { Echoes } from './echoes.ts';

export const STREAM_HEADERS = {
  'content-type': 'text/event-stream; charset=utf-8',
  'cache-control': 'no-cache, no-transform',
  'x-accel-buffering': 'no',
};
/** Idle time before a keep-alive comment. Claude Code warns of a stream that is silent for 20 s. */
const QUIET_MS = 15_000;
const UNSENT_CHARS_MAX = 16_384;

export class ProgramStream {
  /**
   * The events that the program has received: none, only those that open every answer (such as
   * `message_start`), or more. After `more`, a refused attempt can no longer be retried.
   */
  shown: 'nothing' | 'opening' | 'more' = 'nothing';
  readonly #respond: Respond;
  readonly #echoes: Echoes | undefined;
  readonly #heartbeat: NodeJS.Timeout;
  #out: ServerResponse | null = null;
  #unsent = '';

  /** Starts the keep-alive timer, so the caller must call `close` or `end`. */
  constructor(respond: Respond, echoes?: Echoes) {
    this.#echoes = echoes;
    this.#respond = respond;
    this.#heartbeat = setTimeout(() => this.write(': keep-alive\n\n'), QUIET_MS);
  }

  /** Whether the HTTP status has been sent. From then on, an error must be sent as an event. */
  get hasBegun(): boolean {
    return this.#out !== null;
  }

  /** Only the first call sets headers. */
  begin(headers: OutgoingHttpHeaders = {}): ServerResponse {
    return (this.#out ??= this.#respond(200, { ...headers, ...STREAM_HEADERS }));
  }

  /**
   * Writes `text`, which must consist of whole events. Returns false on backpressure: the caller
   * should then wait for `drain`.
   */
  write(text: Buffer | string, pacer?: Pacer): boolean {
    this.#unsent += text;
    if (pacer === undefined || this.#unsent.length > UNSENT_CHARS_MAX) this.#flush();
    else pacer.pace(this.#flush);
    return !this.begin().writableNeedDrain;
  }

  readonly #flush = (): void => {
    if (this.#unsent === '') return;
    this.#heartbeat.refresh();
    for (const piece of this.#piecesOf(this.#unsent)) this.begin().write(piece);
    this.#unsent = '';
  };

  end(text: string): void {
    const pieces = this.#piecesOf(this.#unsent + text);
    for (const piece of pieces.slice(0, -1)) this.begin().write(piece);
    this.begin().end(pieces.at(-1));
    this.close();
  }

  #piecesOf(text: string): (Buffer | string)[] {
    return this.#echoes?.putBack(text) ?? [text];
  }

  close(): void {
    clearTimeout(this.#heartbeat);
    this.#unsent = '';
  }
}
