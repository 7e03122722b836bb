/**
 * Turns that new clusters serve in their first seconds, in this checkout and in an older one.
 * One warm client, that of the older checkout, calls both, so only the nodes differ.
 */
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { inTurns } from '../../src/base/in-turns.ts';
import { turns } from '../applications/fastpaca.ts';
import { checkout, flag, optional, positive, whole } from '../flags.ts';
import { MESSAGE_BYTES } from '../gateway/model.ts';
import { closedLoop } from '../load/loops.ts';
import { withNodes } from '../measure/data-directory.ts';
import { startProgram, temporary } from '../program.ts';
import { ratiosOf, withRange } from '../report/range.ts';
import { printHead, printRow } from '../report/table.ts';
import { inOrderOf } from '../runner.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const WORKERS = 32;
/** Two conversations for each worker. Creating more would warm the nodes. */
const PLANS = Array.from({ length: WORKERS }, (_, i) => [`first-${i}`, `second-${i}`]);
/** They fill a window, so the turns of a faster cluster grow no larger. */
const MESSAGES = 100;
const COLUMN_SECONDS = 10;

const options = startProgram('cold', {
  against: optional(checkout, 'older checkout to compare with'),
  nodes: flag(whole, '3', 'nodes of the store'),
  runs: flag(whole, '10', 'interleaved runs'),
  seconds: flag(positive, '10', `length of each, with a column for every ${COLUMN_SECONDS}`),
  warmup: flag(positive, '8', "seconds of each checkout's unmeasured run, which warms the client"),
});

function columnsOf(seconds: number): string[] {
  return Array.from({ length: Math.ceil(seconds / COLUMN_SECONDS) }, (_, i) => {
    return `Turns, ${i * COLUMN_SECONDS} to ${Math.min((i + 1) * COLUMN_SECONDS, seconds)} s`;
  });
}

/** Returns the turns that ended in the time of each column. */
async function countTurns({ urls }: RunningSubject, seconds: number): Promise<number[]> {
  const root = options.against ?? HERE;
  const application = await turns({ urls, root, workers: WORKERS, messageBytes: MESSAGE_BYTES });
  await inTurns(PLANS.flat(), WORKERS, async (id) => {
    await application.fill(id, MESSAGES, 0);
  });
  const counts = columnsOf(seconds).map(() => 0);
  const start = performance.now();
  const elapsed = (): number => (performance.now() - start) / 1000;
  const loop = { plans: PLANS, isOver: () => elapsed() >= seconds };
  const { errors } = await closedLoop(loop, async (id, worker) => {
    await application.perform(id, worker);
    const now = elapsed();
    const column = Math.floor(now / COLUMN_SECONDS);
    if (now < seconds) counts[column] = (counts[column] ?? 0) + 1;
  });
  assert.deepEqual(errors, []);
  return counts;
}

async function measure(root: string, seconds: number): Promise<number[]> {
  const directory = temporary();
  const cluster = { root, directory, nodes: options.nodes, env: {}, profileDirectory: null };
  const counts = await withNodes(cluster, (nodes) => countTurns(nodes, seconds));
  rmSync(directory, { recursive: true });
  return counts;
}

function subjectOf(name: string, root: string) {
  return { name, root, runs: [] as number[][] };
}

const own = subjectOf('this', HERE);
const older = options.against === undefined ? null : subjectOf(options.against, options.against);
const subjects = older === null ? [own] : [older, own];
// Also fills each checkout's cache of compiled code.
for (const { root } of subjects) await measure(root, options.warmup);
for (let run = 1; run <= options.runs; run++) {
  for (const { name, root, runs } of inOrderOf(run, subjects)) {
    const counts = await measure(root, options.seconds);
    runs.push(counts);
    console.error(`run ${run}: ${name}: ${counts.join(', ')} turns`);
  }
}

const columns = columnsOf(options.seconds);
const byColumn = ({ runs }: typeof own) => columns.map((_, i) => runs.map((run) => run[i] ?? NaN));
printHead('Checkout', ...columns);
for (const subject of subjects) printRow(subject.name, ...byColumn(subject).map(withRange));
if (older !== null) {
  const ratios = byColumn(own).map((counts, i) => ratiosOf(counts, byColumn(older)[i]));
  printRow('Ratio', ...ratios.map(withRange));
}
