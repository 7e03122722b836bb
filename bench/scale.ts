/**
 * One node with few and with many conversations: its start, its first listing by time, and turns
 * in conversations that are not cached. Linux only.
 * `npm run bench -- scale [--dir DIR] [--contexts 20000,200000] [--against ../before] [--runs 5]`
 *
 * `--dir` keeps the filled data for the next call, and `--fill-seconds` fills it in pieces.
 * Each run starts on a copy, with its files in the page cache.
 */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { inTurns } from '../src/base/in-turns.ts';
import { turns } from './applications/fastpaca.ts';
import type { Application } from './applications/types.ts';
import { sampleProcesses } from './measure/proc.ts';
import type { ProcessSample } from './measure/proc.ts';
import { median } from './report/summary.ts';
import { fastpaca } from './subjects/fastpaca.ts';
import type { RunningSubject } from './subjects/types.ts';

const HERE = resolve(import.meta.dirname, '..');
const MESSAGES = 40;
const MESSAGE_BYTES = 200;
const WORKERS = 16;
const FILL_WORKERS = 64;
/** Conversations between two records of the fill's progress. */
const FILL_STEP = 2000;
/** LevelDB has ended its compactions when the node uses less of a core. */
const IDLE_CORES = 0.15;
const COLUMNS = {
  startSeconds: 'Start, s',
  listingSeconds: 'First listing by time, s',
  turnMs: 'CPU of a turn, ms',
  residentMib: 'Resident, MiB',
  diskBytes: 'Disk, bytes a message',
} as const;

type Figures = Record<keyof typeof COLUMNS, number>;

const { values } = parseArgs({
  options: {
    dir: { type: 'string' },
    contexts: { type: 'string', default: '20000,200000' },
    against: { type: 'string' },
    runs: { type: 'string', default: '5' },
    turns: { type: 'string', default: '10000' },
    'fill-seconds': { type: 'string', default: '86400' },
    profile: { type: 'string' },
  },
});

function positive(name: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`--${name} is ${text}. Pass a positive integer.`);
  return Number(text);
}

/** Ids in no order, like UUIDs. Sorted ones would spare LevelDB most of its compactions. */
function idsOf(from: number, to: number, stride = 1): string[] {
  const id = (n: number): string => createHash('sha256').update(`${n}`).digest('hex').slice(0, 36);
  return Array.from({ length: to - from }, (_, i) => id(Math.floor((from + i) * stride)));
}

async function withNode<T>(
  options: { root: string; directory: string; profileDirectory: string | null },
  work: (node: RunningSubject) => Promise<T>,
): Promise<T> {
  const node = await fastpaca('fastpaca', options.root).start({ ...options, nodes: 1, env: {} });
  if (node === null) throw new Error(`${options.root} has no server`);
  try {
    return await work(node);
  } finally {
    await node.stop();
  }
}

function applicationOf({ urls }: RunningSubject): Promise<Application> {
  return turns({ urls, workers: WORKERS, root: HERE, messageBytes: MESSAGE_BYTES });
}

function sample(node: RunningSubject): ProcessSample {
  const found = sampleProcesses(node.pids());
  if (found === null) throw new Error('this benchmark needs the /proc of Linux');
  return found;
}

async function isIdle(node: RunningSubject): Promise<boolean> {
  const before = sample(node);
  await sleep(2000);
  const after = sample(node);
  const cores = (after.cpuSeconds - before.cpuSeconds) / 2;
  return cores < IDLE_CORES && after.writtenBytes - before.writtenBytes < 2 ** 20;
}

/** Goes on where the last call ended. False if the deadline came first. */
async function fill(directory: string, contexts: number, deadline: number): Promise<boolean> {
  const file = join(directory, 'filled');
  fs.mkdirSync(directory, { recursive: true });
  const progress = fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : '0';
  if (progress === 'all') return true;
  return withNode({ root: HERE, directory, profileDirectory: null }, async (node) => {
    const application = await applicationOf(node);
    const exists = async (id: string): Promise<boolean> =>
      (await fetch(`${node.urls[0]}/v1/contexts/${id}`, { method: 'HEAD' })).ok;
    for (let from = Number(progress); from < contexts; from += FILL_STEP) {
      if (performance.now() > deadline) return false;
      const to = Math.min(contexts, from + FILL_STEP);
      // The last call may have been killed within this step.
      const isRepeated = from === Number(progress);
      await inTurns(idsOf(from, to), FILL_WORKERS, async (id) => {
        if (!isRepeated || !(await exists(id))) await application.fill(id, MESSAGES, 0);
      });
      fs.writeFileSync(file, `${to}`);
      console.error(`filled ${to} of ${contexts}`);
    }
    while (!(await isIdle(node))) if (performance.now() > deadline) return false;
    fs.writeFileSync(file, 'all');
    return true;
  });
}

