/**
 * In Node.js, undici's `request` does the work of `fetch` with a fraction of its CPU. Both use the
 * global dispatcher, so proxies and mocks see the same calls. Bundlers for browsers take
 * no-undici.ts in place of this file.
 */
import type { Answer, Send } from './send.ts';

/** Loading takes as long as a few hundred calls save, so a short script never loads. */
const CALLS_BEFORE_LOAD = 100;
const REDIRECTS = new Set([301, 302, 303, 307, 308]);

interface Result {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: AsyncIterable<Uint8Array> & {
    text(): Promise<string>;
    dump(): Promise<unknown>;
    destroy(): unknown;
  };
}

interface Undici {
  readonly request: (url: string, options: Parameters<Send>[1]) => Promise<Result>;
  readonly ownFetchSource: string;
}

interface Threads {
  readonly Worker: new (
    code: string,
    options: object,
  ) => { once(event: string, listener: (value: string) => void): void };
}

let calls = 0;
let undici: Undici | undefined;

/** Sends by the global `fetch`, or by undici once it is loaded, if that `fetch` is Node's own. */
export function quickened(fetch: Send): Send {
  const source = Function.prototype.toString.call(fetch);
  let wasRedirected = false;
  return async (url, init) => {
    if (++calls === CALLS_BEFORE_LOAD) void loadUndici();
    if (undici?.ownFetchSource !== source || wasRedirected) return fetch(url, init);
    const result = await undici.request(url, { ...init, headers: likeFetch(init.headers) });
    if (!REDIRECTS.has(result.statusCode)) return answerOf(url, result);
    // `fetch` knows which methods and headers a redirect keeps.
    wasRedirected = true;
    await result.body.dump();
    return fetch(url, init);
  };
}

/** Never fails: without undici or threads, `fetch` goes on sending. */
export async function loadUndici(): Promise<void> {
  const { process } = globalThis as { process?: { versions?: { undici?: string } } };
  if (!process?.versions?.undici) return;
  try {
    // Else undici would install its own agent as the dispatcher of the program's `fetch`.
    void new Headers();
    const [{ request }, ownFetchSource] = await Promise.all([
      load<Pick<Undici, 'request'>>('undici'),
      readOwnFetch(),
    ]);
    undici = { request, ownFetchSource };
  } catch {
    undici = undefined;
  }
}

/** A wrapper can have the name of `fetch` and be older than this module. A new thread has none. */
async function readOwnFetch(): Promise<string> {
  const { Worker } = await load<Threads>('node:worker_threads');
  const code = `require('node:worker_threads').parentPort.postMessage(String(fetch))`;
  return new Promise((resolve, reject) => {
    const thread = new Worker(code, { eval: true, execArgv: [], env: {} });
    thread.once('message', resolve);
    thread.once('error', reject);
  });
}

/** Bundlers do not follow this import, so they neither grow by undici nor fail on it. */
function load<T>(name: string): Promise<T> {
  return import(/* webpackIgnore: true */ /* @vite-ignore */ name);
}

/** Firewalls demand the first two headers, and a key from a file may end with a line break. */
function likeFetch(given: Readonly<Record<string, string>>): Record<string, string> {
  const headers: Record<string, string> = { 'user-agent': 'node', accept: '*/*' };
  for (const name in given) headers[name.toLowerCase()] = String(given[name]).trim();
  return headers;
}

function answerOf(url: string, { statusCode, headers, body }: Result): Answer {
  return {
    url,
    status: statusCode,
    headers: { get: (name) => headers[name]?.toString() ?? null },
    text: () => body.text(),
    body: {
      getReader() {
        const chunks = body[Symbol.asyncIterator]();
        return { read: () => chunks.next(), cancel: async () => void body.destroy() };
      },
    },
  };
}
