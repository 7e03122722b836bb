/**
 * Latency of appends to contexts that all wait for a summary, against the same appends under
 * `last_n`. Exits with 1 if a context gets no summary.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient, type Client } from '../../sdk/src/index.ts';
import { until } from '../../test/support/processes.ts';
import { partition } from '../applications/plans.ts';
import { flag, WARMUP, whole } from '../flags.ts';
import { Latencies } from '../load/latencies.ts';
import { atRate, warmUp } from '../load/loops.ts';
import { textOf } from '../load/text.ts';
import { startProgram } from '../program.ts';
import { printHead, printRow } from '../report/table.ts';
import { Runner } from '../runner.ts';
import { fastpaca } from '../subjects/fastpaca.ts';

const WORKERS = 8;
/** So many messages exceed the budget. */
const [BUDGET, MESSAGES, MESSAGE_BYTES] = [8000, 100, 440];
const SUMMARY = textOf(0, 2500);

const options = startProgram('summaries', {
  contexts: flag(whole, '1000', 'contexts that need a summary in each round'),
  modelMs: flag(whole, '2000', 'duration of a call of the stand-in model'),
  rate: flag(whole, '100', 'appends a second'),
  seconds: flag(whole, '20', 'duration of the appends without summaries in each round'),
  rounds: flag(whole, '2', 'rounds, each with new contexts'),
  warmup: WARMUP,
  nodes: flag(whole, '3', 'nodes of the store'),
});
/** Contexts of this round for which the model has not answered yet. */
const waiting = new Set<string>();
const model = createServer(async (request, response) => {
  const [id = ''] = /chat-\d+-\d+/.exec(await text(request)) ?? [];
  await sleep(options.modelMs, null, { ref: false });
  response.end(JSON.stringify({ choices: [{ message: { content: SUMMARY } }] }));
  waiting.delete(id);
});

/** Its text names the context to the model. */
function said(id: string, turn: number) {
  const parts = [{ type: 'text', text: `${id} ${textOf(turn, MESSAGE_BYTES)}` }];
  return { role: turn % 2 === 0 ? 'user' : 'assistant', parts };
}

async function forEach(ids: readonly string[], work: (id: string) => Promise<unknown>) {
  const plans = partition(ids, Math.min(WORKERS, ids.length));
  await Promise.all(
    plans.map(async (plan) => {
      for (const id of plan) await work(id);
    }),
  );
}

/** Adds the times of its appends to `all`, and prints the row of the round. */
async function round(client: Client, number: number, all: Timings): Promise<void> {
  const { contexts, seconds, modelMs } = options;
  const ids = Array.from({ length: contexts }, (_, i) => `chat-${number}-${i}`);
  const setPolicy = (strategy: string) =>
    forEach(ids, (id) => {
      const body = { token_budget: BUDGET, policy: { strategy } };
      return client.request({ method: 'PUT', path: `/contexts/${id}`, body });
    });
  const append = (limits: Limits, ...timings: Latencies[]) =>
    atRate({ perSecond: options.rate, ...limits }, async (i) => {
      const [id = '', start] = [ids[i % contexts], performance.now()];
      await client.context(id).append(said(id, Math.floor(i / contexts)));
      for (const latencies of timings) latencies.add(performance.now() - start);
    });
  await setPolicy('last_n');
  await forEach(ids, (id) =>
    client.context(id).append(Array.from({ length: MESSAGES }, (_, i) => said(id, i))),
  );
  // The nodes write out what the filling has left.
  await append({ seconds: seconds / 2 });
  const own = newTimings();
  await append({ seconds }, own.without, all.without);

  const start = performance.now();
  for (const id of ids) waiting.add(id);
  await setPolicy('summary');
  // Enough for one call after the other.
  const limits = { seconds: 60 + (contexts * modelMs) / 1000, isOver: () => waiting.size === 0 };
  await append(limits, own.beside, all.beside);
  const took = (performance.now() - start) / 1000;
  const hasSummary = async (id: string) =>
    JSON.stringify(await client.context(id).context()).includes(SUMMARY);
  await forEach(ids, (id) => until(`the summary of ${id}`, () => hasSummary(id)));
  // The appends have made further summaries due, which must not run into the next round.
  await setPolicy('last_n');
  printRound(String(number), own, `${contexts} in ${took.toFixed(0)} s`);
}

type Limits = { readonly seconds: number; readonly isOver?: () => boolean };
type Timings = Readonly<Record<'without' | 'beside', Latencies>>;
const newTimings = (): Timings => ({ without: new Latencies(), beside: new Latencies() });

function printRound(name: string, timings: Timings, summarised: string): void {
  const [without, beside] = [timings.without.percentiles(), timings.beside.percentiles()];
  const cells = [without, beside].map((one) => `${one?.p50.toFixed(1)} / ${one?.p99.toFixed(1)}`);
  const times = (beside?.p99 ?? NaN) / (without?.p99 ?? NaN);
  printRow(name, ...cells, times, summarised);
}

await once(model.listen(0, '127.0.0.1'), 'listening');
const env = {
  FASTPACA_UPSTREAM_URL: `http://127.0.0.1:${(model.address() as AddressInfo).port}/v1`,
  FASTPACA_SUMMARY_MODEL: 'stand-in',
};
const runner = new Runner({ store: fastpaca(), nodes: options.nodes, env, profileDirectory: null });
try {
  const client = createClient({ baseUrl: (await runner.startServers())?.urls ?? [] });
  await warmUp(options.warmup, (worker) =>
    client.context(`warm-up-${worker}`, { budget: BUDGET }).append(said('warm-up', worker)),
  );
  printHead('Round', 'Without: p50 / p99 ms', 'Beside summaries', 'p99, times', 'Summarised');
  const all = newTimings();
  for (let number = 1; number <= options.rounds; number++) await round(client, number, all);
  printRound('All', all, String(options.rounds * options.contexts));
} finally {
  await runner.stop();
  model.close().closeAllConnections();
}
