/** A peak: three nodes on one core get twice their capacity, and then half of it. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { call } from '../../test/support/processes.ts';
import { flag, oneOf, positive, PROFILE, WARMUP, whole } from '../flags.ts';
import { MESSAGE_BYTES, startModel } from '../gateway/model.ts';
import { atRate } from '../load/loops.ts';
import { textOf } from '../load/text.ts';
import { startMeter } from '../measure/node-usage.ts';
import { residentMegabytes } from '../measure/resident.ts';
import { PYTHON } from '../packages/index.ts';
import { CALLERS } from '../peak/callers.ts';
import { refuse, startProgram } from '../program.ts';
import { withRange } from '../report/range.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { Runner } from '../runner.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const CLOSED_CALLERS = 64;
const TIMELY_SECONDS = 2;
const ELECTIONS = /^fastpaca_raft_elections_total\S* (\d+)/gm;
const REFUSALS = /^fastpaca_http_requests_total\{.*"429".*\} (\d+)/gm;

/** Times are in seconds since the start of the call's phase. */
interface Call {
  readonly due: number;
  readonly started: number;
  readonly ended: number;
  readonly status: number;
}

const options = startProgram('peak', {
  subject: flag(oneOf(CALLERS), 'client', `one of ${CALLERS.map(({ name }) => name).join(', ')}`),
  conversations: flag(whole, '64', 'conversations that take turns'),
  messages: flag(whole, '1', 'messages that a turn appends, except at the gateway'),
  runs: flag(whole, '5', 'peaks, all on one cluster'),
  warmup: WARMUP,
  capacity: flag(positive, '8', 'seconds in which each run measures the capacity'),
  peak: flag(positive, '20', 'seconds at twice the capacity'),
  after: flag(positive, '15', 'seconds at half the capacity'),
  skip: flag(positive, '5', 'seconds that do not count, at the start of both'),
  python: flag(String, PYTHON, 'path of Python 3.15 or later, with httpx'),
  profile: PROFILE,
});
if (options.skip >= Math.min(options.peak, options.after)) {
  refuse('--skip must be less than --peak and --after');
}
if (options.subject.name === 'python' && !existsSync(options.python)) {
  refuse(`${options.python} does not exist; see bench/README.md, or pass --python`);
}

const isServed = (status: number): boolean => status >= 200 && status < 300;
const isTimely = ({ status, due, ended }: Call): boolean =>
  isServed(status) && ended - due <= TIMELY_SECONDS;
const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);

/** On a shared core, the callers would slow down with the nodes. */
function separateCores(): void {
  const [allowed = ''] =
    /^Cpus_allowed_list.*/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  const cores = allowed.match(/\d+/g) ?? [];
  const pin = (pid: number, core = '0') => execFileSync('taskset', ['-apc', core, String(pid)]);
  for (const pid of cluster.pids()) pin(pid, cores.at(0));
  pin(process.pid, cores.at(-1));
}

async function readCounters() {
  const pages = await Promise.all(cluster.urls.map((url) => call(`${url}/metrics`)));
  const lines = pages.map(({ text }) => text).join('\n');
  const total = (metric: RegExp) => sum([...lines.matchAll(metric)].map(([, n]) => Number(n)));
  return { elections: total(ELECTIONS), refusals: total(REFUSALS) };
}

/** Each caller waits for its answer. */
async function closedLoad(seconds: number) {
  const readUsage = startMeter(cluster);
  const end = performance.now() + 1000 * seconds;
  let served = 0;
  const callers = Array.from({ length: CLOSED_CALLERS }, async () => {
    while (performance.now() < end) {
      if (isServed(await caller.call(sent++))) served++;
    }
  });
  await Promise.all(callers);
  if (served === 0) throw new Error(`No call has succeeded in ${seconds} s`);
  const usage = readUsage();
  return { perSecond: served / usage.seconds, cores: sum(usage.cpuMs) / 1000 / usage.seconds };
}

async function openLoad(perSecond: number, seconds: number): Promise<Call[]> {
  const start = performance.now();
  const now = (): number => (performance.now() - start) / 1000;
  const calls: Call[] = [];
  await atRate({ perSecond, seconds }, async (index) => {
    const started = now();
    const status = await caller.call(sent++);
    calls.push({ due: index / perSecond, started, ended: now(), status });
  });
  return calls;
}

async function measure(): Promise<Record<string, number>> {
  const { perSecond: capacity, cores } = await closedLoad(options.capacity);
  const before = await readCounters();
  const [peak, after] = await Promise.all([
    openLoad(2 * capacity, options.peak),
    sleep(1000 * options.peak).then(() => openLoad(capacity / 2, options.after)),
  ]);
  const counters = await readCounters();

  const isCounted = (second: number) => second >= options.skip && second < options.peak;
  const ofCapacity = ({ length }: Call[]) =>
    (100 * length) / (options.peak - options.skip) / capacity;
  const offered = peak.filter(({ started }) => isCounted(started));
  const served = peak.filter(({ status, ended }) => isServed(status) && isCounted(ended));
  const dueInPeak = peak.filter(({ due }) => isCounted(due));
  const dueAfter = after.filter(({ due }) => due >= options.skip);
  const refused = dueInPeak.filter(({ status }) => status === 429);
  const failed = [...peak, ...after].filter(({ status }) => !isServed(status) && status !== 429);
  const memory = cluster.pids().map((pid) => residentMegabytes(pid, 'VmHWM'));
  return {
    'Capacity, calls a second': capacity,
    "Nodes' CPU at the capacity, %": 100 * cores,
    'Offered in the peak, % of the capacity': ofCapacity(offered),
    'Served in the peak, % of the capacity': ofCapacity(served),
    'Timely in the peak, % of the capacity': ofCapacity(dueInPeak.filter(isTimely)),
    'Refused in the peak, % of the calls': (100 * refused.length) / dueInPeak.length,
    'Median refusal, ms': 1000 * (median(refused.map(({ due, ended }) => ended - due)) ?? 0),
    'Timely afterwards, % of the calls': (100 * dueAfter.filter(isTimely).length) / dueAfter.length,
    'Calls that failed otherwise': failed.length,
    'Requests that the nodes refused': counters.refusals - before.refusals,
    Elections: counters.elections - before.elections,
    'Most memory of a node so far, MiB': Math.max(...memory),
  };
}

const model = await startModel();
const runner = new Runner({
  store: fastpaca(),
  nodes: 3,
  env: { FASTPACA_UPSTREAM_URL: model.url },
  profileDirectory: options.profile ?? null,
});
const cluster = (await runner.startServers()) as RunningSubject;
separateCores();
const messages = Array.from({ length: options.messages }, (_, i) => ({
  role: 'user' as const,
  content: textOf(i, MESSAGE_BYTES),
}));
const caller = options.subject.start({ ...options, urls: cluster.urls, messages, model });
let sent = 0;

await closedLoad(options.warmup);
const figures = new Map<string, number[]>();
for (let run = 1; run <= options.runs; run++) {
  console.error(`Run ${run} of ${options.runs}`);
  for (const [name, value] of Object.entries(await measure())) {
    figures.set(name, [...(figures.get(name) ?? []), value]);
  }
}
printHead(`${options.conversations} conversations`, options.subject.name);
for (const [name, values] of figures) printRow(name, withRange(values));
await caller.finish?.();
await runner.stop();
model.close();
