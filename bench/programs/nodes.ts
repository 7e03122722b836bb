/**
 * CPU time that a turn takes on the busiest node, in clusters of several sizes. That node bounds a
 * cluster whose nodes have their own machines. All clusters stay up and take turns. Linux only.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { GROUP_COUNT } from '../../src/base/constants.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { inTurns } from '../../src/base/in-turns.ts';
import { call, until, type ClusterView } from '../../test/support/processes.ts';
import { turns } from '../applications/fastpaca.ts';
import { TURN_MESSAGES } from '../applications/workload.ts';
import { atLeast, flag, listOf, optional, positive, PROFILE, whole } from '../flags.ts';
import { MESSAGE_BYTES } from '../gateway/model.ts';
import { atRate, closedLoop } from '../load/loops.ts';
import { cpuMsAbove, startMeter, type Usage } from '../measure/node-usage.ts';
import { startProgram, temporary } from '../program.ts';
import { mean, ratiosOf, withRange } from '../report/range.ts';
import { printHead, printRow, rowOf } from '../report/table.ts';
import { inOrderOf } from '../runner.ts';
import { fastpaca, HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const WORKERS = 32;
/** They fill a window, so a longer warm-up does not make the turns larger. */
const MESSAGES = 100;
/** Conversations differ by up to so many turns, so that their windows are not cut together. */
const STAGGER_TURNS = 10;
const SETTLE_MS = 180_000;

const options = startProgram('nodes', {
  nodes: flag(listOf(whole), '3,6,12', 'nodes of each cluster'),
  rate: flag(positive, '100', 'turns a second, at every size'),
  clients: optional(whole, 'callers that never pause, instead of --rate'),
  contexts: flag(whole, '512', 'conversations, spread evenly over the groups'),
  warmup: flag(atLeast(0), '1500', 'unmeasured turns for each node'),
  runs: flag(whole, '10', 'interleaved runs'),
  seconds: flag(positive, '10', 'length of each, and of the idle measurement'),
  profile: PROFILE,
});

interface Cluster extends RunningSubject {
  /** Plays a turn in the next conversation. */
  readonly turn: () => Promise<void>;
}

/** Counts by node, without the group of the topology. */
interface Placement {
  readonly replicas: readonly number[];
  readonly leaders: readonly number[];
  readonly isChanging: boolean;
}

interface Run extends Usage {
  readonly turns: number;
  /** At the run's end. */
  readonly placement: Placement;
}

interface Point {
  readonly cluster: Cluster;
  readonly idle: Usage;
  readonly runs: Run[];
}

/** With few random ids, chance would decide which node is the busiest. */
function idOf(index: number): string {
  for (let attempt = 0; ; attempt++) {
    const id = `turn-${index}-${attempt}`;
    if (groupOf(id) === index % GROUP_COUNT) return id;
  }
}

async function placementOf({ urls }: RunningSubject): Promise<Placement> {
  const view: ClusterView = JSON.parse((await call(`${urls[0]}/v1/cluster`)).text);
  const groups = view.groups.filter(({ id }) => id < GROUP_COUNT);
  return {
    replicas: view.nodes.map(
      ({ id }) => groups.filter(({ replicas }) => replicas.includes(id)).length,
    ),
    leaders: view.nodes.map(({ id }) => groups.filter(({ leader }) => leader === id).length),
    isChanging: view.moves.length > 0 || groups.some(({ leader }) => leader === null),
  };
}

async function settle(cluster: RunningSubject): Promise<void> {
  const isSettled = async (): Promise<boolean> => {
    const { leaders, isChanging } = await placementOf(cluster);
    return !isChanging && Math.max(...leaders) - Math.min(...leaders) <= 1;
  };
  const state = async (): Promise<string> => JSON.stringify(await placementOf(cluster));
  await until('replicas and leaders to settle', isSettled, SETTLE_MS, state);
}

