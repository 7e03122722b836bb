/** Latency of a quiet tenant, alone and beside one at full throttle. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { Pool } from 'undici';
import { bearer, GuardedCluster, keyOf, said } from '../../test/access/setup.ts';
import { Latencies } from '../load/latencies.ts';
import { atRate, warmUp } from '../load/loops.ts';
import { textOf } from '../load/text.ts';
import { printHead, printRow } from '../report/table.ts';
import { LONG, WITH_FILE, withFile, type Job, type Served } from './loads.ts';

const CONTEXTS = 20;
const CALLS_A_SECOND = 200;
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

/** Even turns append, and odd ones read the window. */
async function callQuietly(pool: Pool, turn: number, timings: Timings): Promise<void> {
  const path = `/v1/contexts/c${(turn >> 1) % CONTEXTS}`;
  const body = JSON.stringify({ create: true, message: said(textOf(turn, 440)) });
  const start = performance.now();
  const answer = await (turn % 2 === 0
    ? pool.request({ method: 'POST', path: `${path}/messages`, headers, body })
    : pool.request({ method: 'GET', path: `${path}/context?for=openai`, headers }));
  await answer.body.dump();
  timings[turn % 2 === 0 ? 'appends' : 'windows'].add(performance.now() - start);
  if (answer.statusCode >= 300) timings.errors++;
}

/** Calls at a fixed rate, whatever the answers take. */
function beQuiet(pool: Pool, forMs: number, timings = newTimings()): Promise<void> {
  const rate = { perSecond: CALLS_A_SECOND, seconds: forMs / 1000 };
  return atRate(rate, (turn) => callQuietly(pool, turn, timings));
}

/** Half of the time for each tenant's kinds of call. */
async function warmUpBoth(pool: Pool, job: Job, seconds: number): Promise<void> {
  const ignored = newTimings();
  await warmUp(seconds / 2, async (worker) => {
    await callQuietly(pool, 2 * worker, ignored);
    await callQuietly(pool, 2 * worker + 1, ignored);
  });
  await beside(job, {}, () => beQuiet(pool, (seconds * 1000) / 2));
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
  readonly seconds: number;
  readonly warmup: number;
  readonly share: number | undefined;
}

/** Prints the figures. Throws if a call of the quiet tenant failed. */
export async function besideBusy(options: Options): Promise<void> {
  const { loads, nodes, rounds, share } = options;
  const ms = options.seconds * 1000;
  const env = { FASTPACA_TENANT_LIMITS: share ? `busy.share=${share}` : '' };
  const cluster = await GuardedCluster.start(nodes, keys, { env });
  const pool = new Pool(cluster.url(), { connections: 32 });
  const job: Job = { url: cluster.url(), key: keyOf('busy'), loads };
  const [alone, onset, disturbed] = [newTimings(), newTimings(), newTimings()];
  const served: Served = {};
  try {
    await fill(cluster);
    await warmUpBoth(pool, job, options.warmup);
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
  report({ alone, onset, disturbed }, served, (rounds * (ONSET_MS + ms)) / 1000);
}

function report(
  { alone, onset, disturbed }: Record<'alone' | 'onset' | 'disturbed', Timings>,
  served: Served,
  seconds: number,
): void {
  printHead('p50 / p99 ms', 'Alone', 'Beside the busy one', 'p99, times', 'In its first 2 s');
  for (const kind of ['appends', 'windows'] as const) {
    const all = [alone, disturbed, onset].map((timings) => timings[kind].percentiles());
    const [a, b, first] = all.map((one) => `${one?.p50.toFixed(1)} / ${one?.p99.toFixed(1)}`);
    const times = (all[1]?.p99 ?? 0) / (all[0]?.p99 ?? 1);
    printRow(kind, a, b, times, first);
  }
  const errors = alone.errors + onset.errors + disturbed.errors;
  const rates = Object.entries(served).map(
    ([name, [ok, refused]]) =>
      `${name} ${(ok / seconds).toFixed(1)} (${(refused / seconds).toFixed(0)})`,
  );
  console.log(`\nAnswers a second to the busy one (and refusals): ${rates.join(', ')}`);
  if (errors > 0) throw new Error(`${errors} calls of the quiet tenant failed`);
}
