/** The real application over the store's double, with a keys file and streams that stay open. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { type TestContext } from 'node:test';
import type { AppDeps } from '../../src/http/app.ts';
import { listening } from '../support/http-wire.ts';
import { bearer, keysJson, OPERATOR, SECRET } from './setup.ts';
import { newDirectory } from '../storage/stores.ts';

export const folder = newDirectory();

export function saved(content: string | Uint8Array): string {
  const path = join(newDirectory(), 'keys.json');
  writeFileSync(path, content);
  return path;
}

export const GUARDED = {
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_JWT_AUDIENCE: '*',
  FASTPACA_JWT_CONTEXTS: '*',
  FASTPACA_KEYS_FILE: saved(
    keysJson({
      app: { tenant: 'acme', rights: ['read', 'write'] },
      reader: { tenant: 'acme', rights: ['read'] },
      expired: { rights: ['read'], expires_at: '2020-01-01' },
    }),
  ),
};

export function endless(): Readable {
  const stream = new Readable({ read() {} });
  stream.push('\n');
  return stream;
}

const streams: NonNullable<AppDeps['streams']> = {
  max: 8,
  revoke: () => false,
  openChanges: async (reply) => reply.send(endless()),
  openContext: async (reply) => reply.send(endless()),
  openDraft: async (reply) => reply.send(endless()),
  mount: () => undefined,
};

export async function openApp(t: TestContext, env: Record<string, string>, extra = {}) {
  const node = await listening(t, env, { streams, ...extra });
  /** `line`: a method and a path under /v1. */
  const request = (credential: string | null, line: string, headers = {}) => ({
    method: line.split(' ')[0] as 'GET',
    url: `/v1${line.split(' ')[1]}`,
    headers: { ...bearer(credential), ...headers },
  });
  const ask = (credential: string | null, line: string, headers = {}, payload?: object) =>
    node.app.inject({ ...request(credential, line, headers), ...(payload && { payload }) });
  /** Resolves without the body, which may never end. */
  const status = async (credential: string | null, line = 'GET /access', headers = {}) =>
    (await node.app.inject({ ...request(credential, line, headers), payloadAsStream: true }))
      .statusCode;
  const access = async (credential: string) => (await ask(credential, 'GET /access')).json();
  const token = async (key: string, wanted: object): Promise<string> =>
    (await ask(key, 'POST /tokens', {}, wanted)).json().token;
  return { ...node, ask, status, access, token };
}

/** The results of so many calls, one after the other. */
export async function times<T>(count: number, call: (i: number) => Promise<T>): Promise<T[]> {
  const all: T[] = [];
  while (all.length < count) all.push(await call(all.length));
  return all;
}
