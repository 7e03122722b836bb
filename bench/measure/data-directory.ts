/** Nodes on data directories that a benchmark fills, copies and measures. Linux only. */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { groupOf } from '../../src/base/context-id.ts';
import type { Write } from '../../src/contexts/index.ts';
import { Indexes } from '../../src/catalog/index.ts';
import { TABLES } from '../../src/storage/disk-format.ts';
import type { Storage } from '../../src/storage/index.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import type { RunningSubject, SubjectOptions } from '../subjects/types.ts';
import { sampleProcesses, type ProcessSample } from './proc.ts';

/** Conversations between two writes of a fill. */
const FILL_STEP = 100;

interface NodeOptions extends Omit<SubjectOptions, 'nodes'> {
  /** The checkout whose server runs. */
  readonly root: string;
}

export function withNode<T>(
  options: NodeOptions,
  work: (node: RunningSubject) => Promise<T>,
): Promise<T> {
  return withNodes({ ...options, nodes: 1 }, work);
}

export async function withNodes<T>(
  options: NodeOptions & SubjectOptions,
  work: (nodes: RunningSubject) => Promise<T>,
): Promise<T> {
  const nodes = await fastpaca('fastpaca', options.root).start(options);
  if (nodes === null) throw new Error(`${options.root} has no server`);
  try {
    return await work(nodes);
  } finally {
    await nodes.stop();
  }
}

export function sample(pids: readonly number[]): ProcessSample {
  const found = sampleProcesses(pids);
  if (found === null) throw new Error('this benchmark needs the /proc of Linux');
  return found;
}

/** The rows of a short conversation, to be stored under other ids. */
export async function rowsOf(storage: Storage, context: string): Promise<Omit<Write, 'context'>[]> {
  const group = groupOf(context);
  const rows: Omit<Write, 'context'>[] = [];
  for (const table of TABLES) {
    for (const key of await storage.keys(group, table, context, { after: null, limit: 1000 })) {
      rows.push({ table, key, value: storage.get(group, table, context, key) ?? null });
    }
  }
  return rows;
}

/** Ids in no order, like UUIDs. Sorted ones would spare LevelDB most of its compactions. */
export function idsOf(length: number, stride = 1): string[] {
  const id = (n: number): string => createHash('sha256').update(`${n}`).digest('hex').slice(0, 36);
  return Array.from({ length }, (_, i) => id(Math.floor(i * stride)));
}

/** Stores the rows of one conversation under each of the ids, and indexes them. */
export async function storeCopies(
  storage: Storage,
  rows: readonly Omit<Write, 'context'>[],
  ids: readonly string[],
): Promise<void> {
  for (const [i, context] of ids.entries()) {
    const to = groupOf(context);
    for (const { table, key, value } of rows) storage.put(to, { table, context, key, value });
    if (i % FILL_STEP === 0) await writeRows(storage);
  }
  await indexRows(storage);
}

async function writeRows(storage: Storage): Promise<void> {
  while (storage.hasPendingState()) await promisify(storage.write).call(storage, []);
}

/** Otherwise the node would index the copies while it is measured. */
export async function indexRows(storage: Storage): Promise<void> {
  const logger = { info: () => undefined, warn: console.error };
  const indexes = new Indexes({ storage, prices: new Map(), logger });
  await indexes.build();
  await indexes.update(storage.groups().map(({ group }) => group));
}

/** LevelDB has ended its compactions when this process writes no more. */
export async function awaitCompactions(): Promise<void> {
  for (let before = -1; sample([process.pid]).writtenBytes > before; await sleep(2000)) {
    before = sample([process.pid]).writtenBytes;
  }
}

/** Returns the bytes of the database. Its tables never change, so they are linked, and read. */
export function copyDatabase(from: string, to: string): number {
  fs.mkdirSync(join(to, 'db'), { recursive: true });
  let bytes = 0;
  for (const name of fs.readdirSync(from, { recursive: true, encoding: 'utf8' })) {
    const [source, target] = [join(from, name), join(to, name)];
    if (!name.startsWith('db/') || fs.statSync(source).isDirectory()) continue;
    if (name.endsWith('.ldb')) fs.linkSync(source, target);
    else fs.cpSync(source, target);
    bytes += fs.readFileSync(target).length;
  }
  return bytes;
}
