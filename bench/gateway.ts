/**
 * The gateway before a stand-in model, beside LiteLLM's proxy: time added before the first token,
 * calls a second, and the cost of a long history. Exits with 1 if a goal is missed.
 */
import { availableParallelism } from 'node:os';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { call } from '../test/support/processes.ts';
import { Chat, KEY } from './gateway/chat.ts';
import { MODEL, startModel } from './gateway/model.ts';
import { closedLoop } from './load/loops.ts';
import { busySeconds, sampleProcesses } from './measure/proc.ts';
import { named, startProgram, whole } from './program.ts';
import { median } from './report/summary.ts';
import { inOrderOf, Runner } from './runner.ts';
import { fastpaca } from './subjects/fastpaca.ts';
import { litellm } from './subjects/litellm.ts';
import type { RunningSubject } from './subjects/types.ts';

const USAGE = `npm run bench -- gateway [options]
  --litellm PATH  the program of \`pip install 'litellm[proxy]'\`; without it, the store runs alone
  --parts A,B     rate, first-token, history (all)
  --calls N       timed calls for each size of a conversation (60)
  --clients N     programs that call at once, for the rate (32)
  --run-ms N      length of one run of the rate (1500)
  --runs N        interleaved runs of the rate (3)
  --warmup-ms N   load on the store before anything is measured (12000)
  --nodes N       nodes (3)
  --profile DIR   writes CPU profiles of the nodes`;
const GOALS = { addedMs: 15, rateTimes: 2, historyTimes: 15 };
const PARTS = [
  { name: 'rate', measure: rate },
  { name: 'first-token', measure: firstToken },
  { name: 'history', measure: history },
];
/** For the rate, a conversation ends at this length. */
const MESSAGES_EACH = 20;
const WHOLE = { isWhole: true, stream: false };

function parse(args: string[]) {
  const option = (value: string) => ({ type: 'string', default: value }) as const;
  const { values } = parseArgs({
    args,
    options: {
      litellm: { type: 'string' },
      parts: option(PARTS.map(({ name }) => name).join()),
      calls: option('60'),
      clients: option('32'),
      'run-ms': option('1500'),
      runs: option('3'),
      'warmup-ms': option('12000'),
      nodes: option('3'),
      profile: { type: 'string' },
    },
  });
  return {
    litellm: values.litellm,
    parts: named('parts', values.parts, PARTS),
    calls: whole('calls', values.calls),
    clients: whole('clients', values.clients),
    runMs: whole('run-ms', values['run-ms']),
    runs: whole('runs', values.runs),
    warmupMs: whole('warmup-ms', values['warmup-ms']),
    nodes: whole('nodes', values.nodes),
    profileDirectory: values.profile ?? null,
  };
}

interface Subject {
  readonly servers: RunningSubject;
  /** A new conversation, of which the program has this many messages. */
  readonly chat: (length?: number) => Chat;
}

interface Subjects {
  readonly store: Subject;
  readonly peer: Subject | null;
}

const options = startProgram(USAGE, parse);
const model = await startModel();
/** The store's conversations, by their URL. */
const chats = new Map<string, Chat>();

function rotated(urls: readonly string[], by: number): string[] {
  return [...urls.slice(by % urls.length), ...urls.slice(0, by % urls.length)];
}

function storeOf(servers: RunningSubject): Subject {
  const chat = (length = 0): Chat => {
    const urls = servers.urls.map((url) => `${url}/v1/contexts/chat-${chats.size}`);
    const made = new Chat(rotated(urls, chats.size), length);
    chats.set(String(urls[0]), made);
    return made;
  };
  return { servers, chat };
}

function peerOf(servers: RunningSubject): Subject {
  const urls = servers.urls.map((url) => `${url}/v1`);
  let count = 0;
  return { servers, chat: (length) => new Chat(rotated(urls, count++), length) };
}

function cpuMs({ servers }: Subject): number {
  return 1000 * (sampleProcesses(servers.pids())?.cpuSeconds ?? NaN);
}

function printHead(...cells: string[]): void {
  console.log(`\n| ${cells.join(' | ')} |\n|---|${'--:|'.repeat(cells.length - 1)}`);
}

function printRow(name: string, ...figures: number[]): void {
  const cells = figures.map((one) => (Number.isNaN(one) ? '–' : one.toFixed(one < 100 ? 1 : 0)));
  console.log(`| ${name} | ${cells.join(' | ')} |`);
}

/** Stored conversations for `calls` turns, one for each turn. None grows by more than a fifth. */
async function turnsAt(store: Subject, length: number): Promise<Chat[]> {
  const stored: Chat[] = [];
  while (stored.length * length < 10 * options.calls) {
    const chat = store.chat(length - 2);
    await chat.ask(WHOLE);
    stored.push(chat);
  }
  return Array.from({ length: options.calls }, (_, i) => stored[i % stored.length] as Chat);
}

async function runAtOnce(subject: Subject, stream: boolean, ms = options.runMs) {
  const own = Array.from({ length: options.clients }, () => subject.chat());
  const [start, cpu] = [performance.now(), cpuMs(subject)];
  const isOver = (): boolean => performance.now() - start > ms;
  const plans = own.map(() => [null]);
  const { latencies, errors } = await closedLoop({ plans, isOver }, (_, i) => {
    if (own[i]?.length === MESSAGES_EACH) own[i] = subject.chat();
    return (own[i] as Chat).ask({ isWhole: true, stream });
  });
  if (errors.length > 0) throw new Error(`${errors.length} calls failed. ${errors[0]}`);
  const perSecond = (1000 * latencies.count) / (performance.now() - start);
  return { subject, perSecond, cpuMs: (cpuMs(subject) - cpu) / latencies.count };
}

