/** Nodes with a keys file that tests change, and JWTs of every kind. */
import { hash } from 'node:crypto';
import { rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { SignJWT, type JWTHeaderParameters } from 'jose';
import { call, ClusterProcesses, until, type Answer } from '../support/processes.ts';
import { newDirectory } from '../storage/stores.ts';

export const OPERATOR = 'the-key-of-the-operator';
export const SECRET = 'the-secret-of-the-issuer-32-bytes';
/** Settings that admit JWTs of any audience, to all contexts. */
export const ANY_JWT = { FASTPACA_JWT_AUDIENCE: '*', FASTPACA_JWT_CONTEXTS: '*' };

export interface KeyEntry {
  readonly rights: readonly string[];
  readonly tenant?: string;
  readonly contexts?: string | readonly string[];
  readonly expires_at?: string;
}

export const keyOf = (name: string): string => `the-key-named-${name}`;
export const bearer = (credential: string | null): Record<string, string> =>
  credential === null ? {} : { authorization: `Bearer ${credential}` };
export const said = (text: string, more = {}) => ({ role: 'user', content: text, ...more });

export function keysJson(keys: Readonly<Record<string, KeyEntry>>): string {
  const entries = Object.entries(keys);
  return JSON.stringify(
    entries.map(([name, entry]) => ({ name, key_sha256: hash('sha256', keyOf(name)), ...entry })),
  );
}

export function jwt(
  claims: object,
  header: JWTHeaderParameters = { alg: 'HS256' },
  key: Parameters<SignJWT['sign']>[0] = Buffer.from(SECRET),
): Promise<string> {
  const exp = Math.floor(Date.now() / 1000) + 3600;
  return new SignJWT({ exp, ...claims }).setProtectedHeader(header).sign(key);
}

export type Ask = (
  method: string,
  path: string,
  body?: unknown,
  headers?: object,
) => Promise<Answer>;

export class GuardedCluster {
  readonly processes: ClusterProcesses;
  readonly folder: string;
  #keys: Record<string, KeyEntry>;
  #changes = 0;

  private constructor(processes: ClusterProcesses, folder: string, keys: Record<string, KeyEntry>) {
    this.processes = processes;
    this.folder = folder;
    this.#keys = keys;
  }

  /** `{folder}` in `env` stands for the folder of `files`. */
  static async start(
    count: number,
    keys: Record<string, KeyEntry>,
    { env = {}, files = {} }: Partial<Record<'env' | 'files', Record<string, string>>> = {},
  ): Promise<GuardedCluster> {
    const folder = newDirectory();
    for (const [name, text] of Object.entries({ 'keys.json': keysJson(keys), ...files })) {
      await writeFile(join(folder, name), text);
    }
    const all = { FASTPACA_API_KEY: OPERATOR, FASTPACA_KEYS_FILE: '{folder}/keys.json', ...env };
    const placed = Object.entries(all).map(([name, text]) => [
      name,
      text.replace('{folder}', folder),
    ]);
    const processes = await ClusterProcesses.start(count, Object.fromEntries(placed));
    return new GuardedCluster(processes, folder, keys);
  }

  url(node = 0): string {
    return this.processes.node(node).url;
  }

  as(credential: string | null, node = 0): Ask {
    return (method, path, body, headers) =>
      call(`${this.url(node)}/v1${path}`, method, body, { ...bearer(credential), ...headers });
  }

  async token(key: string, request: object, node = 0): Promise<string> {
    const { status, text, json } = await this.as(key, node)('POST', '/tokens', request);
    if (status !== 201) throw new Error(text);
    return String(json['token']);
  }

  async write(name: string, content: string | Uint8Array): Promise<void> {
    await writeFile(join(this.folder, 'next'), content);
    await rename(join(this.folder, 'next'), join(this.folder, name));
  }

  /** Changes or, for null, removes keys. Resolves once every node has read them. */
  async change(changes: Readonly<Record<string, KeyEntry | null>>): Promise<void> {
    const marker = `change-${++this.#changes}`;
    const next = Object.entries({ ...this.#keys, ...changes, [marker]: { rights: ['read'] } });
    this.#keys = Object.fromEntries(next.filter((pair): pair is [string, KeyEntry] => !!pair[1]));
    await this.write('keys.json', keysJson(this.#keys));
    for (const node of this.processes.nodes.keys()) {
      const ask = this.as(keyOf(marker), node);
      await until('the new keys', async () => (await ask('GET', '/access')).status === 200);
    }
  }

  async stop(): Promise<void> {
    await this.processes.stop();
  }
}
