/**
 * The CPU that three nodes take for a model call, at a context's URL and at an application's, beside
 * another checkout. Fails for a wrong answer.
 */
import { checkout, flag, optional, whole } from '../flags.ts';
import { Chat } from '../gateway/chat.ts';
import { startModel } from '../gateway/model.ts';
import { closedLoop } from '../load/loops.ts';
import { sampleProcesses } from '../measure/proc.ts';
import { startProgram } from '../program.ts';
import { ratiosOf, withRange } from '../report/range.ts';
import { printHead, printRow } from '../report/table.ts';
import { inOrderOf, Runner } from '../runner.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const MESSAGES_EACH = 20;
const URLS = [
  { name: "A context's", pathOf: (chat: number) => `/v1/contexts/chat-${chat}` },
  { name: "An application's", pathOf: () => '/v1/apps/bench' },
];

type Url = (typeof URLS)[number];

const options = startProgram('call-cpu', {
  against: optional(checkout, 'another checkout to compare with'),
  warmCalls: flag(whole, '30000', 'calls at each URL before its first run'),
  calls: flag(whole, '2000', 'calls of one run'),
  runs: flag(whole, '10', 'interleaved runs'),
  clients: flag(whole, '32', 'programs that call at once'),
});
let chatCount = 0;

/** Its texts are unlike those of all others, so an application's URL finds no other chat. */
function newChat(cluster: RunningSubject, { pathOf }: Url): Chat {
  const number = chatCount++;
  const urls = cluster.urls.map(
    (_, i, all) => `${all[(number + i) % all.length]}${pathOf(number)}`,
  );
  return new Chat(urls, { firstNumber: number * MESSAGES_EACH });
}

/** Plays whole chats. Resolves to the nodes' milliseconds of CPU for a call. */
async function play(cluster: RunningSubject, url: Url, calls: number): Promise<number> {
  const cpuMs = (): number => 1000 * (sampleProcesses(cluster.pids())?.cpuSeconds ?? NaN);
  const before = cpuMs();
  const plans = Array.from({ length: options.clients }, () => [null]);
  let begun = 0;
  const { errors } = await closedLoop({ plans, isOver: () => begun >= calls }, async () => {
    const chat = newChat(cluster, url);
    begun += MESSAGES_EACH / 2;
    while (chat.length < MESSAGES_EACH) await chat.ask({ isWhole: true, stream: false });
  });
  if (errors.length > 0) throw new Error(`${errors.length} calls failed. ${errors[0]}`);
  return (cpuMs() - before) / begun;
}

async function compare(clusters: readonly RunningSubject[], url: Url): Promise<void> {
  for (const cluster of clusters) await play(cluster, url, options.warmCalls);
  const subjects = clusters.map((cluster) => ({ cluster, costs: [] as number[] }));
  for (let run = 1; run <= options.runs; run++) {
    for (const { cluster, costs } of inOrderOf(run, subjects))
      costs.push(await play(cluster, url, options.calls));
  }
  const [own = [], other] = subjects.map(({ costs }) => costs);
  const compared = other === undefined ? [] : [other, ratiosOf(own, other)];
  printRow(url.name, ...[own, ...compared].map(withRange));
}

const model = await startModel();
const env = { FASTPACA_UPSTREAM_URL: model.url };
const runner = new Runner({ store: fastpaca(), nodes: 3, env, profileDirectory: null });
try {
  const clusters = [(await runner.startServers()) as RunningSubject];
  const { against } = options;
  if (against !== undefined)
    clusters.push((await runner.startServers(fastpaca('other', against))) as RunningSubject);
  printHead('URL', 'CPU ms a call', ...(against === undefined ? [] : ['The other', 'Ratio']));
  for (const url of URLS) await compare(clusters, url);
} finally {
  await runner.stop();
  model.close();
}
