/** One person's stream or feed. It checks its frames, and resumes at another node after a break. */
import { get, type IncomingMessage } from 'node:http';
import { WebSocket } from 'ws';

/** These four are the JavaScript client's. */
const FIRST_ANSWER_MS = 6000;
const ANSWER_MS_MAX = 30_000;
const FIRST_PAUSE_MS = 100;
const PAUSE_MS_MAX = 2000;
/** Its multiples spread evenly between 0 and 1, and are the same in each run. */
const GOLDEN_RATIO = 0.618034;

type Frame =
  | { type: 'message'; seq: number; version: number }
  | { type: 'changed'; last_seq: number }
  | { type: 'cursor'; cursor: string }
  | { type: 'context' | 'ping' | 'reset' };

interface Target {
  readonly urls: readonly string[];
  readonly person: number;
  readonly path: string;
}

export class Reader {
  readonly target: Target;
  /** Index of the node that it reads from; null while it has no stream. */
  node: number | null = null;
  lastSeq = 0;
  /** Messages that were skipped, and resets. */
  lost = 0;
  /** Only a stream counts these, since a feed may repeat a change. */
  repeated = 0;
  lastFailure = '';
  #cursor: string | null = null;
  #attempts = 0;
  #failures = 0;
  #answerMs = FIRST_ANSWER_MS;
  #close = (): void => {};
  #onOpen = (): void => {};

  constructor(target: Target) {
    this.target = target;
  }

  /** Moves to a node. Resolves once that node, or after a failure any node, has accepted it. */
  open(node: number): Promise<void> {
    this.#close();
    this.#connect(node);
    return new Promise((resolve) => (this.#onOpen = resolve));
  }

  #connect(node: number): void {
    const url = new URL(this.target.path, this.target.urls[node]);
    if (this.#cursor !== null) url.searchParams.set('cursor', this.#cursor);
    let isClosed = false;
    const retry = (reason: string, retryAfterMs = 0): void => {
      if (isClosed) return;
      this.#close();
      this.lastFailure = reason;
      this.#retry(node, retryAfterMs);
    };
    const timer = setTimeout(() => {
      this.#answerMs = Math.min(ANSWER_MS_MAX, 2 * this.#answerMs);
      retry('no answer');
    }, this.#answerMs);
    const listeners: Listeners = {
      opened: () => {
        clearTimeout(timer);
        this.node = node;
        this.#failures = 0;
        this.#answerMs = FIRST_ANSWER_MS;
        this.#onOpen();
      },
      received: (frame) => isClosed || this.#take(frame),
      refused: ({ statusCode, headers }) =>
        retry(`status ${statusCode}`, 1000 * Number(headers['retry-after'] ?? 0)),
      ended: (error) => retry(error?.message ?? 'closed'),
    };
    const destroy = (this.target.person % 2 === 0 ? openEvents : openSocket)(url, listeners);
    this.#close = () => {
      isClosed = true;
      this.node = null;
      clearTimeout(timer);
      destroy();
    };
  }

  #retry(failed: number, retryAfterMs: number): void {
    const { person, urls } = this.target;
    const random = ((person + ++this.#attempts) * GOLDEN_RATIO) % 1;
    const next = (failed + 1 + Math.floor(random * (urls.length - 1))) % urls.length;
    const pauseMs = random * Math.min(PAUSE_MS_MAX, FIRST_PAUSE_MS * 2 ** this.#failures++);
    const timer = setTimeout(() => this.#connect(next), retryAfterMs + pauseMs);
    this.#close = () => clearTimeout(timer);
  }

  #take(frame: Frame): void {
    if (frame.type === 'reset') this.lost++;
    if (frame.type === 'cursor') this.#cursor = frame.cursor;
    if (frame.type === 'changed') this.lastSeq = frame.last_seq;
    if (frame.type !== 'message') return;
    if (frame.seq <= this.lastSeq) this.repeated++;
    else this.lost += frame.seq - this.lastSeq - 1;
    this.lastSeq = Math.max(this.lastSeq, frame.seq);
    this.#cursor = String(frame.version);
  }
}

interface Listeners {
  opened(): void;
  received(frame: Frame): void;
  refused(response: IncomingMessage): void;
  ended(error?: Error): void;
}

/** Returns the function that closes the connection, as `openSocket` does. */
function openEvents(url: URL, { opened, received, refused, ended }: Listeners): () => void {
  const request = get(url, { agent: false, headers: { accept: 'text/event-stream' } });
  request.on('error', ended).on('response', (response) => {
    response.on('error', ended).on('end', ended);
    if (response.statusCode !== 200) return refused(response);
    opened();
    let rest = '';
    response.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) if (line.startsWith('data: ')) received(JSON.parse(line.slice(6)));
    });
  });
  return () => request.destroy();
}

function openSocket(url: URL, { opened, received, refused, ended }: Listeners): () => void {
  const socket = new WebSocket(url, { perMessageDeflate: false });
  socket.on('open', opened).on('error', ended);
  socket.on('close', () => ended());
  socket.on('unexpected-response', (_request, response) => refused(response));
  socket.on('message', (data) => {
    const frame: Frame = JSON.parse(String(data));
    if (frame.type === 'ping') socket.send('{"type":"pong"}');
    else received(frame);
  });
  return () => socket.terminate();
}
