/**
 * The stream that a program gets. It outlasts the attempts at the upstream, and is never quiet for
 * so long that a load balancer would close it.
 */
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { Pacer } from '../pacer.ts';
import type { Respond } from '../call.ts';

export const STREAM_HEADERS = {
  'content-type': 'text/event-stream; charset=utf-8',
  'cache-control': 'no-cache, no-transform',
  'x-accel-buffering': 'no',
};
/** Claude Code warns of a stream that is quiet for 20 s. */
const QUIET_MS = 15_000;
const UNSENT_CHARS_MAX = 16_384;

export class ProgramStream {
  /** The events before an answer's first output that the program has got: none, those that open any answer, or more. */
  shown: 'nothing' | 'opening' | 'more' = 'nothing';
  readonly #respond: Respond;
  readonly #heartbeat: NodeJS.Timeout;
  #out: ServerResponse | null = null;
  #unsent = '';

  /** `close` must follow. */
  constructor(respond: Respond) {
    this.#respond = respond;
    this.#heartbeat = setTimeout(() => this.write(': keep-alive\n\n'), QUIET_MS);
  }

  /** Its status is sent, so any error must come as an event. */
  get hasBegun(): boolean {
    return this.#out !== null;
  }

  /** Only the first call sets headers. */
  begin(headers: OutgoingHttpHeaders = {}): ServerResponse {
    return (this.#out ??= this.#respond(200, { ...headers, ...STREAM_HEADERS }));
  }

  /** Takes whole events. False: the program is behind. */
  write(text: Buffer | string, pacer?: Pacer): boolean {
    this.#unsent += text;
    if (pacer === undefined || this.#unsent.length > UNSENT_CHARS_MAX) this.#flush();
    else pacer.pace(this.#flush);
    return !this.begin().writableNeedDrain;
  }

  readonly #flush = (): void => {
    if (this.#unsent === '') return;
    this.#heartbeat.refresh();
    this.begin().write(this.#unsent);
    this.#unsent = '';
  };

  end(text: string): void {
    this.begin().end(this.#unsent + text);
    this.close();
  }

  close(): void {
    clearTimeout(this.#heartbeat);
    this.#unsent = '';
  }
}
