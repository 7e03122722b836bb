/**
 * Latency of a user's recent chats among many contexts, on three nodes.
 * `npm run bench -- find [--contexts 1000000] [--per-user 1000] [--requests 150] [--runs 6]`. Prints a table for docs/benchmarks.md: of
 * each query the run with the lowest median, because the first ones find cold caches.
 */
import { parseArgs } from 'node:util';
import { Agent, request } from 'undici';
import { ClusterProcesses } from '../test/support/processes.ts';
import { sampleProcesses } from './measure/proc.ts';
import { fill } from './find/fill.ts';

const { values } = parseArgs({ options: { contexts: { type: 'string', default: '1000000' }, 'per-user': { type: 'string', default: '1000' }, requests: { type: 'string', default: '150' }, runs: { type: 'string', default: '6' } } });
const contexts = Number(values.contexts);
const users = Math.round(contexts / Number(values['per-user']));
const requests = Number(values.requests);
const runs = Number(values.runs);

const QUERIES = {
  'recent chats of a user': (user: string) => `metadata.user_id=${user}&order=updated_at&limit=20`,
  'the same with their last messages': (user: string) => `metadata.user_id=${user}&order=updated_at&limit=20&include=last_message`,
  'two filters': (user: string) => `metadata.user_id=${user}&metadata.channel=mail&order=updated_at&limit=20`,
  'the same without a barrier (consistency=stale)': (user: string) => `metadata.user_id=${user}&order=updated_at&limit=20&consistency=stale`,
  'a user without chats': () => 'metadata.user_id=nobody&order=updated_at&limit=20',
  'by id, no filter': () => 'limit=20',
  'newest first, no filter': () => 'order=updated_at&limit=20',
};

/** Ascending latencies of single requests, and the CPU time of one. */
async function measure(url: (i: number) => string): Promise<{ latencies: readonly number[]; cpu: number }> {
  const latencies: number[] = [];
  const before = cpuSeconds();
  for (let i = 0; i < requests; i++) {
    const start = performance.now();
    const answer = await request(url(i), { dispatcher: agent });
    await answer.body.text();
    if (answer.statusCode !== 200) throw new Error(`answered ${answer.statusCode}`);
    latencies.push(performance.now() - start);
  }
  return { latencies: latencies.sort((a, b) => a - b), cpu: ((cpuSeconds() - before) * 1000) / requests };
}

const cluster = await ClusterProcesses.start(3, { FASTPACA_LOG_LEVEL: 'warn' });
const cpuSeconds = (): number => sampleProcesses(cluster.nodes.map(({ pid }) => pid))?.cpuSeconds ?? 0;
const agent = new Agent({ connections: 8 });
try {
  for (const node of cluster.nodes) await node.kill('SIGTERM');
  const started = performance.now();
  await fill(cluster.nodes.map(({ dir }) => dir), { contexts, users });
  console.log(`${contexts.toLocaleString('en')} contexts of ${users.toLocaleString('en')} users on three nodes, filled in ${((performance.now() - started) / 1000).toFixed(0)} s\n`);
  for (const node of cluster.nodes) node.start();
  await cluster.ready();
  await new Promise((resolve) => setTimeout(resolve, 5000));
  const best = new Map<string, readonly string[]>();
  for (let run = 0; run < runs; run++) {
    for (const [name, query] of Object.entries(QUERIES)) {
      const { latencies, cpu } = await measure((i) => `${cluster.node(i % 3).url}/v1/contexts?${query(`user-${(i * 7919 + run * 104_729) % users}`)}`);
      const at = (share: number): string => (latencies[Math.floor(latencies.length * share)] ?? 0).toFixed(1);
      const row = [at(0.5), at(0.95), at(0.99), cpu.toFixed(1)];
      if (Number(row[0]) < Number(best.get(name)?.[0] ?? Infinity)) best.set(name, row);
    }
  }
  console.log('| Query, one at a time | p50 ms | p95 ms | p99 ms | CPU ms, all nodes |\n|---|--:|--:|--:|--:|');
  for (const [name, row] of best) console.log(`| ${[name, ...row].join(' | ')} |`);
} finally {
  await agent.close();
  await cluster.stop();
}
