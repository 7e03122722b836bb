/**
 * One node with few and with many conversations: its start, its first listing by time, and turns
 * in conversations that are not cached. Linux only.
 * Each run starts on a copy, with its files in the page cache.
 */
import * as fs from 'node:fs';
import { join, resolve } from 'node:path';
import { inTurns } from '../../src/base/in-turns.ts';
import { Storage } from '../../src/storage/index.ts';
import { turns } from '../applications/fastpaca.ts';
import type { Application } from '../applications/types.ts';
import { atLeast, checkout, flag, listOf, optional, PROFILE, WARMUP, whole } from '../flags.ts';
import { warmUpWith } from '../load/loops.ts';
import {
  awaitCompactions,
  copyData,
  idsOf,
  rowsOf,
  sample,
  storeCopies,
  withNode,
} from '../measure/data-directory.ts';
import { residentMegabytes } from '../measure/resident.ts';
import { refuse, startProgram, temporary } from '../program.ts';
import { median } from '../report/summary.ts';
import { printHead, rowOf } from '../report/table.ts';
import { inOrderOf } from '../runner.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const MESSAGES = 40;
const MESSAGE_BYTES = 200;
const WORKERS = 16;
const ORIGINAL = 'original';
const COLUMNS = {
  startSeconds: 'Start, s',
  listingSeconds: 'First listing by time, s',
  turnMs: 'CPU of a turn, ms',
  turnKb: 'Written by a turn, KB',
  allocatedMib: 'Allocated, MiB',
  diskBytes: 'Disk, bytes a message',
} as const;

type Figures = Record<keyof typeof COLUMNS, number>;

const options = startProgram('scale', {
  contexts: flag(listOf(whole), '20000,200000', 'stored conversations'),
  against: optional(checkout, 'older checkout to compare with'),
  runs: flag(whole, '5', 'interleaved runs'),
  turns: flag(atLeast(2), '10000', 'turns, of which a fifth are not measured'),
  warmup: WARMUP,
  dir: optional(String, 'folder that keeps the filled data for the next time'),
  profile: PROFILE,
});

/** Writes the test data, because a release cannot open data of a newer format. */
const oldestCheckout = options.against ?? HERE;

function applicationOf({ urls }: RunningSubject): Promise<Application> {
  return turns({ urls, workers: WORKERS, root: HERE, messageBytes: MESSAGE_BYTES });
}

/** A node stores one conversation. Its rows are copied to all ids, which is faster than the API. */
async function fill(directory: string, contexts: number): Promise<void> {
  fs.rmSync(directory, { recursive: true, force: true });
  fs.mkdirSync(directory, { recursive: true });
  await withNode(
    { root: oldestCheckout, directory, env: {}, profileDirectory: null },
    async (node) => (await applicationOf(node)).fill(ORIGINAL, MESSAGES, 0),
  );
  const storage = await Storage.open(join(directory, 'node-1'));
  await storeCopies(storage, await rowsOf(storage, ORIGINAL), idsOf(contexts));
  await awaitCompactions();
  await storage.close();
  fs.writeFileSync(join(directory, 'filled'), oldestCheckout);
}

function isFilled(directory: string): boolean {
  const marker = join(directory, 'filled');
  return fs.existsSync(marker) && fs.readFileSync(marker, 'utf8') === oldestCheckout;
}

async function listingSeconds({ urls }: RunningSubject): Promise<number> {
  const start = performance.now();
  const response = await fetch(`${urls[0]}/v1/contexts?order=updated_at&limit=20`);
  const text = await response.text();
  if (!response.ok) throw new Error(`the listing answered ${response.status}: ${text}`);
  return (performance.now() - start) / 1000;
}

/** Each conversation has one turn. The first fifth of them warms the code that reads the disk. */
async function turnCosts(node: RunningSubject, contexts: number) {
  const application = await applicationOf(node);
  await warmUpWith(application, MESSAGES, options.warmup);
  const ids = idsOf(turnCount, contexts / turnCount);
  const measured = ids.filter((_, i) => i % 5 > 0);
  const turn = async (id: string): Promise<void> => {
    const read = await application.perform(id, 0);
    if (read !== MESSAGES + 1) throw new Error(`the window of ${id} has ${read} messages`);
  };
  await inTurns(
    ids.filter((_, i) => i % 5 === 0),
    WORKERS,
    turn,
  );
  const before = sample(node.pids());
  await inTurns(measured, WORKERS, turn);
  const after = sample(node.pids());
  return {
    turnMs: ((after.cpuSeconds - before.cpuSeconds) * 1000) / measured.length,
    turnKb: (after.writtenBytes - before.writtenBytes) / 1000 / measured.length,
    allocatedMib: residentMegabytes(node.pids()[0], 'RssAnon'),
  };
}

async function measure(root: string, contexts: number): Promise<Figures> {
  const directory = join(dir, 'run');
  fs.rmSync(directory, { recursive: true, force: true });
  const bytes = copyData(join(dir, `${contexts}`, 'node-1'), join(directory, 'node-1'));
  const start = performance.now();
  return withNode(
    { root, directory, env: {}, profileDirectory: options.profile ?? null },
    async (node) => ({
      startSeconds: (performance.now() - start) / 1000,
      listingSeconds: await listingSeconds(node),
      ...(await turnCosts(node, contexts)),
      diskBytes: bytes / (contexts * MESSAGES),
    }),
  );
}

function row(root: string, contexts: number, all: readonly Figures[]): string {
  const names = Object.keys(COLUMNS) as (keyof Figures)[];
  const medians = names.map((name) => median(all.map((figures) => figures[name])));
  return rowOf([root === HERE ? 'this' : options.against, String(contexts), ...medians]);
}

async function main(): Promise<void> {
  for (const contexts of sizes) {
    const directory = join(dir, `${contexts}`);
    if (!isFilled(directory)) await fill(directory, contexts);
  }
  const roots = options.against === undefined ? [HERE] : [options.against, HERE];
  const points = roots.flatMap((root) =>
    sizes.map((contexts) => ({ root, contexts, all: [] as Figures[] })),
  );
  for (let run = 1; run <= runs; run++) {
    for (const { root, contexts, all } of inOrderOf(run, points)) {
      all.push(await measure(root, contexts));
      console.error(`run ${run}: ${row(root, contexts, all.slice(-1))}`);
    }
  }
  printHead('Checkout', 'Conversations', ...Object.values(COLUMNS));
  for (const { root, contexts, all } of points) console.log(row(root, contexts, all));
}

const { contexts: sizes, runs, turns: turnCount } = options;
if (turnCount > Math.min(...sizes)) refuse('--turns must not exceed --contexts');
const dir = resolve(options.dir ?? temporary());
temporary(join(dir, 'run'));
await main();
