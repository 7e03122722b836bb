/** Streams that resume by themselves: server-sent events, from any node, for `for await`. */
import type { Deadline } from '../deadline.ts';
import type { BodyReader } from '../send.ts';
import { backoff, pause, RESUMING, type Call, type Transport } from '../transport.ts';

/** A node sends a comment every 4 to 5 s. */
const SILENCE_MS = 11_000;

export interface ServerEvent {
  readonly id: string | null;
  readonly data: string;
}

/** The state of one stream: where it continues, and what its events mean. */
export interface Feed<T> {
  /** Position of the next connection; null if there is nothing to read. */
  position(signal: AbortSignal): Promise<Pick<Call, 'path' | 'query'> | null>;
  /** The items of an event that were not shown yet. */
  take(event: ServerEvent): readonly T[];
  /** Nothing follows. */
  readonly isOver: boolean;
}

/** An endless iterator. Leaving the loop, `await using` and `return()` close the connection. */
export class Subscription<T> implements AsyncIterableIterator<T> {
  readonly #closing = new AbortController();
  readonly #caller: AbortSignal | undefined;
  readonly #items: AsyncGenerator<T, void>;

  constructor(transport: Transport, feed: Feed<T>, caller: AbortSignal | undefined) {
    this.#caller = caller;
    this.#items = follow(transport, feed, this.#closing.signal);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Throws FastpacaError, or the reason of the caller's signal. */
  async next(): Promise<IteratorResult<T, void>> {
    // Items that have arrived already are not shown after an abort.
    if (this.#caller?.aborted === true) await this.return();
    this.#caller?.throwIfAborted();
    // Stays between two calls, so that an abort also closes a stream that nobody reads.
    this.#caller?.addEventListener('abort', this.#close);
    try {
      const result = await this.#items.next();
      if (result.done === true) this.#close();
      return result;
    } catch (error) {
      const wasClosed = this.#closing.signal.aborted;
      this.#close();
      this.#caller?.throwIfAborted();
      if (wasClosed) return { done: true, value: undefined };
      throw error;
    }
  }

  readonly #close = (): void => {
    this.#caller?.removeEventListener('abort', this.#close);
    this.#closing.abort();
  };

  async return(): Promise<IteratorResult<T, void>> {
    this.#close();
    return await this.#items.return();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

async function* follow<T>(transport: Transport, feed: Feed<T>, signal: AbortSignal): AsyncGenerator<T, void> {
  let failures = 0;
  for (let isFirst = true; !feed.isOver; isFirst = false) {
    const position = await feed.position(signal);
    if (position === null) return;
    // The first connection fails like any call. Later ones wait for as long as it takes.
    const { response, deadline } = await transport.open({ ...position, signal, ...(isFirst ? {} : { retries: Infinity }) }, isFirst ? {} : RESUMING);
    try {
      if (response.status === 204 || response.body === null) return;
      // Not every browser can iterate over a stream.
      for await (const arrived of events(response.body.getReader(), deadline)) {
        for (const event of arrived) {
          failures = 0;
          for (const item of feed.take(event)) yield item;
          if (feed.isOver) return;
        }
      }
    } catch (error) {
      // The connection broke: the next one continues after the last event.
      if (signal.aborted || !(error instanceof ConnectionLost)) throw error;
    } finally {
      deadline.end();
    }
    await pause(backoff(failures++), signal);
  }
}

class ConnectionLost extends Error {}

/** Parses server-sent events (WHATWG HTML §9.2), with line feeds as the only line ends. Yields those of one read together. Throws ConnectionLost. */
async function* events(reader: BodyReader, deadline: Deadline): AsyncGenerator<ServerEvent[], void> {
  const decoder = new TextDecoder();
  let rest = '';
  let id: string | null = null;
  let data: string[] = [];
  try {
    for (;;) {
      deadline.renew(SILENCE_MS);
      const { value } = await reader.read().catch((cause: unknown) => {
        throw new ConnectionLost('the connection broke', { cause });
      });
      deadline.stop();
      if (value === undefined) return;
      const lines = decoder.decode(value, { stream: true }).split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? '';
      const arrived: ServerEvent[] = [];
      for (const line of lines) {
        if (line.startsWith('data: ')) data.push(line.slice(6));
        else if (line.startsWith('id: ')) id = line.slice(4);
        else if (line === '' && data.length > 0) {
          arrived.push({ id, data: data.join('\n') });
          data = [];
          id = null;
        }
      }
      yield arrived;
    }
  } finally {
    reader.cancel().catch(() => undefined);
  }
}
