/**
 * People online: what their streams and feeds cost three nodes, and how they return when a node
 * goes. Each run has a new cluster. bench/README.md describes the method.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { call, ClusterProcesses, type NodeProcess } from '../../test/support/processes.ts';
import { flag, positive, whole } from '../flags.ts';
import { timed } from '../load/latencies.ts';
import { sample } from '../measure/data-directory.ts';
import { residentMegabytes } from '../measure/resident.ts';
import { Crowd } from '../online/crowd.ts';
import { KINDS, SIGN_IN } from '../online/people.ts';
import { startProgram, temporary } from '../program.ts';
import { withRange } from '../report/range.ts';
import { figure, tableOf } from '../report/table.ts';

const { people, runs, seconds } = startProgram('online', {
  people: flag(whole, '10000', 'people, each with a stream and a feed'),
  runs: flag(whole, '3', 'runs'),
  seconds: flag(positive, '10', 'seconds of each measurement, and of the rest before it'),
});

/** SIGUSR2 makes a node collect its garbage, which would hide the memory of the readers. */
const NODE_OPTIONS = "--expose-gc --import data:text/javascript,process.on('SIGUSR2',()=>gc())";
const HEAP_READINGS = 5;

/** One value for each run, by label. */
const figures = new Map<string, number[]>();
/** Sums over all runs, by label. */
const faults = new Map<string, number>();

function record(label: string, value: number): void {
  console.error(`${label}: ${figure(value)}`);
  figures.set(label, [...(figures.get(label) ?? []), value]);
}

function addFaults(label: string, count: number): void {
  faults.set(label, (faults.get(label) ?? 0) + count);
}

/** Live objects of a node: the least of several readings, since some include new garbage. */
async function heapKib({ pid, url }: NodeProcess): Promise<number> {
  const authorization = `Bearer ${SIGN_IN.FASTPACA_API_KEY}`;
  const readings: number[] = [];
  while (readings.length < HEAP_READINGS) {
    process.kill(pid, 'SIGUSR2');
    // The node may answer one call before it handles the signal.
    await call(`${url}/health/ready`);
    const { text } = await call(`${url}/metrics`, 'GET', undefined, { authorization });
    readings.push(Number(/^nodejs_heap_size_used_bytes\S* (\d+)/m.exec(text)?.[1]));
  }
  return Math.min(...readings) / 1024;
}

/** Sums over the nodes, while nobody writes. The heap is in KiB. */
async function measureIdle({ nodes }: ClusterProcesses) {
  const pids = nodes.map(({ pid }) => pid);
  await sleep(seconds * 1000);
  const before = sample(pids).cpuSeconds;
  const ms = await timed(() => sleep(seconds * 1000));
  const cores = (sample(pids).cpuSeconds - before) / (ms / 1000);
  const heaps = await Promise.all(nodes.map(heapKib));
  return { cores, heap: heaps.reduce((sum, kib) => sum + kib) };
}

/** Returns the p99 of the appends during `work`. */
async function appendDuring(crowd: Crowd, work: () => Promise<unknown>): Promise<number> {
  const stop = crowd.startAppends();
  await work();
  const { latencies, errors } = await stop();
  if (errors.length > 0) console.error(errors[0]);
  addFaults('Failed appends', errors.length);
  return latencies.percentiles()?.p99 ?? NaN;
}

async function measureCosts(cluster: ClusterProcesses, crowd: Crowd): Promise<void> {
  const nobody = await measureIdle(cluster);
  await crowd.open('stream');
  const streams = await measureIdle(cluster);
  record('Idle cores, streams alone', streams.cores);
  record('A stream: heap, KiB', (streams.heap - nobody.heap) / people);
  await crowd.open('feed');
  const feeds = await measureIdle(cluster);
  record('Idle cores, streams and feeds', feeds.cores);
  record('A feed: heap, KiB', (feeds.heap - streams.heap) / people);
  const resident = cluster.nodes.map(({ pid }) => residentMegabytes(pid, 'RssAnon'));
  record("A node's memory, MiB", Math.max(...resident));
  // Warms up the nodes, which have not counted a token yet.
  await appendDuring(crowd, () => sleep(seconds * 1000));
  record('Append: p99, ms', await appendDuring(crowd, () => sleep(seconds * 1000)));
}

/** Stops the first node, and measures from the signal. */
async function measureReturn(cluster: ClusterProcesses, crowd: Crowd, signal: NodeJS.Signals) {
  const p99 = await appendDuring(crowd, async () => {
    const [ms] = await Promise.all([timed(() => crowd.untilBack(0)), cluster.node(0).kill(signal)]);
    record(`${signal}: all readers back, s`, ms / 1000);
  });
  record(`${signal}: append p99, ms`, p99);
}

async function run(cluster: ClusterProcesses): Promise<void> {
  const urls = cluster.nodes.map(({ url }) => url);
  await using crowd = await Crowd.create(urls, people);
  await measureCosts(cluster, crowd);
  await measureReturn(cluster, crowd, 'SIGKILL');
  // Before any reader moves again, since a new connection could fetch a frame that was lost.
  const afterKill = await crowd.faults();
  await cluster.node(0).startReady();
  for (const kind of KINDS) await crowd.open(kind);
  // Leaders return to the node meanwhile.
  await sleep(seconds * 1000);
  await measureReturn(cluster, crowd, 'SIGTERM');
  const { lost, repeated } = await crowd.faults();
  addFaults('Lost frames', Math.max(afterKill.lost, lost));
  addFaults('Repeated frames', repeated);
}

for (let i = 1; i <= runs; i++) {
  console.error(`Run ${i} of ${runs}`);
  const cluster = await ClusterProcesses.start(3, { ...SIGN_IN, NODE_OPTIONS });
  temporary(cluster.dir);
  // After a signal, no `finally` runs.
  process.prependListener('exit', () => void cluster.stop());
  await run(cluster).finally(() => cluster.stop());
}
const rows = [
  ...[...figures].map(([label, values]) => [label, withRange(values)]),
  ...[...faults].map(([label, count]) => [label, String(count)]),
];
console.log(tableOf(['Figure', 'Measured'], rows));
if ([...faults.values()].some((count) => count > 0)) process.exitCode = 1;
