/**
 * The modules of Node.js and of undici that the client uses. The package is compiled without their
 * types. Loading this module fails unless undici has the major version of Node's own.
 */

export interface Controller {
  abort(reason: unknown): void;
  pause(): void;
  resume(): void;
}

type Lines = Readonly<Record<string, string | readonly string[] | undefined>>;

interface Handler {
  onRequestStart(controller: Controller): void;
  onResponseStart(controller: Controller, status: number, headers: Lines): void;
  onResponseData(controller: Controller, chunk: Uint8Array): void;
  onResponseEnd(): void;
  onResponseError(controller: unknown, error: unknown): void;
}

interface Dispatcher {
  dispatch(options: object, handler: Handler): boolean;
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

const { process } = globalThis as unknown as {
  process: { getBuiltinModule: Require; versions: { undici: string } };
};
const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);

// Another major version may not see Node's dispatcher, and would replace it and its proxy.
if (parseInt(require('undici/package.json').version) !== parseInt(process.versions.undici)) {
  throw new Error("undici does not match Node's own");
}
// Makes Node install its dispatcher first, or undici would install its own.
void new Headers();

export const undici = require('undici');
export const { Buffer } = require('node:buffer');
export const { Duplex } = require('node:stream');
export const zlib = require('node:zlib');
export const { Worker } = require('node:worker_threads');
