/**
 * The gateway before a stand-in model, beside LiteLLM's proxy and Portkey's gateway: calls a
 * second, time added before the first token, CPU for answers at a model's pace, and the cost of a
 * long history. Exits with 1 if a goal is missed.
 */
import { availableParallelism } from 'node:os';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { call } from '../test/support/processes.ts';
import { Chat, KEY } from './gateway/chat.ts';
import { MODEL, PACED_TOKEN_BYTES, startModel } from './gateway/model.ts';
import { closedLoop } from './load/loops.ts';
import { busySeconds, sampleProcesses } from './measure/proc.ts';
import { named, startProgram, whole } from './program.ts';
import { median } from './report/summary.ts';
import { inOrderOf, Runner } from './runner.ts';
import { fastpaca } from './subjects/fastpaca.ts';
import { litellm } from './subjects/litellm.ts';
import { portkey, portkeyHeaders } from './subjects/portkey.ts';
import type { RunningSubject, Servers } from './subjects/types.ts';

const USAGE = `npm run bench -- gateway [options]
  --litellm PATH  the program of \`pip install 'litellm[proxy]'\`
  --portkey PATH  the program of \`npm install @portkey-ai/gateway\`; see docs/benchmarks.md
                  without these two, the store runs alone
  --parts A,B     rate, first-token, paced, history (all)
  --calls N       timed calls for each size of a conversation (60)
  --clients N     programs that call at once, for the rate (32)
  --run-ms N      length of one run of the rate (1500)
  --runs N        interleaved runs of the rate (3)
  --answers N     answers at once, at a model's pace (200)
  --tokens N      tokens of each such answer, 50 a second (400)
  --warmup-ms N   load on the store and on Portkey before anything is measured (12000)
  --nodes N       nodes (3)
  --profile DIR   writes CPU profiles of the nodes`;
/** The most that the gateway may add before the first token, by the size of the conversation. */
const FIRST_TOKEN_GOALS = [
  { messages: 20, addedMs: 6 },
  { messages: 2000, addedMs: 15 },
];
/** The most that ten times the messages may cost. */
const HISTORY_TIMES_MAX = 15;
const PARTS = [
  { name: 'rate', measure: rate },
  { name: 'first-token', measure: firstToken },
  { name: 'paced', measure: paced },
  { name: 'history', measure: history },
];
/** For the rate, a conversation ends at this length. */
const MESSAGES_EACH = 20;
/** Time between the starts of paced answers. */
const PACED_START_MS = 10;
const WHOLE = { isWhole: true, stream: false };

function parse(args: string[]) {
  const option = (value: string) => ({ type: 'string', default: value }) as const;
  const { values } = parseArgs({
    args,
    options: {
      litellm: { type: 'string' },
      portkey: { type: 'string' },
      parts: option(PARTS.map(({ name }) => name).join()),
      calls: option('60'),
      clients: option('32'),
      'run-ms': option('1500'),
      runs: option('3'),
      answers: option('200'),
      tokens: option('400'),
      'warmup-ms': option('12000'),
      nodes: option('3'),
      profile: { type: 'string' },
    },
  });
  return {
    litellm: values.litellm,
    portkey: values.portkey,
    parts: named('parts', values.parts, PARTS),
    calls: whole('calls', values.calls),
    clients: whole('clients', values.clients),
    runMs: whole('run-ms', values['run-ms']),
    runs: whole('runs', values.runs),
    answers: whole('answers', values.answers),
    tokens: whole('tokens', values.tokens, 10),
    warmupMs: whole('warmup-ms', values['warmup-ms']),
    nodes: whole('nodes', values.nodes),
    profileDirectory: values.profile ?? null,
  };
}

interface Subject {
  readonly name: string;
  readonly servers: RunningSubject;
  readonly warmupMs: number;
  /** A new conversation, of which the program has this many messages. */
  readonly chat: (length?: number) => Chat;
}

interface Peer extends Subject {
  /** The least rate of the store, as a multiple of this peer's. */
  readonly rateGoals: Readonly<Record<'Streamed' | 'Whole', number>>;
}

interface Subjects {
  readonly store: Subject;
  readonly peers: readonly Peer[];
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
    const made = new Chat(rotated(urls, chats.size), { length });
    chats.set(String(urls[0]), made);
    return made;
  };
  return { name: 'Fastpaca', servers, warmupMs: options.warmupMs, chat };
}

/** Starts the servers of a peer, whose conversations begin at each of its processes in turn. */
async function startPeer(peer: Servers, headers: Record<string, string> = {}) {
  const servers = (await runner.startServers(peer)) as RunningSubject;
  const urls = servers.urls.map((url) => `${url}/v1`);
  let count = 0;
  return { servers, chat: (length = 0) => new Chat(rotated(urls, count++), { length, headers }) };
}

