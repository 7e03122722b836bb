/** Latency of a quiet tenant, alone and beside one at full throttle. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { Pool } from 'undici';
import { bearer, GuardedCluster, keyOf, said } from '../../test/access/setup.ts';
import { Latencies } from '../load/latencies.ts';
import { atRate } from '../load/loops.ts';
import { textOf } from '../load/text.ts';
import { LONG, WITH_FILE, withFile, type Job, type Served } from './loads.ts';

const P99_TIMES_MAX = 3;
const CONTEXTS = 20;
const CALLS_A_SECOND = 200;
const WARM_UP_MS = 10_000;
const LISTED = 2000;
/** The busy tenant stands for another machine, and must not take this one's cores. */
const IDLE_PRIORITY = ['--idle', '0'];
/** The node answers what the busy tenant left in its queues, and forgets its debts. */
const REST_MS = 5000;
/** All its clients connect at once, and it spends what it has saved up. */
const ONSET_MS = 2000;

const rights = ['read', 'write'];
const keys = { quiet: { tenant: 'quiet', rights }, busy: { tenant: 'busy', rights } };
const headers = { ...bearer(keyOf('quiet')), 'content-type': 'application/json' };

async function fill(cluster: GuardedCluster): Promise<void> {
  const busy = cluster.as(keyOf('busy'));
  const create = { token_budget: 1_000_000, policy: { strategy: 'manual' } };
  const turn = (i: number) => said(textOf(i, 440), { role: i % 2 === 0 ? 'user' : 'assistant' });
  const messages = Array.from({ length: 1000 }, (_, i) => turn(i));
  for (let i = 0; i < 4; i++)
    await busy('POST', `/contexts/${LONG}/messages`, { messages, create });
  await busy('POST', `/contexts/${WITH_FILE}/messages`, JSON.parse(String(withFile(0))));
  for (let from = 0; from < LISTED; from += 50) {
    await Promise.all(
      Array.from({ length: 50 }, (_, i) => busy('PUT', `/contexts/l${from + i}`, {})),
    );
  }
}

type Timings = { readonly [kind in 'appends' | 'windows']: Latencies } & { errors: number };
const newTimings = (): Timings => ({
  appends: new Latencies(),
  windows: new Latencies(),
  errors: 0,
});

/** Calls at a fixed rate, whatever the answers take. */
async function beQuiet(pool: Pool, forMs: number, timings = newTimings()): Promise<void> {
  const one = async (turn: number): Promise<void> => {
    const path = `/v1/contexts/c${(turn >> 1) % CONTEXTS}`;
    const body = JSON.stringify({ create: true, message: said(textOf(turn, 440)) });
    const start = performance.now();
    const answer = await (turn % 2 === 0
      ? pool.request({ method: 'POST', path: `${path}/messages`, headers, body })
      : pool.request({ method: 'GET', path: `${path}/context?for=openai`, headers }));
    await answer.body.dump();
    timings[turn % 2 === 0 ? 'appends' : 'windows'].add(performance.now() - start);
    if (answer.statusCode >= 300) timings.errors++;
  };
  await atRate({ perSecond: CALLS_A_SECOND, seconds: forMs / 1000 }, one);
}

/** Runs `work` from the first request of the busy tenant on, whose answers it adds to `served`. */
async function beside(job: Job, served: Served, work: () => Promise<void>): Promise<void> {
  const command = [process.execPath, join(import.meta.dirname, 'loads.ts'), JSON.stringify(job)];
  const child = spawn('chrt', [...IDLE_PRIORITY, ...command], { stdio: [0, 1, 2, 'ipc'] });
  try {
    await once(child, 'message');
    await work();
    child.send('report');
    for (const [name, [ok, refused]] of Object.entries(
      (await once(child, 'message'))[0] as Served,
    )) {
      served[name] = [(served[name]?.[0] ?? 0) + ok, (served[name]?.[1] ?? 0) + refused];
    }
  } finally {
    child.kill('SIGKILL');
  }
}

interface Options {
  readonly loads: readonly string[];
  readonly nodes: number;
  readonly rounds: number;
  readonly ms: number;
  readonly share: string | undefined;
}

/** Prints the figures, and resolves to whether they meet the goal. */
export async function besideBusy({ loads, nodes, rounds, ms, share }: Options): Promise<boolean> {
  const env = { FASTPACA_TENANT_LIMITS: share ? `busy.share=${share}` : '' };
  const cluster = await GuardedCluster.start(nodes, keys, { env });
  const pool = new Pool(cluster.url(), { connections: 32 });
  const job: Job = { url: cluster.url(), key: keyOf('busy'), loads };
  const [alone, onset, disturbed] = [newTimings(), newTimings(), newTimings()];
  const served: Served = {};
  try {
    await fill(cluster);
    // Warms up: the node compiles the code of each kind of call when it first runs it.
    await beside(job, {}, () => beQuiet(pool, WARM_UP_MS));
    for (let round = 0; round < rounds; round++) {
      await beQuiet(pool, REST_MS);
      await beQuiet(pool, ms, alone);
      await beside(job, served, () =>
        beQuiet(pool, ONSET_MS, onset).then(() => beQuiet(pool, ms, disturbed)),
      );
    }
  } finally {
    await pool.destroy();
    await cluster.stop();
  }
  return report({ alone, onset, disturbed }, served, (rounds * (ONSET_MS + ms)) / 1000);
}

function report(
  { alone, onset, disturbed }: Record<'alone' | 'onset' | 'disturbed', Timings>,
  served: Served,
  seconds: number,
): boolean {
  console.log('| p50 / p99 ms | Alone | Beside the busy one | p99, times | In its first 2 s |');
  console.log('|---|--:|--:|--:|--:|');
  let timesMax = 0;
  for (const kind of ['appends', 'windows'] as const) {
    const all = [alone, disturbed, onset].map((timings) => timings[kind].percentiles());
    const [a, b, first] = all.map((one) => `${one?.p50.toFixed(1)} / ${one?.p99.toFixed(1)}`);
    const times = (all[1]?.p99 ?? 0) / (all[0]?.p99 ?? 1);
    timesMax = Math.max(timesMax, times);
    console.log(`| ${kind} | ${a} | ${b} | ${times.toFixed(1)} | ${first} |`);
  }
  const errors = alone.errors + onset.errors + disturbed.errors;
  const rates = Object.entries(served).map(
    ([name, [ok, refused]]) =>
      `${name} ${(ok / seconds).toFixed(1)} (${(refused / seconds).toFixed(0)})`,
  );
  console.log(`\nErrors of the quiet tenant: ${errors}`);
  console.log(`Answers a second to the busy one (and refusals): ${rates.join(', ')}`);
  return errors === 0 && timesMax <= P99_TIMES_MAX;
}