async function rate({ store, peer }: Subjects): Promise<boolean> {
  printHead('Answers', 'Calls a second', 'LiteLLM', 'Times', 'CPU ms a call', 'LiteLLM');
  let holds = true;
  for (const stream of [true, false]) {
    const runs: Awaited<ReturnType<typeof runAtOnce>>[] = [];
    for (let run = 1; run <= options.runs; run++) {
      for (const subject of inOrderOf(run, peer === null ? [store] : [store, peer])) {
        runs.push(await runAtOnce(subject, stream));
      }
    }
    const medians = (figure: 'perSecond' | 'cpuMs') =>
      [store, peer].map(
        (one) => median(runs.filter(({ subject }) => subject === one).map((r) => r[figure])) ?? NaN,
      );
    const [own = NaN, other = NaN] = medians('perSecond');
    printRow(stream ? 'Streamed' : 'Whole', own, other, own / other, ...medians('cpuMs'));
    holds &&= peer === null || own / other >= GOALS.rateTimes;
  }
  return holds;
}

async function timeToFirstToken(chat: Chat): Promise<number> {
  const { promise, resolve: onFirstToken } = Promise.withResolvers<void>();
  model.afterFirstToken = promise;
  return (await chat.ask({ isWhole: false, stream: true, onFirstToken })).first;
}

async function firstToken({ store, peer }: Subjects): Promise<boolean> {
  printHead('Stored messages', 'Added ms', 'LiteLLM', 'KB to the model');
  let holds = true;
  for (const length of [20, 2000]) {
    const times = { own: [] as number[], other: [] as number[], direct: [] as number[] };
    const sizes: number[] = [];
    for (const chat of await turnsAt(store, length)) {
      times.direct.push(await timeToFirstToken(new Chat([model.url])));
      if (peer !== null) times.other.push(await timeToFirstToken(peer.chat()));
      times.own.push(await timeToFirstToken(chat));
      sizes.push(model.requestBytes / 1000);
    }
    const added = (all: number[]): number => (median(all) ?? NaN) - (median(times.direct) ?? NaN);
    printRow(String(length), added(times.own), added(times.other), median(sizes) ?? NaN);
    holds &&= added(times.own) <= GOALS.addedMs;
  }
  return holds;
}

async function history({ store }: Subjects): Promise<boolean> {
  printHead('Messages in the request', 'ms a call', 'CPU ms a call');
  const costAt = async (length: number) => {
    const [turns, times] = [await turnsAt(store, length), [] as number[]];
    const before = cpuMs(store);
    for (const chat of turns) times.push((await chat.ask(WHOLE)).end);
    const cost = { ms: median(times) ?? NaN, cpu: (cpuMs(store) - before) / turns.length };
    printRow(String(length), cost.ms, cost.cpu);
    return cost;
  };
  const [short, long] = [await costAt(200), await costAt(2000)];
  const times = [long.ms / short.ms, long.cpu / short.cpu];
  printRow('Times', ...times);
  return !times.some((one) => one > GOALS.historyTimes);
}

/** Each message is stored, and none was written twice. */
async function assertStored(): Promise<void> {
  for (const [url, { length }] of chats) {
    const { last_seq: stored = 0 } = (await call(url)).json;
    if (stored !== length) throw new Error(`${url} has ${stored} messages, not ${length}`);
  }
}

const { nodes, profileDirectory } = options;
const env = { FASTPACA_UPSTREAM_URL: model.url };
const runner = new Runner({ store: fastpaca(), nodes, env, profileDirectory });
try {
  const workers = Math.min(nodes, availableParallelism());
  const proxy = { workers, model: MODEL, upstreamUrl: model.url, key: KEY };
  const [own, other] = await Promise.all([
    runner.startServers(),
    options.litellm === undefined
      ? null
      : runner.startServers(litellm({ ...proxy, program: resolve(options.litellm) })),
  ]);
  const subjects = { store: storeOf(own as RunningSubject), peer: other && peerOf(other) };
  for (const stream of [false, true]) {
    // Python has no compiler that needs time.
    if (subjects.peer !== null) await runAtOnce(subjects.peer, stream, options.warmupMs / 16);
    await runAtOnce(subjects.store, stream, options.warmupMs / 2);
  }
  const pids = [process.pid];
  const otherSeconds = () => (busySeconds() ?? NaN) - (sampleProcesses(pids)?.cpuSeconds ?? NaN);
  const [start, before] = [performance.now(), otherSeconds()];
  const missed: string[] = [];
  for (const { name, measure } of options.parts) if (!(await measure(subjects))) missed.push(name);
  const cores = Math.max(0, (1000 * (otherSeconds() - before)) / (performance.now() - start));
  await assertStored();
  const beside = other === null ? 'no LiteLLM' : `${other.version} with ${workers} processes`;
  console.log(`\n${own?.version}, ${beside}. Other work took ${cores.toFixed(2)} cores.`);
  console.log(`Goals: ${missed.length === 0 ? 'met' : `MISSED in ${missed.join(', ')}`}`);
  if (missed.length > 0) process.exitCode = 1;
} finally {
  await runner.stop();
  model.close();
}