async function startWarm(nodes: number): Promise<Cluster> {
  const profileDirectory = options.profile === undefined ? null : join(options.profile, `${nodes}`);
  const started = await fastpaca().start({
    nodes,
    directory: temporary(),
    env: {},
    profileDirectory,
  });
  const running = started ?? assert.fail('this checkout has no server');
  await settle(running);
  const connection = { root: HERE, workers: WORKERS, messageBytes: MESSAGE_BYTES };
  const application = await turns({ ...connection, urls: running.urls });
  const ids = Array.from({ length: options.contexts }, (_, i) => idOf(i));
  await inTurns(ids, WORKERS, async (id, i) => {
    await application.fill(id, MESSAGES + (i % STAGGER_TURNS) * TURN_MESSAGES, 0);
  });
  let next = 0;
  const turn = async (): Promise<void> => {
    await application.perform(ids[next++ % ids.length] ?? '', 0);
  };
  await inTurns(Array.from({ length: options.warmup * nodes }), WORKERS, turn);
  console.error(`${process.uptime().toFixed(0)} s: ${nodes} nodes are warm`);
  return { ...running, turn };
}

async function load(turn: () => Promise<void>): Promise<void> {
  const { clients, rate, seconds } = options;
  if (clients === undefined) return atRate({ perSecond: rate, seconds }, turn);
  const end = performance.now() + seconds * 1000;
  const plans = Array.from({ length: clients }, () => [null]);
  const { errors } = await closedLoop({ plans, isOver: () => performance.now() > end }, turn);
  assert.deepEqual(errors, []);
}

async function measure(cluster: Cluster): Promise<Run> {
  await settle(cluster);
  const usage = startMeter(cluster);
  let count = 0;
  await load(async () => {
    await cluster.turn();
    count++;
  });
  return { ...usage(), turns: count, placement: await placementOf(cluster) };
}

function busiestMs({ runs }: Point): number[] {
  return runs.map((run) => Math.max(...run.cpuMs) / run.turns);
}

function busiestMsAboveIdle({ runs, idle }: Point): number[] {
  return runs.map((run) => Math.max(...cpuMsAbove(idle, run)) / run.turns);
}

function extremesOf({ runs }: Point, field: 'replicas' | 'leaders'): string {
  const counts = runs.flatMap(({ placement }) => placement[field]);
  return `${Math.min(...counts)} to ${Math.max(...counts)}`;
}

const COLUMNS = [
  'Nodes',
  'Replicas on a node',
  'Leaders on a node',
  'Turns/s',
  'Mean node, ms a turn',
  'Busiest node, ms a turn',
  'To the size before',
  'Idle node, ms a second',
  'Busiest less idle, ms a turn',
  'To the size before',
];

function cellsOf(point: Point, previous?: Point) {
  const { cluster, idle, runs } = point;
  const withRatio = (valuesOf: (one: Point) => number[]): string[] => [
    withRange(valuesOf(point)),
    withRange(ratiosOf(valuesOf(point), previous && valuesOf(previous))),
  ];
  return [
    String(cluster.urls.length),
    extremesOf(point, 'replicas'),
    extremesOf(point, 'leaders'),
    withRange(runs.map((run) => run.turns / run.seconds)),
    withRange(runs.map((run) => mean(run.cpuMs) / run.turns)),
    ...withRatio(busiestMs),
    mean(idle.cpuMs) / idle.seconds,
    ...withRatio(busiestMsAboveIdle),
  ];
}

const clusters: Cluster[] = [];
for (const nodes of options.nodes) clusters.push(await startWarm(nodes));
// The indexes follow the warm-up meanwhile.
await sleep(options.seconds * 1000);
const meters = clusters.map((cluster) => ({ cluster, usage: startMeter(cluster) }));
await sleep(options.seconds * 1000);
const points = meters.map(({ cluster, usage }): Point => ({ cluster, idle: usage(), runs: [] }));
for (let run = 1; run <= options.runs; run++) {
  for (const point of inOrderOf(run, points)) {
    point.runs.push(await measure(point.cluster));
    console.error(`run ${run}: ${rowOf(cellsOf({ ...point, runs: point.runs.slice(-1) }))}`);
  }
}
printHead(...COLUMNS);
for (const [i, point] of points.entries()) printRow(...cellsOf(point, points[i - 1]));
for (const cluster of clusters) await cluster.stop();
