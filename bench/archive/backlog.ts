/** Data directories of a cluster with many conversations, of which no archive has any yet. */
import assert from 'node:assert/strict';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { Storage } from '../../src/storage/index.ts';
import { freePort } from '../../test/support/ports.ts';
import { call, until } from '../../test/support/processes.ts';
import { messageJson, textOf } from '../load/text.ts';
import { awaitCompactions, copyData, rowsOf, storeCopies } from '../measure/data-directory.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

export const MESSAGE_BYTES = 440;
/** A node never trims the messages of a window. */
export const WINDOW_MESSAGES = 10;
/** The conversation that is copied. It stays beside its copies. */
const ORIGINAL = 'original';
/** A file with the first node's port. Members that all move at once do not find each other. */
const FIRST_PORT = 'first-port';

export interface Site {
  /** The checkout whose servers run. */
  readonly root: string;
  readonly directory: string;
  readonly nodes: number;
}

export async function startNodes(
  { root, directory, nodes }: Site,
  env: Readonly<Record<string, string>>,
): Promise<RunningSubject> {
  mkdirSync(directory, { recursive: true });
  const file = join(directory, FIRST_PORT);
  if (!existsSync(file)) writeFileSync(file, String(await freePort(nodes)));
  const firstPort = Number(readFileSync(file, 'utf8'));
  const ports = Array.from({ length: nodes }, (_, i) => firstPort + i);
  const options = { nodes, ports, directory, env, profileDirectory: null };
  return (await fastpaca('fastpaca', root).start(options)) ?? assert.fail(`${root} has no server`);
}

export function archiveAt(url: string): Record<string, string> {
  return { FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: url };
}

async function storeOriginal({ urls }: RunningSubject, messages: number): Promise<void> {
  const path = `/v1/contexts/${ORIGINAL}`;
  const policy = { strategy: 'last_n', config: { limit: WINDOW_MESSAGES, pin: false } };
  await call(`${urls[0]}${path}`, 'PUT', { policy });
  const texts = Array.from({ length: messages }, (_, i) => messageJson(textOf(i, MESSAGE_BYTES)));
  const { status, text } = await call(`${urls[0]}${path}/messages`, 'POST', {
    messages: texts.map((json): unknown => JSON.parse(json)),
  });
  assert.equal(status, 201, text);
  for (const url of urls) {
    const isApplied = async () =>
      (await call(`${url}${path}?consistency=stale`)).json['last_seq'] === messages;
    await until(`${url} to have the conversation`, isApplied);
  }
}

function nodeNamesIn(directory: string): string[] {
  return readdirSync(directory).filter((name) => /^node-\d+$/.test(name));
}

/** The nodes store one conversation. Its rows are copied to all ids, which is faster than the API. */
export async function fillBacklog(site: Site, ids: readonly string[], messages: number) {
  rmSync(site.directory, { recursive: true, force: true });
  const cluster = await startNodes(site, {});
  await storeOriginal(cluster, messages).finally(() => cluster.stop());
  const stores: Storage[] = [];
  for (const name of nodeNamesIn(site.directory)) {
    const storage = await Storage.open(join(site.directory, name));
    await storeCopies(storage, await rowsOf(storage, ORIGINAL), ids);
    stores.push(storage);
  }
  await awaitCompactions();
  for (const storage of stores) await storage.close();
}

export function copyNodes(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true });
  for (const name of nodeNamesIn(from)) copyData(join(from, name), join(to, name));
  cpSync(join(from, FIRST_PORT), join(to, FIRST_PORT));
}
