/**
 * Latency of one tenant's appends and window reads, alone and beside a tenant at full throttle.
 * `npm run bench:tenants -- [--loads appends,bodies] [--seconds 20] [--rounds 3] [--nodes 1]
 * [--share 10]`. Linux only.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Pool } from 'undici';
import { bearer, GuardedCluster, keyOf, said } from '../test/access/setup.ts';
import { Latencies } from './load/latencies.ts';
import { textOf } from './load/text.ts';
import { LOADS, LONG, WITH_FILE, withFile, type Job, type Served } from './tenants/loads.ts';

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

const { values } = parseArgs({
  options: {
    loads: { type: 'string', default: Object.keys(LOADS).join() },
    seconds: { type: 'string', default: '20' },
    rounds: { type: 'string', default: '3' },
    nodes: { type: 'string', default: '1' },
    share: { type: 'string' },
  },
});
const loads = values.loads.split(',');
const unknown = loads.find((name) => !Object.hasOwn(LOADS, name));
if (unknown !== undefined) throw new Error(`--loads: ${unknown} is none of ${Object.keys(LOADS)}`);
const ms = Number(values.seconds) * 1000;

const rights = ['read', 'write'];
const keys = { quiet: { tenant: 'quiet', rights }, busy: { tenant: 'busy', rights } };
const env = { FASTPACA_TENANT_LIMITS: values.share ? `busy.share=${values.share}` : '' };
const cluster = await GuardedCluster.start(Number(values.nodes), keys, { env });
const pool = new Pool(cluster.url(), { connections: 32 });
const headers = { ...bearer(keyOf('quiet')), 'content-type': 'application/json' };

async function fill(): Promise<void> {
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
async function beQuiet(forMs: number, timings = newTimings()): Promise<void> {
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
  const calls: Promise<void>[] = [];
  for (const start = performance.now(); performance.now() < start + forMs; await pause(1)) {
    const due = ((performance.now() - start) * CALLS_A_SECOND) / 1000;
    while (calls.length < due) calls.push(one(calls.length));
  }
  await Promise.all(calls);
}

/** Runs `work` from the first request of the busy tenant on, whose answers it adds to `served`. */
async function beside(served: Served, work: () => Promise<void>): Promise<void> {
  const job: Job = { url: cluster.url(), key: keyOf('busy'), loads };
  const command = [
    process.execPath,
    join(import.meta.dirname, 'tenants/loads.ts'),
    JSON.stringify(job),
  ];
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

const [alone, onset, disturbed] = [newTimings(), newTimings(), newTimings()];
const served: Served = {};
try {
  await fill();
  // Warms up: the node compiles the code of each kind of call when it first runs it.
  await beside({}, () => beQuiet(WARM_UP_MS));
  for (let round = 0; round < Number(values.rounds); round++) {
    await beQuiet(REST_MS);
    await beQuiet(ms, alone);
    await beside(served, () => beQuiet(ONSET_MS, onset).then(() => beQuiet(ms, disturbed)));
  }
} finally {
  await pool.destroy();
  await cluster.stop();
}

console.log('| p50 / p99 ms | Alone | Beside the busy one | p99, times | In its first 2 s |');
console.log('|---|--:|--:|--:|--:|');
for (const kind of ['appends', 'windows'] as const) {
  const all = [alone, disturbed, onset].map((timings) => timings[kind].percentiles());
  const [a, b, first] = all.map((one) => `${one?.p50.toFixed(1)} / ${one?.p99.toFixed(1)}`);
  const times = (all[1]?.p99 ?? 0) / (all[0]?.p99 ?? 1);
  console.log(`| ${kind} | ${a} | ${b} | ${times.toFixed(1)} | ${first} |`);
}
const seconds = (Number(values.rounds) * (ONSET_MS + ms)) / 1000;
const rates = Object.entries(served).map(
  ([name, [ok, refused]]) =>
    `${name} ${(ok / seconds).toFixed(1)} (${(refused / seconds).toFixed(0)})`,
);
console.log(`\nErrors of the quiet tenant: ${alone.errors + onset.errors + disturbed.errors}`);
console.log(`Answers a second to the busy one (and refusals): ${rates.join(', ')}`);
