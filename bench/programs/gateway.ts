/**
 * The gateway before a stand-in model, beside LiteLLM's proxy and Portkey's gateway: calls a
 * second, time added before the first token, CPU for answers at a model's pace, and the cost of a
 * long history. Fails for a wrong answer, or a wrong count of stored messages.
 */
import { availableParallelism } from 'node:os';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { call } from '../../test/support/processes.ts';
import { atLeast, flag, optional, positive, PROFILE, someOf, whole } from '../flags.ts';
import { Chat, KEY } from '../gateway/chat.ts';
import { MODEL, PACED_TOKEN_BYTES, startModel } from '../gateway/model.ts';
import { closedLoop } from '../load/loops.ts';
import { busySeconds, sampleProcesses } from '../measure/proc.ts';
import { startProgram } from '../program.ts';
import { withRange } from '../report/range.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { inOrderOf, Runner } from '../runner.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import { litellm } from '../subjects/litellm.ts';
import { portkey, portkeyHeaders } from '../subjects/portkey.ts';
import type { RunningSubject, Servers } from '../subjects/types.ts';

/** Sizes of the conversations in which the first token is timed. */
const STORED_MESSAGES = [20, 2000];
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

interface Subject {
  readonly name: string;
  readonly servers: RunningSubject;
  /** A new conversation, of which the program has this many messages. */
  readonly chat: (length?: number) => Chat;
}

interface Subjects {
  readonly store: Subject;
  readonly peers: readonly Subject[];
}

const options = startProgram('gateway', {
  litellm: optional(String, "path of LiteLLM's program; see bench/README.md"),
  portkey: optional(String, "path of Portkey's program, which listens on all interfaces"),
  parts: someOf(PARTS, 'what is measured'),
  warmup: flag(positive, '40', 'seconds of load on each subject before its first run'),
  seconds: flag(positive, '4', 'length of one run of the rate'),
  runs: flag(whole, '3', 'interleaved runs of the rate'),
  clients: flag(whole, '32', 'programs that call at once, for the rate'),
  calls: flag(whole, '60', 'timed calls for each size of a conversation'),
  answers: flag(whole, '200', "answers at once, at a model's pace"),
  nodes: flag(whole, '3', 'nodes of the store'),
  tokens: flag(atLeast(10), '400', 'tokens of a paced answer, 50 a second'),
  profile: PROFILE,
});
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
  return { name: 'Fastpaca', servers, chat };
}

/** Starts the servers of a peer, whose conversations begin at each of its processes in turn. */
async function startPeer(peer: Servers, headers: Record<string, string> = {}) {
  const servers = (await runner.startServers(peer)) as RunningSubject;
  const urls = servers.urls.map((url) => `${url}/v1`);
  let count = 0;
  return { servers, chat: (length = 0) => new Chat(rotated(urls, count++), { length, headers }) };
}

async function startPeers(workers: number): Promise<Subject[]> {
  const peers: Subject[] = [];
  if (options.litellm !== undefined) {
    const program = resolve(options.litellm);
    const proxy = litellm({ program, workers, model: MODEL, upstreamUrl: model.url, key: KEY });
    peers.push({
      ...(await startPeer(proxy)),
      name: 'LiteLLM',
    });
  }
  if (options.portkey !== undefined) {
    const gateway = portkey({ program: resolve(options.portkey), workers });
    peers.push({
      ...(await startPeer(gateway, portkeyHeaders(model.url))),
      name: 'Portkey',
    });
  }
  return peers;
}

