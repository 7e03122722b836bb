/**
 * A shorter way for calls in Node.js: straight to the dispatcher behind its `fetch`, whose web
 * streams cost more than the store's own work. Proxies, certificates and mocks that were set with
 * `setGlobalDispatcher` still apply. A `fetch` that was passed or replaced is always called.
 */

/** The part of `Response` that calls read. */
export interface Answer extends Pick<Response, 'status' | 'url' | 'text'> {
  readonly headers: Pick<Headers, 'get'>;
}

export interface Request {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body: string | null;
}

export interface Abortable {
  onAbort: ((reason: unknown) => void) | null;
}

interface Dispatcher {
  dispatch(options: object, handler: object): unknown;
}

interface NodeGlobals {
  readonly process?: { readonly versions?: { readonly undici?: string } };
  readonly Buffer: { concat(chunks: readonly Uint8Array[]): Uint8Array };
  readonly [dispatcher: symbol]: Dispatcher | undefined;
}

const node = globalThis as unknown as NodeGlobals;

/** Finds the current dispatcher of `fetch`. There is none before its first call, and in other runtimes. */
export function dispatcherOf(fetch: unknown): () => Dispatcher | undefined {
  const isNodes = Function.prototype.toString.call(fetch).includes('internal/deps/undici');
  const major = isNodes ? Number.parseInt(node.process?.versions?.undici ?? '') : 0;
  if (!(major >= 6 && major <= 8)) return () => undefined;
  const key = Symbol.for(`undici.globalDispatcher.${major === 8 ? 2 : 1}`);
  return () => node[key];
}

/** Resolves once the answer is complete. Follows no redirects. */
export function dispatch(
  dispatcher: Dispatcher,
  url: URL,
  { method, headers, body }: Request,
  deadline: Abortable,
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const exchange = new Exchange(url.href, resolve, reject);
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
class Exchange implements Answer {
  status = 0;
  readonly url: string;
  readonly headers = {
    get: (name: string): string | null => this.#fields[name]?.toString() ?? null,
  };
  readonly onError: (error: unknown) => void;
  readonly #resolve: (answer: Answer) => void;
  readonly #chunks: Uint8Array[] = [];
  #fields: Record<string, unknown> = {};
  #abort: ((reason: unknown) => void) | null = null;
  #isAborted = false;

  constructor(url: string, resolve: (answer: Answer) => void, reject: (error: unknown) => void) {
    this.url = url;
    this.#resolve = resolve;
    this.onError = reject;
  }

  async text(): Promise<string> {
    return String(this.#chunks.length === 1 ? this.#chunks[0] : node.Buffer.concat(this.#chunks));
  }

  abort(reason: unknown): void {
    this.#isAborted = true;
    this.onError(reason);
    this.#abort?.(undefined);
  }

  onConnect(abort: (reason: unknown) => void): void {
    this.#abort = abort;
    if (this.#isAborted) abort(undefined);
  }

  onHeaders(status: number, raw: readonly unknown[]): boolean {
    this.status = status;
    for (let i = 0; i < raw.length; i += 2) this.#fields[String(raw[i]).toLowerCase()] = raw[i + 1];
    return true;
  }

  onData(chunk: Uint8Array): boolean {
    this.#chunks.push(chunk);
    return true;
  }

  onComplete(): void {
    this.#resolve(this);
  }

  onRequestStart(controller: { abort(reason: unknown): void }): void {
    this.onConnect((reason) => controller.abort(reason));
  }

  onResponseStart(_controller: unknown, status: number, fields: Record<string, unknown>): void {
    this.status = status;
    this.#fields = fields;
  }

  onResponseData(_controller: unknown, chunk: Uint8Array): void {
    this.onData(chunk);
  }

  onResponseEnd(): void {
    this.onComplete();
  }

  onResponseError(_controller: unknown, error: unknown): void {
    this.onError(error);
  }
}