async function startPeers(workers: number): Promise<Peer[]> {
  const peers: Peer[] = [];
  if (options.litellm !== undefined) {
    const program = resolve(options.litellm);
    const proxy = litellm({ program, workers, model: MODEL, upstreamUrl: model.url, key: KEY });
    peers.push({
      ...(await startPeer(proxy)),
      name: 'LiteLLM',
      // Python has no compiler that needs time.
      warmupMs: options.warmupMs / 8,
      rateGoals: { Streamed: 2, Whole: 2 },
    });
  }
  if (options.portkey !== undefined) {
    const gateway = portkey({ program: resolve(options.portkey), workers });
    peers.push({
      ...(await startPeer(gateway, portkeyHeaders(model.url))),
      name: 'Portkey',
      warmupMs: options.warmupMs,
      rateGoals: { Streamed: 1 / 2, Whole: 1 / 3 },
    });
  }
  return peers;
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

/** Prints a table's head with a column for each subject, and returns the subjects in that order. */
function beginComparison(title: string, { store, peers }: Subjects): Subject[] {
  const all = [store, ...peers];
  printHead(title, ...all.map(({ name }) => name));
  return all;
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

async function rate(subjects: Subjects): Promise<boolean> {
  const { store, peers } = subjects;
  const all = beginComparison('Rate', subjects);
  let holds = true;
  for (const kind of ['Streamed', 'Whole'] as const) {
    const runs: Awaited<ReturnType<typeof runAtOnce>>[] = [];
    for (let run = 1; run <= options.runs; run++) {
      for (const subject of inOrderOf(run, all)) {
        runs.push(await runAtOnce(subject, kind === 'Streamed'));
      }
    }
    const runsOf = (subject: Subject) => runs.filter((run) => run.subject === subject);
    const rateOf = (subject: Subject) => median(runsOf(subject).map((run) => run.perSecond)) ?? NaN;
    const cpuOf = (subject: Subject) => median(runsOf(subject).map((run) => run.cpuMs)) ?? NaN;
    printRow(`${kind} calls a second`, ...all.map(rateOf));
    printRow(`CPU ms a ${kind.toLowerCase()} call`, ...all.map(cpuOf));
    holds &&= peers.every((peer) => rateOf(store) >= peer.rateGoals[kind] * rateOf(peer));
  }
  return holds;
}

async function timeToFirstToken(chat: Chat): Promise<number> {
  const { promise, resolve: onFirstToken } = Promise.withResolvers<void>();
  model.afterFirstToken = promise;
  return (await chat.ask({ isWhole: false, stream: true, onFirstToken })).first;
}

async function firstToken(subjects: Subjects): Promise<boolean> {
  const { store } = subjects;
  const all = beginComparison('First token', subjects);
  let holds = true;
  for (const { messages, addedMs } of FIRST_TOKEN_GOALS) {
    const direct: number[] = [];
    const calls: { subject: Subject; ms: number; kilobytes: number }[] = [];
    for (const stored of await turnsAt(store, messages)) {
      direct.push(await timeToFirstToken(new Chat([model.url])));
      for (const subject of all.toReversed()) {
        const ms = await timeToFirstToken(subject === store ? stored : subject.chat());
        calls.push({ subject, ms, kilobytes: model.requestBytes / 1000 });
      }
    }
    const medianOf = (subject: Subject, figure: 'ms' | 'kilobytes'): number =>
      median(calls.filter((one) => one.subject === subject).map((one) => one[figure])) ?? NaN;
    const addedBy = (subject: Subject) => medianOf(subject, 'ms') - (median(direct) ?? NaN);
    const size = `${messages.toLocaleString('en')} stored messages`;
    printRow(`Added ms, ${size}`, ...all.map(addedBy));
    printRow(`KB to the model, ${size}`, ...all.map((one) => medianOf(one, 'kilobytes')));
    holds &&= addedBy(store) <= addedMs;
  }
  return holds;
}

async function cpuMsOfPacedAnswer(subject: Subject): Promise<number> {
  const asking = { isWhole: true, stream: true, answerBytes: options.tokens * PACED_TOKEN_BYTES };
  const before = cpuMs(subject);
  const answers = Array.from({ length: options.answers }, async (_, i) => {
    await sleep(i * PACED_START_MS);
    await subject.chat().ask(asking);
  });
  await Promise.all(answers);
  return (cpuMs(subject) - before) / options.answers;
}

/** The goal is no more CPU than any peer. */
async function paced(subjects: Subjects): Promise<boolean> {
  const costs: number[] = [];
  const all = beginComparison("At a model's pace", subjects);
  model.pacedTokens = options.tokens;
  for (const subject of all) costs.push(await cpuMsOfPacedAnswer(subject));
  model.pacedTokens = null;
  printRow('CPU ms a paced answer', ...costs);
  const [own = NaN, ...others] = costs;
  return !others.some((other) => own > other);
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
  return !times.some((one) => one > HISTORY_TIMES_MAX);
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
  const store = storeOf((await runner.startServers()) as RunningSubject);
  const peers = await startPeers(workers);
  for (const stream of [false, true]) {
    for (const subject of [...peers, store]) await runAtOnce(subject, stream, subject.warmupMs / 2);
  }
  const pids = [process.pid];
  const otherSeconds = () => (busySeconds() ?? NaN) - (sampleProcesses(pids)?.cpuSeconds ?? NaN);
  const [start, before] = [performance.now(), otherSeconds()];
  const missed: string[] = [];
  for (const { name, measure } of options.parts) {
    if (!(await measure({ store, peers }))) missed.push(name);
  }
  const cores = Math.max(0, (1000 * (otherSeconds() - before)) / (performance.now() - start));
  await assertStored();
  const beside = peers.map(({ servers }) => `${servers.version} with ${workers} processes`);
  const versions = [store.servers.version, ...beside].join(', ');
  console.log(`\n${versions}. Other work took ${cores.toFixed(2)} cores.`);
  console.log(`Goals: ${missed.length === 0 ? 'met' : `MISSED in ${missed.join(', ')}`}`);
  if (missed.length > 0) process.exitCode = 1;
} finally {
  await runner.stop();
  model.close();
}
