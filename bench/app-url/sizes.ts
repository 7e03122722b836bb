/**
 * The CPU of a call at an application's URL among few and among many conversations. The measured
 * conversations are stored through the URL. The others are copies of one of them, each with its own
 * user and marks, because that is much faster.
 */
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { decoded } from '../../src/base/codec.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { inTurns } from '../../src/base/in-turns.ts';
import {
  decodeConfig,
  encodeConfig,
  indexWrites,
  type Rows,
  type Write,
} from '../../src/contexts/index.ts';
import { markWrites } from '../../src/contexts/records/answer-marks.ts';
import { Storage } from '../../src/storage/index.ts';
import {
  awaitCompactions,
  copyData,
  indexRows,
  rowsOf,
  sample,
  withNode,
  writeRows,
} from '../measure/data-directory.ts';
import { median } from '../report/summary.ts';
import { rowOf, tableOf } from '../report/table.ts';
import { inOrderOf } from '../runner.ts';
import type { RunningSubject } from '../subjects/types.ts';
import { APP, contextOf, empty, NODE, nodeIn, talk, type Setup } from './setup.ts';

/** Of each stored conversation. */
const TURNS = 3;
const WORKERS = 16;
/** Conversations between two writes of the fill. */
const FILL_STEP = 100;
/** Has the id of the conversation that is copied, once its directory is complete. */
const FILLED = 'filled';
/** CPU in one second. */
const IDLE_SECONDS_MAX = 0.1;
const COLUMNS = {
  callMs: 'CPU of a call, ms',
  callKb: 'Written by a call, KB',
  warmUpSeconds: 'CPU of start and warm-up, s',
  databaseMb: 'Database, MB',
} as const;

type Figures = Record<keyof typeof COLUMNS, number>;

interface Options extends Setup {
  readonly dir: string;
  readonly sizes: readonly number[];
  readonly calls: number;
  readonly runs: number;
}

function usersOf(name: string, length: number): string[] {
  return Array.from({ length }, (_, i) => `${name}-${i}`);
}

/** Runs `fill` unless the directory is complete. Returns it, with the id that `fill` has returned. */
async function filled(directory: string, fill: (directory: string) => Promise<string>) {
  const file = join(directory, FILLED);
  if (!fs.existsSync(file)) {
    const start = performance.now();
    empty(directory);
    fs.writeFileSync(file, await fill(directory));
    console.error(`filled ${directory} in ${Math.round((performance.now() - start) / 1000)} s`);
  }
  return { data: join(directory, NODE), original: fs.readFileSync(file, 'utf8') };
}

function storeMeasured(directory: string, options: Options): Promise<string> {
  return withNode({ ...nodeIn(directory, options), profileDirectory: null }, async (node) => {
    const users = usersOf('user', options.calls);
    await inTurns(users, WORKERS, (user) => talk(node, { user, length: 0, turns: TURNS }));
    return contextOf(node, { user: 'user-0', length: 2 * TURNS });
  });
}

function storeCopy(
  storage: Storage,
  user: string,
  original: readonly Omit<Write, 'context'>[],
): void {
  const context = `${APP}-${hash('sha256', user).slice(0, 20)}`;
  const group = groupOf(context);
  const rows: Rows = {
    get: (table, id, key) => storage.get(group, table, id, key),
    header: () => undefined,
    config: () => undefined,
  };
  const metadataText = Buffer.from(JSON.stringify({ app: APP, user_id: user }));
  for (const { table, key, value } of original) {
    if (table === 'marked') continue;
    const config = table === 'config' && decoded(decodeConfig(value ?? undefined));
    const own = config ? encodeConfig({ ...config, metadataText }) : value;
    storage.put(group, { table, context, key, value: own });
  }
  for (const write of indexWrites(rows, context, null, { metadataText })) storage.put(group, write);
  // All marks are new, and a lookup of each would make LevelDB compact.
  const unmarked: Rows = {
    ...rows,
    get: (table, id, key) => (table === 'mark' ? undefined : rows.get(table, id, key)),
  };
  for (let seq = 2; seq <= 2 * TURNS; seq += 2) {
    const marks = [1, 2, 3].map((i) =>
      hash('sha256', `${user} ${seq} ${i}`, 'base64url').slice(0, 22),
    );
    for (const write of markWrites(unmarked, { context, seq }, marks)) storage.put(group, write);
  }
}

async function storeCopies(data: string, original: string, count: number): Promise<void> {
  const storage = await Storage.open(data);
  const rows = await rowsOf(storage, original);
  for (const [i, user] of usersOf('copy', count).entries()) {
    storeCopy(storage, user, rows);
    if (i % FILL_STEP === 0) await writeRows(storage);
  }
  await writeRows(storage);
  await indexRows(storage);
  await awaitCompactions();
  await storage.close();
}

/** The node has then built its filters, and LevelDB has ended its compactions. */
async function awaitIdle(node: RunningSubject): Promise<void> {
  for (
    let before = -1;
    sample(node.pids()).cpuSeconds - before > IDLE_SECONDS_MAX;
    await sleep(1000)
  ) {
    before = sample(node.pids()).cpuSeconds;
  }
}

async function measure(data: string, options: Options): Promise<Figures> {
  const { scratch, calls } = options;
  empty(scratch);
  const bytes = copyData(data, join(scratch, NODE));
  return withNode(nodeIn(scratch, options), async (node) => {
    const warmUp = usersOf('warm-up', Math.ceil(calls / TURNS));
    await inTurns(warmUp, WORKERS, (user) => talk(node, { user, length: 0, turns: TURNS }));
    await awaitIdle(node);
    const before = sample(node.pids());
    const users = usersOf('user', calls);
    await inTurns(users, WORKERS, (user) => talk(node, { user, length: 2 * TURNS, turns: 1 }));
    await awaitIdle(node);
    const after = sample(node.pids());
    for (const user of users.slice(0, 20)) await contextOf(node, { user, length: 2 * TURNS + 2 });
    return {
      callMs: ((after.cpuSeconds - before.cpuSeconds) * 1000) / calls,
      callKb: (after.writtenBytes - before.writtenBytes) / 1000 / calls,
      warmUpSeconds: before.cpuSeconds,
      databaseMb: bytes / 1e6,
    };
  });
}

function cellsOf(size: number, all: readonly Figures[]) {
  const names = Object.keys(COLUMNS) as (keyof Figures)[];
  const medians = names.map((name) => median(all.map((figures) => figures[name])));
  return [String(size), ...medians];
}

/** A table in markdown, with the medians of interleaved runs. */
export async function compareSizes(options: Options): Promise<string> {
  const { dir, sizes, calls, runs } = options;
  const measured = await filled(join(dir, `${calls}`), (to) => storeMeasured(to, options));
  const points: { size: number; data: string; all: Figures[] }[] = [];
  for (const size of sizes) {
    const { data } = await filled(join(dir, `${calls}-of-${size}`), async (to) => {
      copyData(measured.data, join(to, NODE));
      await storeCopies(join(to, NODE), measured.original, size - calls);
      return measured.original;
    });
    points.push({ size, data, all: [] });
  }
  for (let run = 1; run <= runs; run++) {
    for (const { size, data, all } of inOrderOf(run, points)) {
      all.push(await measure(data, options));
      console.error(`run ${run}: ${rowOf(cellsOf(size, all.slice(-1)))}`);
    }
  }
  const rows = points.map(({ size, all }) => cellsOf(size, all));
  return tableOf(['Conversations', ...Object.values(COLUMNS)], rows);
}
