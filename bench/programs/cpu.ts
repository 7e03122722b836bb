/**
 * The CPU that three nodes take for an append, a turn and a model call, beside another checkout.
 * A machine's speed drifts within seconds, so one load alternates between the two clusters in short
 * slices. Fails for a wrong answer.
 */
import { appends, turns } from '../applications/http.ts';
import { checkout, flag, optional, positive, PROFILE, someOf, whole } from '../flags.ts';
import { Chat } from '../gateway/chat.ts';
import { MESSAGE_BYTES, startModel } from '../gateway/model.ts';
import { closedLoop } from '../load/loops.ts';
import { sampleProcesses } from '../measure/proc.ts';
import { startProgram } from '../program.ts';
import { mean, ratiosOf, withRange } from '../report/range.ts';
import { figure, printHead, printRow } from '../report/table.ts';
import { inOrderOf, Runner } from '../runner.ts';
import { fastpaca, HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

/** Conversations of each client that appends or plays turns. */
const CONTEXTS_EACH = 8;
/** Calls of a chat with a model. */
const CHAT_CALLS = 10;

interface Cluster extends RunningSubject {
  readonly root: string;
}

/** One operation of a client. */
type Operation = (client: number) => Promise<unknown>;

interface Load {
  readonly name: string;
  /** Operations of a slice, which takes a fraction of a second. */
  readonly slice: number;
  readonly open: (cluster: Cluster) => Promise<Operation>;
}

const LOADS: readonly Load[] = [
  { name: 'append', slice: 400, open: (cluster) => inContexts(cluster, appends) },
  { name: 'turn', slice: 130, open: (cluster) => inContexts(cluster, turns) },
  {
    name: 'context-url',
    slice: 130,
    open: async (cluster) => chats(cluster, (chat) => `/v1/contexts/chat-${chat}`),
  },
  { name: 'app-url', slice: 130, open: async (cluster) => chats(cluster, () => '/v1/apps/bench') },
];

const options = startProgram('cpu', {
  against: optional(checkout, 'another checkout to compare with'),
  loads: someOf(LOADS, 'what is measured'),
  warmup: flag(positive, '60', 'seconds of each load before its first run'),
  seconds: flag(positive, '6', 'length of a run'),
  runs: flag(whole, '10', 'runs of each load'),
  clients: flag(whole, '32', 'clients that call at once'),
  profile: PROFILE,
});
let chatCount = 0;

async function inContexts({ urls, root }: Cluster, open: typeof appends): Promise<Operation> {
  const application = await open({
    urls,
    root,
    workers: options.clients,
    messageBytes: MESSAGE_BYTES,
  });
  const ids = Array.from(
    { length: CONTEXTS_EACH * options.clients },
    (_, i) => `${open.name}-${i}`,
  );
  await Promise.all(ids.map((id) => application.fill(id, 0, 0)));
  let calls = 0;
  return (client) => application.perform(ids[calls++ % ids.length] ?? '', client);
}

/** Each chat has texts of its own, so an application's URL finds no other chat. */
function chats({ urls }: Cluster, pathOf: (chat: number) => string): Operation {
  const running = new Map<number, Chat>();
  const newChat = (): Chat => {
    const number = chatCount++;
    const bases = urls.map((_, i) => `${urls[(number + i) % urls.length]}${pathOf(number)}`);
    return new Chat(bases, { firstNumber: number * 2 * CHAT_CALLS });
  };
  return async (client) => {
    const chat = running.getOrInsertComputed(client, newChat);
    await chat.ask({ isWhole: true, stream: false });
    if (chat.length === 2 * CHAT_CALLS) running.delete(client);
  };
}

async function playSlice(operation: Operation, count: number): Promise<void> {
  const plans = Array.from({ length: options.clients }, (_, client) => [client]);
  let begun = 0;
  const { errors } = await closedLoop({ plans, isOver: () => begun++ >= count }, operation);
  if (errors.length > 0) throw new Error(`${errors.length} calls failed. ${errors[0]}`);
}

async function compare(clusters: readonly Cluster[], { name, slice, open }: Load): Promise<void> {
  const operations = await Promise.all(clusters.map(open));
  const cpuMs = () =>
    clusters.map(({ pids }) => 1000 * (sampleProcesses(pids())?.cpuSeconds ?? NaN));
  let rounds = 0;
  /** Each cluster's CPU for an operation, with the work that it does between its slices. */
  const run = async (seconds: number): Promise<number[]> => {
    const [before, firstRound, end] = [cpuMs(), rounds, performance.now() + 1000 * seconds];
    do {
      for (const operation of inOrderOf(++rounds, operations)) await playSlice(operation, slice);
    } while (performance.now() < end);
    return cpuMs().map((ms, i) => (ms - (before[i] ?? NaN)) / ((rounds - firstRound) * slice));
  };
  await run(options.warmup);
  const runs: number[][] = [];
  while (runs.length < options.runs) runs.push(await run(options.seconds));
  const [own = [], other] = clusters.map((_, i) => runs.map((costs) => costs[i] ?? NaN));
  if (other === undefined) printRow(name, withRange(own));
  else
    printRow(
      name,
      ...[own, other, ratiosOf(own, other)].map(withRange),
      figure(mean(own) / mean(other)),
    );
}

const model = await startModel();
const env = { FASTPACA_UPSTREAM_URL: model.url };
const profileDirectory = options.profile ?? null;
const runner = new Runner({ store: fastpaca(), nodes: 3, env, profileDirectory });
try {
  const { against, loads } = options;
  const start = async (root: string): Promise<Cluster> => {
    const running = (await runner.startServers(fastpaca(root, root))) as RunningSubject;
    return { ...running, root };
  };
  const clusters = await Promise.all((against === undefined ? [HERE] : [HERE, against]).map(start));
  const compared = against === undefined ? [] : ['The other', 'Ratio', 'Ratio of all runs'];
  printHead('Load', 'CPU ms each', ...compared);
  for (const load of loads) await compare(clusters, load);
} finally {
  await runner.stop();
  model.close();
}
