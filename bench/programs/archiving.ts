/**
 * CPU time of archiving the same messages, in this checkout and in an older one. Linux only.
 * The clusters run at once, each with its own Postgres, so the machine's noise hits them alike.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { groupOf } from '../../src/base/context-id.ts';
import { inTurns } from '../../src/base/in-turns.ts';
import { PostgresServer } from '../../test/support/postgres/postgres.ts';
import { call, until } from '../../test/support/processes.ts';
import {
  archiveAt,
  copyNodes,
  fillBacklog,
  MESSAGE_BYTES,
  startNodes,
  WINDOW_MESSAGES,
  type Site,
} from '../archive/backlog.ts';
import { appendSteadily } from '../archive/steady.ts';
import { checkout, flag, oneOf, optional, positive, someOf, whole } from '../flags.ts';
import { idsOf, sample } from '../measure/data-directory.ts';
import { startProgram, temporary } from '../program.ts';
import { median } from '../report/summary.ts';
import { printHead, printRow } from '../report/table.ts';
import { inOrderOf } from '../runner.ts';
import { HERE } from '../subjects/fastpaca.ts';
import type { RunningSubject } from '../subjects/types.ts';

/** Of a conversation in the backlog. Half of them are trimmed. */
const MESSAGES = 2 * WINDOW_MESSAGES;
const TRICKLE_CONTEXTS = 1000;
const GRACE = 'FASTPACA_ARCHIVE_GRACE_MS';
const POLL_MS = 250;
const DRAINED_MS = 900_000;

interface Cluster extends RunningSubject {
  readonly postgres: PostgresServer;
}

/** CPU seconds. */
interface Cpu {
  readonly nodes: number;
  readonly postgres: number;
}

const options = startProgram('archiving', {
  against: optional(checkout, 'older checkout to compare with'),
  loads: someOf(['backlog', 'trickle'], 'what is measured'),
  nodes: flag(oneOf(['1', '3']), '3', 'nodes of the store'),
  runs: flag(whole, '5', 'measurements of each load'),
  contexts: flag(whole, '4000', `conversations of ${MESSAGES} messages in the backlog`),
  rate: flag(whole, '50', 'appends a second of the trickle'),
  seconds: flag(positive, '20', 'length of a run of the trickle'),
  warmup: flag(positive, '70', 'seconds of trickle before the runs; longer than the grace'),
});
const roots = options.against === undefined ? [HERE] : [options.against, HERE];
const names = roots.map((root, i) => (i === roots.length - 1 ? 'this' : root));
const nodes = Number(options.nodes);
const dir = temporary();

/** Autovacuum would fall into some runs only. */
function startPostgres(): Promise<PostgresServer> {
  return PostgresServer.start({ settings: ['autovacuum=off'] });
}

async function stopAll(clusters: readonly Cluster[]): Promise<void> {
  await Promise.all(clusters.map((cluster) => cluster.stop()));
  await Promise.all(clusters.map(({ postgres }) => postgres.remove()));
}

function cpuOf({ pids, postgres }: Cluster): Cpu {
  const servers = postgres.pids().slice(0, 1);
  const postgresSeconds = servers.length === 0 ? 0 : sample(servers).cpuSeconds;
  return { nodes: sample(pids()).cpuSeconds, postgres: postgresSeconds };
}

/** All clusters are measured for the same time, so each pays for as much idling. */
async function cpuDuring(clusters: readonly Cluster[], work: () => Promise<unknown>) {
  const starts = clusters.map((cluster) => ({ cluster, before: cpuOf(cluster) }));
  await work();
  return starts.map(({ cluster, before }): Cpu => {
    const after = cpuOf(cluster);
    return { nodes: after.nodes - before.nodes, postgres: after.postgres - before.postgres };
  });
}

/** Postgres is down until the measurement begins. The trims are part of it, after the shortest grace with default ticks. */
async function startOnBacklog({ root, directory: filled }: Site): Promise<Cluster> {
  const directory = `${filled}-run`;
  copyNodes(filled, directory);
  const postgres = await startPostgres();
  await postgres.stop('fast');
  const hasGrace = readFileSync(join(root, 'fastpaca.example.env'), 'utf8').includes(GRACE);
  const env = {
    ...archiveAt(postgres.url),
    FASTPACA_TAIL_KEEP: String(WINDOW_MESSAGES),
    ...(hasGrace && { [GRACE]: '4000' }),
  };
  return { ...(await startNodes({ root, directory, nodes }, env)), postgres };
}

