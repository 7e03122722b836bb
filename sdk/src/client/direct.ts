/**
 * A shorter way for calls in Node.js: straight to the dispatcher behind its `fetch`, whose web
 * streams cost more than the store's own work. Proxies, certificates and mocks that were set with
 * `setGlobalDispatcher` still apply. A `fetch` that was passed or replaced is always called.
 */

/** The part of `Response` that calls and streams read. */
export interface Answer extends Pick<Response, 'status' | 'url' | 'text'> {
  readonly headers: Pick<Headers, 'get'>;
  readonly body: { getReader(): BodyReader } | null;
}

export interface BodyReader {
  /** No value: the body has ended. */
  read(): Promise<{ readonly value?: Uint8Array | undefined }>;
  cancel(): Promise<void>;
}

export interface Request {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body: string | null;
}

export interface Abortable {
  onAbort: ((reason: unknown) => void) | null;
  answered(): void;
}

interface Dispatcher {
  dispatch(options: object, handler: object): unknown;
}

interface NodeGlobals {
  readonly process?: { readonly versions?: { readonly undici?: string } };
  readonly Buffer: { concat(chunks: readonly Uint8Array[]): Uint8Array };
  readonly [dispatcher: symbol]: Dispatcher | undefined;
}

interface Controller {
  abort(reason: unknown): void;
  pause(): void;
  resume(): void;
}

/** Unread pieces of a stream at which its connection pauses. */
const UNREAD_MAX = 16;
const node = globalThis as unknown as NodeGlobals;

export function isNodesOwn(fetch: unknown): boolean {
  return Function.prototype.toString.call(fetch).includes('internal/deps/undici');
}

/** Finds the current dispatcher of `fetch`. There is none before its first call, and in other runtimes. */
export function dispatcherOf(fetch: unknown): () => Dispatcher | undefined {
  const major = isNodesOwn(fetch) ? Number.parseInt(node.process?.versions?.undici ?? '') : 0;
  if (!(major >= 6 && major <= 8)) return () => undefined;
  const key = Symbol.for(`undici.globalDispatcher.${major === 8 ? 2 : 1}`);
  return () => node[key];
}

/** Resolves once the answer is complete, or a stream of events has begun. Follows no redirects. */
export function dispatch(
  dispatcher: Dispatcher,
  url: URL,
  { method, headers, body }: Request,
  deadline: Abortable,
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const exchange = new Exchange(url.href, resolve, reject);
    exchange.onBegin = () => deadline.answered();
    deadline.onAbort = (reason) => exchange.abort(reason);
    // Those of `fetch`. Common firewalls refuse a request without them.
    const fields: Record<string, string> = { 'user-agent': 'node', accept: '*/*' };
    // As `fetch` does: a key that was read from a file may end with a line break.
    for (const name in headers) fields[name.toLowerCase()] = String(headers[name]).trim();
    const path = url.pathname + url.search;
    dispatcher.dispatch({ origin: url.origin, path, method, headers: fields, body }, exchange);
  });
}

/** Handler of one request, in the interfaces of undici before and since version 7. */
class Exchange implements Answer, BodyReader {
  status = 0;
  onBegin: (() => void) | null = null;
  readonly url: string;
  readonly headers = {
    get: (name: string): string | null => this.#fields[name]?.toString() ?? null,
  };
  readonly body = { getReader: (): BodyReader => this };
  readonly #resolve: (answer: Answer) => void;
  readonly #reject: (error: unknown) => void;
  readonly #chunks: Uint8Array[] = [];
  #fields: Record<string, unknown> = {};
  #abort: ((reason: unknown) => void) | null = null;
  /** Null unless the answer is a stream. */
  #resume: (() => void) | null = null;
  #wakeReader: (() => void) | null = null;
  #end: { readonly error: unknown } | 'complete' | null = null;

  constructor(url: string, resolve: (answer: Answer) => void, reject: (error: unknown) => void) {
    this.url = url;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  async text(): Promise<string> {
    return String(this.#take());
  }

  async read(): Promise<{ readonly value?: Uint8Array }> {
    while (this.#chunks.length === 0) {
      if (this.#end === 'complete') return {};
      if (this.#end !== null) throw this.#end.error;
      await new Promise<void>((wake) => (this.#wakeReader = wake));
    }
    const isPaused = this.#chunks.length >= UNREAD_MAX;
    const value = this.#take();
    if (isPaused) this.#resume?.();
    return { value };
  }

  async cancel(): Promise<void> {
    this.abort(undefined);
  }

  abort(reason: unknown): void {
    if (this.#end !== null) return;
    this.onError(reason);
    this.#abort?.(undefined);
  }

  onConnect(abort: (reason: unknown) => void): void {
    this.#abort = abort;
    if (this.#end !== null) abort(undefined);
  }

  onHeaders(status: number, raw: readonly unknown[], resume: () => void): boolean {
    for (let i = 0; i < raw.length; i += 2) this.#fields[String(raw[i]).toLowerCase()] = raw[i + 1];
    this.#begin(status, resume);
    return true;
  }

  onData(chunk: Uint8Array): boolean {
    this.#wakeReader?.();
    return this.#chunks.push(chunk) < UNREAD_MAX || this.#resume === null;
  }

  onComplete(): void {
    this.#end ??= 'complete';
    this.#resolve(this);
    this.#wakeReader?.();
  }

  onError(error: unknown): void {
    this.#end ??= { error };
    this.#reject(error);
    this.#wakeReader?.();
  }

  onRequestStart(controller: Controller): void {
    this.onConnect((reason) => controller.abort(reason));
  }

  onResponseStart(controller: Controller, status: number, fields: Record<string, unknown>): void {
    this.#fields = fields;
    this.#begin(status, () => controller.resume());
  }

  onResponseData(controller: Controller, chunk: Uint8Array): void {
    if (!this.onData(chunk)) controller.pause();
  }

  onResponseEnd(): void {
    this.onComplete();
  }

  onResponseError(_controller: unknown, error: unknown): void {
    this.onError(error);
  }

  #begin(status: number, resume: () => void): void {
    this.status = status;
    this.onBegin?.();
    if (status !== 200 || !this.headers.get('content-type')?.startsWith('text/event-stream'))
      return;
    this.#resume = resume;
    this.#resolve(this);
  }

  #take(): Uint8Array {
    const chunks = this.#chunks.splice(0);
    return chunks.length === 1 ? (chunks[0] as Uint8Array) : node.Buffer.concat(chunks);
  }
}
