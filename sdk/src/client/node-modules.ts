/**
 * The modules of Node.js and of undici that the client uses. The package is compiled without their
 * types. Loading this module fails unless undici 7 is installed.
 */

/** The callbacks that the dispatchers of all supported versions of Node.js know. */
interface Handler {
  onConnect(abort: (reason: unknown) => void): void;
  onHeaders(status: number, headers: readonly Bytes[], resume: () => void, text: string): boolean;
  onData(chunk: Uint8Array): boolean;
  onComplete(trailers: unknown): void;
  onError(error: unknown): void;
}

interface Dispatcher {
  dispatch(options: object, handler: Handler): boolean;
}

interface Bytes extends Uint8Array {
  toString(encoding?: 'latin1'): string;
}

interface Modules {
  undici: {
    getGlobalDispatcher(): Dispatcher;
  };
  'undici/package.json': { version: string };
  'node:buffer': {
    Buffer: { concat(chunks: readonly Uint8Array[]): Uint8Array };
  };
  'node:module': { createRequire(url: string): Require };
  'node:stream': { Duplex: { toWeb(stream: object): ReadableWritablePair } };
  'node:zlib': { createUnzip(): object; createBrotliDecompress(): object };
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

export const undici = require('undici');
export const { Buffer } = require('node:buffer');
export const { Duplex } = require('node:stream');
export const zlib = require('node:zlib');
export const { Worker } = require('node:worker_threads');