function cpuMs({ servers }: Subject): number {
  return 1000 * (sampleProcesses(servers.pids())?.cpuSeconds ?? NaN);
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

async function runAtOnce(subject: Subject, stream: boolean, seconds = options.seconds) {
  const own = Array.from({ length: options.clients }, () => subject.chat());
  const [start, cpu] = [performance.now(), cpuMs(subject)];
  const isOver = (): boolean => performance.now() - start > seconds * 1000;
  const plans = own.map(() => [null]);
  const { latencies, errors } = await closedLoop({ plans, isOver }, (_, i) => {
    if (own[i]?.length === MESSAGES_EACH) own[i] = subject.chat();
    return (own[i] as Chat).ask({ isWhole: true, stream });
  });
  if (errors.length > 0) throw new Error(`${errors.length} calls failed. ${errors[0]}`);
  const perSecond = (1000 * latencies.count) / (performance.now() - start);
  return { subject, perSecond, cpuMs: (cpuMs(subject) - cpu) / latencies.count };
}

async function rate(subjects: Subjects): Promise<void> {
  const all = beginComparison('Rate', subjects);
  for (const kind of ['Streamed', 'Whole'] as const) {
    const runs: Awaited<ReturnType<typeof runAtOnce>>[] = [];
    for (let run = 1; run <= options.runs; run++) {
      for (const subject of inOrderOf(run, all)) {
        runs.push(await runAtOnce(subject, kind === 'Streamed'));
      }
    }
    const runsOf = (subject: Subject) => runs.filter((run) => run.subject === subject);
    const rateOf = (subject: Subject) => withRange(runsOf(subject).map((run) => run.perSecond));
    const cpuOf = (subject: Subject) => median(runsOf(subject).map((run) => run.cpuMs)) ?? NaN;
    printRow(`${kind} calls a second`, ...all.map(rateOf));
    printRow(`CPU ms a ${kind.toLowerCase()} call`, ...all.map(cpuOf));
  }
}

async function timeToFirstToken(chat: Chat): Promise<number> {
  const { promise, resolve: onFirstToken } = Promise.withResolvers<void>();
  model.afterFirstToken = promise;
  return (await chat.ask({ isWhole: false, stream: true, onFirstToken })).first;
}

async function firstToken(subjects: Subjects): Promise<void> {
  const { store } = subjects;
  const all = beginComparison('First token', subjects);
  for (const messages of STORED_MESSAGES) {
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
  }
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

async function paced(subjects: Subjects): Promise<void> {
  const costs: number[] = [];
  const all = beginComparison("At a model's pace", subjects);
  model.pacedTokens = options.tokens;
  // Paced answers run code that the first warm-up has not reached.
  for (const subject of all) await cpuMsOfPacedAnswer(subject);
  for (const subject of all) costs.push(await cpuMsOfPacedAnswer(subject));
  model.pacedTokens = null;
  printRow('CPU ms a paced answer', ...costs);
}

async function history({ store }: Subjects): Promise<void> {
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
}

/** Each message is stored, and none was written twice. */
async function assertStored(): Promise<void> {
  for (const [url, { length }] of chats) {
    const { last_seq: stored = 0 } = (await call(url)).json;
    if (stored !== length) throw new Error(`${url} has ${stored} messages, not ${length}`);
  }
}

const { nodes, profile: profileDirectory = null } = options;
const env = { FASTPACA_UPSTREAM_URL: model.url };
const runner = new Runner({ store: fastpaca(), nodes, env, profileDirectory });
try {
  const workers = Math.min(nodes, availableParallelism());
  const store = storeOf((await runner.startServers()) as RunningSubject);
  const peers = await startPeers(workers);
  for (const stream of [false, true]) {
    for (const subject of [...peers, store]) await runAtOnce(subject, stream, options.warmup / 2);
  }
  const pids = [process.pid];
  const otherSeconds = () => (busySeconds() ?? NaN) - (sampleProcesses(pids)?.cpuSeconds ?? NaN);
  const [start, before] = [performance.now(), otherSeconds()];
  for (const { measure } of options.parts) await measure({ store, peers });
  const cores = Math.max(0, (1000 * (otherSeconds() - before)) / (performance.now() - start));
  await assertStored();
  const beside = peers.map(({ servers }) => `${servers.version} with ${workers} processes`);
  const versions = [store.servers.version, ...beside].join(', ');
  console.log(`\n${versions}. Other work took ${cores.toFixed(2)} cores.`);
} finally {
  await runner.stop();
  model.close();
}
