/**
 * Leaves a response of the application that has gone silent. Its server goes on, so the page can
 * resume the answer or load it. Without heartbeats, silence alone is no proof: a tool may be slow.
 */
const TICK_MS = 1000;
const SILENCE_MS = 10_000;
/** Grows with each attempt, so that a slow route gets its time. */
const HEADERS_MS = 25_000;
/** For a response without heartbeats whose answer never reaches the store. */
const SILENCE_MS_MAX = 300_000;
const UPLOAD_CHARS_A_MS = 10;
/** Begins a comment. A response that opens with a comment has heartbeats. */
const COLON = 58;

interface Watch {
  readonly attempt: number;
  /** The store has the whole answer, so the response has nothing more to give. */
  readonly isAnswered: () => boolean;
  readonly onLost: () => void;
}

export async function fetchWatched(
  send: (request: RequestInit) => Promise<Response>,
  request: RequestInit,
  { attempt, isAnswered, onLost }: Watch,
): Promise<Response> {
  const left = new AbortController();
  const { signal } = left;
  request.signal?.throwIfAborted();
  request.signal?.addEventListener('abort', () => left.abort(request.signal?.reason));
  let silentMs = -String(request.body).length / UPLOAD_CHARS_A_MS;
  let limitMs = HEADERS_MS * attempt;
  let hasHeartbeats: boolean | undefined;
  // Counts ticks, not time: a tab that slept has had no chance to read.
  const timer = setInterval(() => {
    if ((silentMs += TICK_MS) < SILENCE_MS) return;
    if (hasHeartbeats || isAnswered()) left.abort();
    else if (silentMs >= limitMs) left.abort(new TypeError('network error: the server is silent'));
    if (signal.aborted) onLost();
  }, TICK_MS);
  const end = (): void => clearInterval(timer);
  // The application's `fetch` may ignore the signal.
  const response = await new Promise<Response>((resolve, reject) => {
    signal.addEventListener('abort', () => reject(signal.reason));
    send({ ...request, signal }).then(resolve, reject);
  }).catch((error: unknown) => {
    end();
    throw error;
  });
  silentMs = 0;
  limitMs = SILENCE_MS_MAX;
  // Some browsers give a 204 a body, which a new response must not have.
  if (!response.ok || response.status === 204 || !response.body) {
    end();
    return response;
  }
  const transform = (bytes: Uint8Array, page: TransformStreamDefaultController): void => {
    silentMs = 0;
    hasHeartbeats ??= bytes[0] === COLON;
    page.enqueue(bytes);
  };
  // Reads ahead, because a slow `onToolCall` is no silence. At most one answer is buffered.
  const relay = new TransformStream({ transform }, {}, { highWaterMark: Infinity });
  response.body.pipeTo(relay.writable, { signal }).then(end, end);
  return new Response(relay.readable, response);
}