/** Returns the bytes of the database. Its tables never change, so they are linked, and read. */
function copyData(from: string, to: string): number {
  fs.mkdirSync(join(to, 'db'), { recursive: true });
  let bytes = 0;
  for (const name of fs.readdirSync(from, { recursive: true, encoding: 'utf8' })) {
    const [source, target] = [join(from, name), join(to, name)];
    if (fs.statSync(source).isDirectory()) continue;
    if (name.endsWith('.ldb') || name === 'ballast') fs.linkSync(source, target);
    else fs.cpSync(source, target);
    if (name.startsWith('db/')) bytes += fs.readFileSync(target).length;
  }
  return bytes;
}

async function listingSeconds({ urls }: RunningSubject): Promise<number> {
  const start = performance.now();
  const response = await fetch(`${urls[0]}/v1/contexts?order=updated_at&limit=20`);
  const text = await response.text();
  if (!response.ok) throw new Error(`the listing answered ${response.status}: ${text}`);
  return (performance.now() - start) / 1000;
}

/** Each conversation has one turn. The first fifth of them warms the node up. */
async function turnMs(node: RunningSubject, contexts: number): Promise<number> {
  const application = await applicationOf(node);
  const ids = idsOf(0, turnCount, contexts / turnCount);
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
  const before = sample(node).cpuSeconds;
  await inTurns(measured, WORKERS, turn);
  return ((sample(node).cpuSeconds - before) * 1000) / measured.length;
}

async function measure(root: string, contexts: number): Promise<Figures> {
  const directory = join(dir, 'run');
  fs.rmSync(directory, { recursive: true, force: true });
  const bytes = copyData(join(dir, `${contexts}`, 'node-1'), join(directory, 'node-1'));
  const start = performance.now();
  return withNode({ root, directory, profileDirectory: values.profile ?? null }, async (node) => ({
    startSeconds: (performance.now() - start) / 1000,
    listingSeconds: await listingSeconds(node),
    turnMs: await turnMs(node, contexts),
    residentMib: sample(node).residentBytes / 2 ** 20,
    diskBytes: bytes / (contexts * MESSAGES),
  }));
}

function row(root: string, contexts: number, all: readonly Figures[]): string {
  const cells = (Object.keys(COLUMNS) as (keyof Figures)[]).map((name) => {
    const value = median(all.map((figures) => figures[name])) ?? NaN;
    return value.toFixed(value < 100 ? 2 : 0);
  });
  return `| ${[root === HERE ? 'this' : values.against, contexts, ...cells].join(' | ')} |`;
}

async function main(): Promise<void> {
  const deadline = performance.now() + positive('fill-seconds', values['fill-seconds']) * 1000;
  for (const contexts of sizes) {
    if (!(await fill(join(dir, `${contexts}`), contexts, deadline))) {
      return console.log('The fill is not complete. Run the same command again.');
    }
  }
  const roots = values.against === undefined ? [HERE] : [resolve(values.against), HERE];
  const points = roots.flatMap((root) =>
    sizes.map((contexts) => ({ root, contexts, all: [] as Figures[] })),
  );
  for (let run = 1; run <= runs; run++) {
    for (const { root, contexts, all } of run % 2 === 1 ? points : points.toReversed()) {
      all.push(await measure(root, contexts));
      console.error(`run ${run}: ${row(root, contexts, all.slice(-1))}`);
    }
  }
  const titles = Object.values(COLUMNS);
  console.log(`| Checkout | Conversations | ${titles.join(' | ')} |`);
  console.log(`|---|--:|${'--:|'.repeat(titles.length)}`);
  for (const { root, contexts, all } of points) console.log(row(root, contexts, all));
}

const sizes = values.contexts.split(',').map((text) => positive('contexts', text));
const runs = positive('runs', values.runs);
const turnCount = positive('turns', values.turns);
if (turnCount < 2 || turnCount > Math.min(...sizes)) {
  throw new Error(`--turns is ${turnCount}. Pass at least 2, and at most the least --contexts.`);
}
const dir = resolve(values.dir ?? fs.mkdtempSync(join(tmpdir(), 'fastpaca-bench-')));
process.on('exit', () => {
  const temporary = values.dir === undefined ? dir : join(dir, 'run');
  fs.rmSync(temporary, { recursive: true, force: true, maxRetries: 10 });
});
// Nodes are killed as this process exits, which a signal alone would not make it do.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
await main();
