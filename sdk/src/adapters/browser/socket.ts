/**
 * One WebSocket connection to the stream of a context. Server-sent events would block a page:
 * over HTTP/1.1, all tabs of a browser share six connections to a host.
 */
import type { Frame } from '../../client/types.ts';

/** Time for a first handshake, of silence before a ping, and for its answer. */
const SILENCE_MS = 12_000;
/** Time for a handshake after one has failed. A node may be busy with a returning crowd. */
const RETRY_HANDSHAKE_MS = 30_000;

type Event = Frame | { readonly type: 'open' };

/** Yields `open`, then the frames. Ends with the connection, for whatever reason, or on the signal. */
export async function* framesOf(
  url: string,
  signal: AbortSignal,
  isRetry: boolean,
): AsyncGenerator<Event, void> {
  if (signal.aborted) return;
  const socket = new WebSocket(url.replace(/^http/i, 'ws'));
  const queue: Event[] = [];
  let isClosed = false;
  let wake = (): void => undefined;
  const end = (): void => {
    isClosed = true;
    wake();
  };
  let silence = setTimeout(end, isRetry ? RETRY_HANDSHAKE_MS : SILENCE_MS);
  // The wait begins with the ping, so the late timers of a background tab end nothing.
  const ping = (): void => {
    socket.send('{"type":"ping"}');
    silence = setTimeout(end, SILENCE_MS);
  };
  const receive = (frame: Event | { readonly type: 'ping' } | { readonly type: 'pong' }): void => {
    if (isClosed) return;
    clearTimeout(silence);
    silence = setTimeout(ping, SILENCE_MS);
    if (frame.type === 'ping') socket.send('{"type":"pong"}');
    else if (frame.type !== 'pong') queue.push(frame);
    wake();
  };
  socket.addEventListener('open', () => receive({ type: 'open' }));
  socket.addEventListener('message', ({ data }) => receive(JSON.parse(data)));
  socket.addEventListener('error', end);
  socket.addEventListener('close', end);
  signal.addEventListener('abort', end);
  try {
    while (!signal.aborted) {
      if (queue.length > 0) yield* queue.splice(0);
      else if (isClosed) return;
      else await new Promise<void>((resolve) => (wake = resolve));
    }
  } finally {
    isClosed = true;
    clearTimeout(silence);
    signal.removeEventListener('abort', end);
    socket.close();
  }
}
