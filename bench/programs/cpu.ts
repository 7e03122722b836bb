/**
 * CPU time of warm nodes for one operation, in this checkout and in others. Linux only.
 * All clusters run at once and take turns in short rounds, so the machine's noise hits them alike.
 * A cluster's time includes its background work during the rounds of the others.
 */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { inTurns } from '../../src/base/in-turns.ts';
import { turns } from '../applications/fastpaca.ts';
import { appends } from '../applications/http.ts';
import type { Application, Connection } from '../applications/types.ts';
import { atLeast, checkout, flag, listOf, optional, PROFILE, someOf, whole } from '../flags.ts';
import { Chat } from '../gateway/chat.ts';
import { MESSAGE_BYTES, startModel } from '../gateway/model.ts';
import { sample } from '../measure/data-directory.ts';
import { startProgram, temporary } from '../program.ts';
import { printHead, printRow } from '../report/table.ts';
import { fastpaca, HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

const WORKERS = 32;
const LOADS = [
  { name: 'append', open: appends, contexts: 1000, messages: 0, perRound: 500 },
  { name: 'turn', open: turns, contexts: 200, messages: 20, perRound: 100 },
  { name: 'call', open: calls, contexts: 200, messages: 0, perRound: 100 },
];

type Load = (typeof LOADS)[number];

interface Cluster extends RunningSubject {
  readonly root: string;
}

const options = startProgram('cpu', {
  against: optional(listOf(checkout), 'paths of other checkouts; ratios are to the first'),
  loads: someOf(LOADS, 'what is measured'),
  contexts: optional(atLeast(WORKERS), 'conversations (1000 for appends, else 200)'),
  warmup: flag(atLeast(0), '70', 'unmeasured rounds, each of 500 appends or 100 turns or calls'),
  nodes: flag(whole, '3', 'nodes of the store'),
  runs: flag(whole, '4', 'measurements'),
  seconds: flag(whole, '10', 'length of each'),
  profile: PROFILE,
});
const roots = [...(options.against ?? []), HERE];
const profileDirectory = options.profile ?? null;

/** Chats through the URL of an application. Each call sends the whole history. */
async function calls({ urls }: Connection): Promise<Application> {
  const baseUrls = urls.map((url) => `${url}/v1/apps/bench`);
  const chats = new Map<string, Chat>();
  return {
    async fill(id) {
      chats.set(id, new Chat(baseUrls, { headers: { 'fastpaca-user': id } }));
    },
    async perform(id) {
      const chat = chats.get(id) ?? assert.fail(`${id} has no chat`);
      await chat.ask({ isWhole: true, stream: false });
      return chat.length;
    },
  };
}

/** Creates the conversations. The result plays one round, in which each worker has its own. */
async function prepare({ urls, root }: Cluster, load: Load): Promise<() => Promise<unknown>> {
  const application = await load.open({
    urls,
    root,
    workers: WORKERS,
    messageBytes: MESSAGE_BYTES,
  });
  const length = options.contexts ?? load.contexts;
  const idOf = (n: number): string => `${load.name}-${n}`;
  const ids = Array.from({ length }, (_, n) => idOf(n));
  await inTurns(ids, WORKERS, async (id) => void (await application.fill(id, load.messages, 0)));
  let next = 0;
  return () => {
    const numbers = Array.from({ length: load.perRound }, () => next++ % length);
    const shares = [...Map.groupBy(numbers, (n) => n % WORKERS)];
    return inTurns(shares, WORKERS, async ([worker, share]) => {
      for (const n of share) await application.perform(idOf(n), worker);
    });
  };
}

/** Milliseconds for one operation, by run and cluster. */
async function measure(clusters: readonly Cluster[], load: Load): Promise<number[][]> {
  const players = await Promise.all(clusters.map((cluster) => prepare(cluster, load)));
  for (let i = 0; i < options.warmup; i++) await Promise.all(players.map((play) => play()));
  const cpuMs = (): number[] => clusters.map(({ pids }) => sample(pids()).cpuSeconds * 1000);
  const runs: number[][] = [];
  while (runs.length < options.runs) {
    const before = cpuMs();
    const end = performance.now() + options.seconds * 1000;
    let operations = 0;
    while (performance.now() < end) {
      for (const play of players) await play();
      operations += load.perRound;
    }
    runs.push(cpuMs().map((ms, i) => (ms - (before[i] ?? NaN)) / operations));
  }
  return runs;
}

function cellsOf(runs: readonly number[][], cluster: number) {
  const meanOf = (i: number) => runs.reduce((sum, run) => sum + (run[i] ?? NaN), 0) / runs.length;
  const ratios = runs.map((run) => ((run[cluster] ?? NaN) / (run[0] ?? NaN)).toFixed(2));
  const ratio = meanOf(cluster) / meanOf(0);
  return [meanOf(cluster), ratio.toFixed(3), ratios.join(', ')];
}

const dir = temporary();
const model = await startModel();
const env = { FASTPACA_UPSTREAM_URL: model.url };
const running: Cluster[] = [];
for (const root of roots) {
  const directory = fs.mkdtempSync(join(dir, 'cluster-'));
  const cluster = await fastpaca('fastpaca', root).start({
    ...options,
    directory,
    env,
    profileDirectory,
  });
  running.push({ ...(cluster ?? assert.fail(`${root} has no server`)), root });
}
printHead('Load', 'Checkout', 'CPU, ms', 'Ratio', 'In each run');
for (const load of options.loads) {
  const runs = await measure(running, load);
  for (const [i, { root }] of running.entries()) {
    printRow(load.name, root === HERE ? 'this' : root, ...cellsOf(runs, i));
  }
}
await Promise.all(running.map((cluster) => cluster.stop()));
model.close();
process.exit(0);
