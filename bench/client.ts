/**
 * Appends of the JavaScript client to three nodes, with and without routing to leaders.
 * `npx node bench/client.ts [--writers 48] [--seconds 5] [--runs 5]`. Prints the medians.
 */
import { parseArgs } from 'node:util';
import { createClient, type Client } from '../sdk/src/index.ts';
import { ClusterProcesses } from '../test/e2e/processes.ts';
import { sampleProcesses } from './measure/proc.ts';

const CONTEXTS = 1000;
const MESSAGE = { role: 'user', content: 'Where is my order now? '.repeat(19) };

const { values } = parseArgs({
  options: {
    writers: { type: 'string', default: '48' },
    seconds: { type: 'string', default: '5' },
    runs: { type: 'string', default: '5' },
  },
});
for (const [name, value] of Object.entries(values)) {
  if (!/^[1-9]\d*$/.test(value)) throw new Error(`--${name} is ${value}. Pass a positive integer.`);
}

const cluster = await ClusterProcesses.start(3, { FASTPACA_LOG_LEVEL: 'warn' });
const urls = cluster.nodes.map(({ url }) => url);
const cpuOf = (pids: number[]): number => sampleProcesses(pids)?.cpuSeconds ?? Number.NaN;
const cpuSeconds = (): number[] => [cluster.nodes.map(({ pid }) => pid), [process.pid]].map(cpuOf);

/** Appends a second, then CPU microseconds of one append on the nodes and in the clients. */
async function measure(clients: readonly Client[]): Promise<number[]> {
  const [start, before] = [performance.now(), cpuSeconds()];
  let appends = 0;
  await Promise.all(Array.from({ length: Number(values.writers) }, async (_, i) => {
    while (performance.now() - start < Number(values.seconds) * 1000) {
      await clients[i % clients.length]?.context(`chat-${appends++ % CONTEXTS}`).append(MESSAGE);
    }
  }));
  const cpu = cpuSeconds().map((seconds, i) => ((seconds - (before[i] ?? 0)) * 1e6) / appends);
  return [(appends * 1000) / (performance.now() - start), ...cpu];
}

function medianAndRange(figures: readonly number[]): string {
  const sorted = figures.map(Math.round).toSorted((a, b) => a - b);
  return `${sorted[Math.floor(sorted.length / 2)]} (${sorted[0]} to ${sorted.at(-1)})`;
}

try {
  const subjects = [
    { name: 'evenly to all nodes', clients: urls.map((baseUrl) => createClient({ baseUrl })) },
    { name: 'to the leader', clients: [createClient({ baseUrl: urls })] },
  ].map(({ name, clients }) => ({ name, clients, runs: [] as number[][] }));
  // Warm-up.
  for (const { clients } of [...subjects, ...subjects]) await measure(clients);
  for (let run = 0; run < Number(values.runs); run++) {
    const order = run % 2 === 0 ? subjects : subjects.toReversed();
    for (const { clients, runs } of order) runs.push(await measure(clients));
  }
  console.log('| Appends go | /s | CPU µs each, nodes | CPU µs each, client |\n|---|--:|--:|--:|');
  for (const { name, runs } of subjects) {
    const cells = [0, 1, 2].map((column) => medianAndRange(runs.map((run) => run[column] ?? 0)));
    console.log(`| ${[name, ...cells].join(' | ')} |`);
  }
} finally {
  await cluster.stop();
}