/** Asks for the last conversation of each group only, because a listing would cost too much CPU. */
async function drain({ urls, postgres }: Cluster, ids: readonly string[]): Promise<void> {
  await postgres.run();
  for (const id of new Map(ids.toSorted().map((each) => [groupOf(each), each])).values()) {
    const isTrimmed = async (): Promise<boolean> => {
      const { json } = await call(`${urls[0]}/v1/contexts/${id}?consistency=stale`);
      return json['trimmed_seq'] === MESSAGES - WINDOW_MESSAGES || delay(POLL_MS, false);
    };
    await until(`${id} to be archived and trimmed`, isTrimmed, DRAINED_MS);
  }
  // The words for the search follow the flushes, and are much of Postgres' work.
  const isIndexed = async (): Promise<boolean> => {
    const [row] = await postgres.query('SELECT count(*)::int FROM message_words');
    return row?.['count'] === (ids.length + 1) * MESSAGES || delay(4 * POLL_MS, false);
  };
  await until('all messages to be indexed', isIndexed, DRAINED_MS);
}

async function measureBacklog(): Promise<Cpu[][]> {
  const ids = idsOf(options.contexts);
  const sites = roots.map((root, i) => ({ root, directory: join(dir, `backlog-${i}`), nodes }));
  await Promise.all(sites.map((site) => fillBacklog(site, ids, MESSAGES)));
  const runs: Cpu[][] = [];
  for (let run = 1; run <= options.runs; run++) {
    const clusters = await Promise.all(sites.map(startOnBacklog));
    const drainAll = () => Promise.all(inOrderOf(run, clusters).map((one) => drain(one, ids)));
    runs.push(await cpuDuring(clusters, drainAll));
    console.error(`backlog, run ${run}: ${JSON.stringify(runs.at(-1))}`);
    for (const { postgres } of clusters) {
      const [row] = await postgres.query('SELECT count(*)::int FROM messages');
      assert.equal(row?.['count'], (ids.length + 1) * MESSAGES, 'messages in Postgres');
    }
    await stopAll(clusters);
  }
  return runs;
}

async function startEmpty(root: string, name: string, hasArchive: boolean): Promise<Cluster> {
  const postgres = await startPostgres();
  if (!hasArchive) await postgres.stop('fast');
  const env = hasArchive ? archiveAt(postgres.url) : {};
  return { ...(await startNodes({ root, directory: join(dir, name), nodes }, env)), postgres };
}

/** Default settings. The last cluster has no archive, and shows what the appends alone take. */
async function measureTrickle(): Promise<Cpu[][]> {
  const clusters = await Promise.all([
    ...roots.map((root, i) => startEmpty(root, `trickle-${i}`, true)),
    startEmpty(HERE, 'no-archive', false),
  ]);
  const ids = idsOf(Math.min(TRICKLE_CONTEXTS, options.contexts));
  for (const { urls } of clusters) {
    await inTurns(
      ids,
      16,
      async (id) => void (await call(`${urls[0]}/v1/contexts/${id}`, 'PUT', {})),
    );
  }
  const load = { ids, rate: options.rate, messageBytes: MESSAGE_BYTES };
  const loads = clusters.map(({ urls }) => appendSteadily(urls, load));
  await delay(options.warmup * 1000);
  const runs: Cpu[][] = [];
  for (let run = 1; run <= options.runs; run++) {
    runs.push(await cpuDuring(clusters, () => delay(options.seconds * 1000)));
    console.error(`trickle, run ${run}: ${JSON.stringify(runs.at(-1))}`);
  }
  await Promise.all(loads.map((each) => each.stop()));
  await stopAll(clusters);
  return runs;
}

/** The median of the runs, and that of their ratios to the first cluster, with their range. */
function cellsOf(runs: readonly Cpu[][], cluster: number, part: (cpu: Cpu) => number) {
  const valuesOf = (i: number) => runs.map((run) => part(run[i] ?? assert.fail()));
  const [own, first] = [valuesOf(cluster), valuesOf(0)];
  const ratios = own.flatMap((value, run) => (first[run] ? value / first[run] : []));
  const range = [Math.min(...ratios), Math.max(...ratios)].map((ratio) => ratio.toFixed(3));
  const ratio = `${median(ratios)?.toFixed(3)} (${range.join('–')})`;
  return [median(own), cluster === 0 || ratios.length === 0 ? '–' : ratio];
}

const PARTS: readonly ((cpu: Cpu) => number)[] = [
  (cpu) => cpu.nodes,
  (cpu) => cpu.postgres,
  (cpu) => cpu.nodes + cpu.postgres,
];

printHead('Load', 'Checkout', 'Nodes, CPU s', 'Ratio', 'Postgres', 'Ratio', 'Both', 'Ratio');
for (const load of options.loads) {
  const runs = load === 'backlog' ? await measureBacklog() : await measureTrickle();
  const rows = load === 'backlog' ? names : [...names, 'this, without an archive'];
  for (const [i, name] of rows.entries()) {
    printRow(load, name, ...PARTS.flatMap((part) => cellsOf(runs, i, part)));
  }
}
