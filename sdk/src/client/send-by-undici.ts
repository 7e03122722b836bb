/**
 * Sends a call as Node's `fetch` would, by undici's `request`. Both use the global dispatcher, so
 * proxies and mocks see the same calls. Loading this module fails unless undici 7 is installed.
 */
import type { Answer, BodyReader, Send } from './send.ts';

type Request = Parameters<Send>[1];

interface Result {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: AsyncIterable<Uint8Array> & {
    text(): Promise<string>;
    dump(): Promise<unknown>;
    destroy(): unknown;
  };
}

/** What this file uses of each module. The package is compiled without the types of Node.js. */
interface Modules {
  undici: { request(url: string, options: Request): Promise<Result> };
  'undici/package.json': { version: string };
  'node:module': { createRequire(url: string): Require };
  'node:worker_threads': {
    Worker: new (
      code: string,
      options: object,
    ) => { once(event: string, listener: (value: string) => void): void };
  };
}
type Require = <Name extends keyof Modules>(name: Name) => Modules[Name];

const { process } = globalThis as unknown as { process: { getBuiltinModule: Require } };
const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);

// Without our optional dependency, the name may lead to the program's own version. Version 8
// replaces the dispatcher of Node 22 and 24 when it is loaded, and so turns their proxy off.
if (!require('undici/package.json').version.startsWith('7.')) throw new Error('needs undici 7');
// Makes Node install its dispatcher first, or undici would install its own.
void new Headers();
const { request } = require('undici');

/** The source of Node's own `fetch`. It is read in a new thread, where no program has replaced it. */
export const ownFetchSource = await new Promise<string>((resolve, reject) => {
  const { Worker } = require('node:worker_threads');
  const code = `require('node:worker_threads').parentPort.postMessage(String(fetch))`;
  const thread = new Worker(code, { eval: true, execArgv: [], env: {} });
  thread.once('message', resolve);
  thread.once('error', reject);
});

export async function sendByUndici(url: string, init: Request): Promise<Answer | 'redirected'> {
  const result = await request(url, { ...init, headers: likeFetch(init.headers) });
  if (!isRedirect(result.statusCode, init.method)) return answerOf(url, result);
  await result.body.dump();
  return 'redirected';
}

/** A write that got 303 has been applied, so it must not be sent again. */
function isRedirect(status: number, method: string): boolean {
  return [301, 302, 307, 308].includes(status) || (status === 303 && method === 'GET');
}

/** Firewalls demand the first two headers, and a key from a file may end with a line break. */
function likeFetch(given: Readonly<Record<string, string>>): Record<string, string> {
  const headers: Record<string, string> = {
    'user-agent': 'node',
    accept: '*/*',
    'accept-encoding': 'gzip',
  };
  for (const name in given) headers[name.toLowerCase()] = String(given[name]).trim();
  return headers;
}

function answerOf(url: string, { statusCode, headers, body }: Result): Answer {
  const head = {
    url,
    status: statusCode,
    headers: { get: (name: string) => headers[name]?.toString() ?? null },
  };
  if (headers['content-encoding'] === 'gzip') {
    // Node's Response takes any stream of bytes.
    const packed = new Response(body as unknown as ReadableStream).body;
    const unpacked = new Response(packed?.pipeThrough(new DecompressionStream('gzip')));
    return { ...head, text: () => unpacked.text(), body: unpacked.body };
  }
  const getReader = (): BodyReader => {
    const chunks = body[Symbol.asyncIterator]();
    return { read: () => chunks.next(), cancel: async () => void body.destroy() };
  };
  return { ...head, text: () => body.text(), body: { getReader } };
}
