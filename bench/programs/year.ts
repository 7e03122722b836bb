/**
 * One node with a year of cold conversations, and a real Postgres. Linux only.
 *
 * `--from CHECKOUT` instead upgrades a node of 0.1.0, whose conversations are hot.
 * Either way the first start builds the indexes while it serves.
 */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inTurns } from '../../src/base/in-turns.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { until } from '../../test/support/processes.ts';
import { turns } from '../applications/fastpaca.ts';
import { atLeast, checkout, flag, listOf, optional, WARMUP, whole } from '../flags.ts';
import { timed } from '../load/latencies.ts';
import { warmUpWith } from '../load/loops.ts';
import { sample, withNode } from '../measure/data-directory.ts';
import { residentMegabytes } from '../measure/resident.ts';
import { startProgram, temporary } from '../program.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';
import { fillYear } from '../year/fill.ts';

const MESSAGES = 40;
const WORKERS = 16;
const TURNS_PER_CONVERSATION = 10;
/** Conversations that really become cold, and as many that stay hot. */
const SAMPLES = 21;
/** A node logs no smaller build. */
const CONTEXTS_MIN = 1000;
const NEWEST_PAGE = '/contexts?metadata.app=shop&order=last_message_at&limit=50';
const BILL = '/costs?by=day&limit=1000';

type Figures = Record<string, number>;

const {
  contexts: sizes,
  turns: turnCount,
  starts,
  warmup,
  from,
} = startProgram('year', {
  contexts: flag(listOf(atLeast(CONTEXTS_MIN)), '100000,1000000', 'stored conversations'),
  turns: flag(whole, '3000', 'measured turns'),
  starts: flag(whole, '5', 'starts after which the first listing is timed'),
  warmup: WARMUP,
  from: optional(checkout, 'checkout of 0.1.0 (e20d908), whose node is upgraded'),
});

function idsOf(prefix: string, length = SAMPLES): string[] {
  return Array.from({ length }, (_, i) => `${prefix}-${i}`);
}

function applicationOf({ urls }: RunningSubject) {
  return turns({ urls, workers: WORKERS, root: HERE, messageBytes: 200 });
}

async function create(node: RunningSubject, ids: readonly string[]): Promise<void> {
  const application = await applicationOf(node);
  await inTurns(ids, WORKERS, async (id) => void (await application.fill(id, MESSAGES, 0)));
}

async function get({ urls }: RunningSubject, path: string): Promise<string> {
  const response = await fetch(`${urls[0]}/v1${path}`);
  const text = await response.text();
  assert.ok(response.ok, `${path} answered ${response.status}: ${text}`);
  return text;
}

async function medianMs(items: readonly string[], work: (item: string) => Promise<unknown>) {
  const times: number[] = [];
  for (const item of items) times.push(await timed(() => work(item)));
  return median(times) ?? NaN;
}

/** Prints figures at once, so that an interrupted run keeps them. */
function noted(figures: Figures): Figures {
  for (const [title, value] of Object.entries(figures)) progress(`${title}: ${value.toFixed(1)}`);
  return figures;
}

function progress(text: string): void {
  console.error(`${process.uptime().toFixed(0).padStart(4)} s  ${text}`);
}

/** Any failed turn ends the benchmark. */
async function whileBuilding(node: RunningSubject, directory: string): Promise<Figures> {
  const start = performance.now();
  await create(node, [...idsOf('hot'), 'busy']);
  const application = await applicationOf(node);
  const times: number[] = [];
  do {
    times.push(await timed(() => application.perform('busy', 0)));
    await sleep(100);
  } while (!fs.readFileSync(join(directory, 'node-1.log'), 'utf8').includes('indexes_built'));
  return noted({
    'Build of the indexes, s': (performance.now() - start) / 1000,
    'Turn during the build: median, ms': median(times) ?? NaN,
    'Turn during the build: slowest, ms': Math.max(...times),
  });
}

async function firstPages(options: ReturnType<typeof optionsOf>): Promise<Figures> {
  const times: number[] = [];
  while (times.length < starts)
    times.push(await withNode(options, (node) => timed(() => get(node, NEWEST_PAGE))));
  return noted({
    "An application's newest page after a start: median, ms": median(times) ?? NaN,
    "An application's newest page after a start: slowest, ms": Math.max(...times),
  });
}

