/**
 * One WebSocket connection to the stream of a context. Server-sent events would block a page:
 * over HTTP/1.1, all tabs of a browser share six connections to a host.
 */
import type { Frame } from '../../client/types.ts';

/** A node sends a ping every 30 s. */
const SILENCE_MS = 75_000;
const CONNECT_MS = 10_000;

/** Yields `open`, then the frames. Ends with the connection, for whatever reason, or on the signal. */
export async function* framesOf(
  url: string,
  signal: AbortSignal,
): AsyncGenerator<Frame | { readonly type: 'open' }, void> {
  if (signal.aborted) return;
  const socket = new WebSocket(url.replace(/^http/i, 'ws'));
  const queue: (Frame | { readonly type: 'open' })[] = [];
  let isClosed = false;
  let wake = (): void => undefined;
  const end = (): void => {
    isClosed = true;
    wake();
  };
  let silence = setTimeout(end, CONNECT_MS);
  const receive = (frame: (typeof queue)[number] | { readonly type: 'ping' }): void => {
    if (isClosed) return;
    clearTimeout(silence);
    silence = setTimeout(end, SILENCE_MS);
    if (frame.type === 'ping') return socket.send('{"type":"pong"}');
    queue.push(frame);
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