async function afterStart(node: RunningSubject, count: number): Promise<Figures> {
  const repeated = (path: string) => medianMs([path, path, path], () => get(node, path));
  const figures = {
    'The same page later, ms': await repeated(NEWEST_PAGE),
    'Bill of all time by day after a start, ms': await timed(() => get(node, BILL)),
    'The same bill later, ms': await repeated(BILL),
  };
  assert.equal(JSON.parse(await get(node, BILL)).total.calls, count);
  assert.equal(JSON.parse(await get(node, NEWEST_PAGE)).contexts.length, 50);
  return noted(figures);
}

async function turnCosts(node: RunningSubject): Promise<Figures> {
  const application = await applicationOf(node);
  await warmUpWith(application, MESSAGES, warmup);
  const ids = idsOf('turns', Math.ceil(turnCount / TURNS_PER_CONVERSATION));
  await create(node, ids);
  const round = () => inTurns(ids, WORKERS, async (id) => void (await application.perform(id, 0)));
  await round();
  const before = sample(node.pids());
  for (let i = 0; i < TURNS_PER_CONVERSATION; i++) await round();
  const cpuMs = (sample(node.pids()).cpuSeconds - before.cpuSeconds) * 1000;
  const first = async (id: string) => assert.equal(await application.perform(id, 0), MESSAGES + 1);
  return noted({
    'CPU of a turn, ms': cpuMs / (ids.length * TURNS_PER_CONVERSATION),
    'First turn in a hot conversation, ms': await medianMs(idsOf('hot'), first),
    'First turn in a cold conversation, ms': await medianMs(idsOf('cold'), first),
    'Allocated memory, MiB': residentMegabytes(node.pids()[0], 'RssAnon'),
  });
}

function optionsOf(directory: string, env: Record<string, string> = {}) {
  const logged = { FASTPACA_LOG_LEVEL: 'info', ...env };
  return { root: HERE, directory, env: logged, profileDirectory: null };
}

async function measureYear(directory: string, count: number): Promise<Figures> {
  const postgres = await PostgresServer.start();
  const archive = { FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: postgres.url };
  const coolingAfter = (ms: number) =>
    optionsOf(directory, { ...archive, FASTPACA_COLD_AFTER_MS: `${ms}` });
  try {
    await withNode(coolingAfter(1000), async (node) => {
      await create(node, idsOf('cold'));
      const coldCount = async (): Promise<number> => {
        const metrics = await (await fetch(`${node.urls[0]}/metrics`)).text();
        return Number(/^fastpaca_contexts_cold (\d+)$/m.exec(metrics)?.[1]);
      };
      // The application has one more, for its probe.
      await until('all are cold', async () => (await coldCount()) > SAMPLES, 60_000);
    });
    await fillYear(join(directory, 'node-1'), count, 'cold');
    progress(`${count} conversations are stored`);
    const options = coolingAfter(3_600_000);
    const build = await withNode(options, (node) => whileBuilding(node, directory));
    const pages = await firstPages(options);
    return await withNode(options, async (node) => ({
      ...pages,
      ...(await afterStart(node, count)),
      ...(await turnCosts(node)),
      ...build,
    }));
  } finally {
    await postgres.remove();
  }
}

async function measureUpgrade(directory: string, count: number, root: string): Promise<Figures> {
  const options = optionsOf(directory);
  const newest = '/contexts?prefix=shop-&order=created_at&limit=50';
  const answers = async (node: RunningSubject) => ({
    page: JSON.parse(await get(node, newest)).contexts,
    bill: JSON.parse(await get(node, BILL)).rows,
  });
  await withNode({ ...options, root }, (node) => create(node, ['first']));
  await fillYear(join(directory, 'node-1'), count, 'released');
  progress(`${count} conversations are stored`);
  const released = await withNode({ ...options, root }, answers);
  const compare = async (node: RunningSubject) => assert.deepEqual(await answers(node), released);
  const build = await withNode(options, async (node) => {
    const [figures, ms] = await Promise.all([
      whileBuilding(node, directory),
      timed(() => compare(node)),
    ]);
    await compare(node);
    return { ...figures, ...noted({ 'A page and the bill during the build, s': ms / 1000 }) };
  });
  const pages = await firstPages(options);
  return { ...build, ...pages, ...(await withNode(options, (node) => afterStart(node, count))) };
}

const dir = temporary();
const columns: Figures[] = [];
for (const count of sizes) {
  const directory = fs.mkdtempSync(join(dir, 'run-'));
  if (from === undefined) columns.push(await measureYear(directory, count));
  else columns.push(await measureUpgrade(directory, count, from));
  fs.rmSync(directory, { recursive: true });
}
printHead('Conversations', ...sizes.map(String));
for (const title of Object.keys(columns[0] ?? {})) {
  printRow(title, ...columns.map((figures) => figures[title]));
}
