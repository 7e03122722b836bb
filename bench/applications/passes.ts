/**
 * Runs an application scenario. All servers and applications start once and stay up. Each point
 * is filled once, then measured in interleaved passes over the subjects.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { deltaOf, type LoadResult } from '../load/job.ts';
import { Latencies } from '../load/latencies.ts';
import { sampleMachine, sampleProcesses } from '../measure/proc.ts';
import { scrape } from '../measure/prometheus.ts';
import { lineOf, settle, type Measurement, type RunOptions } from '../runner.ts';
import type { ApplicationScenario, Point } from '../scenarios.ts';
import type { RunningServers, Servers } from '../subjects/types.ts';
import { partition, rotation, TURNS_EACH } from './plans.ts';
import { startApplication, type ApplicationProcess } from './process.ts';
import type { ApplicationSubject } from './subjects.ts';
import type { Commands } from './types.ts';

const ROOT = resolve(import.meta.dirname, '../..');
/** Factors for the first warm-up: an application compiles its code, and so do the store's nodes. */
const FIRST_WARMUP = { application: 8, store: 40, secondsMax: 20 } as const;
const FILL_WORKERS = 8;
/** Shorter conversations would outgrow their length at once, so each pass gets new ones. */
const LONG_MESSAGES = 100;
/** New conversations suffice for this multiple of the last rate. */
const RATE_MARGIN = 1.5;

export interface PassOptions extends RunOptions {
  readonly scenario: ApplicationScenario;
  readonly points: readonly Point[];
  readonly runs: number;
}

export interface Outcome {
  readonly measurements: Measurement[];
  /** By subject. */
  readonly guarantees: Record<string, string>;
}

interface Participant {
  readonly subject: ApplicationSubject;
  readonly servers: RunningServers;
  readonly application: ApplicationProcess;
  readonly guarantee: string;
  last: LoadResult | null;
}

export class Passes {
  readonly #options: PassOptions;
  readonly #servers = new Map<Servers, RunningServers | null>();
  readonly #conversations = new Map<string, string[]>();
  readonly #cleanups: (() => unknown)[] = [];
  /** Differs between runs, because a cluster given by --url keeps its conversations. */
  readonly #prefix = `bench-${Date.now().toString(36)}`;
  #created = 0;

  constructor(options: PassOptions) {
    this.#options = options;
  }

  async run(subjects: readonly ApplicationSubject[]): Promise<Outcome> {
    const { scenario, points, runs, say } = this.#options;
    const participants: Participant[] = [];
    const measurements: Measurement[] = [];
    try {
      for (const subject of subjects) participants.push(...(await this.#start(subject)));
      for (const point of points) {
        for (const participant of participants) await this.#prepare(participant, point);
        for (let run = 1; run <= runs; run++) {
          for (const participant of run % 2 === 1 ? participants : participants.toReversed()) {
            const subject = participant.subject.name;
            const result = await this.#measure(participant, point);
            measurements.push({ scenario: scenario.name, point, subject, run, result });
            say(`${scenario.name}, ${subject}, ${point.label}, run ${run}: ${lineOf(result)}`);
          }
        }
      }
    } finally {
      for (const cleanup of this.#cleanups.toReversed()) await cleanup();
    }
    const guarantees = participants.map(({ subject, guarantee }) => [subject.name, guarantee]);
    return { measurements, guarantees: Object.fromEntries(guarantees) };
  }

  /** Empty if the subject is not installed. */
  async #start(subject: ApplicationSubject): Promise<Participant[]> {
    const { points, profileDirectory, say } = this.#options;
    const servers = subject.missing ? null : await this.#startServers(subject.servers);
    if (servers === null) {
      const remedy = subject.missing ?? `put ${subject.servers.name} on the PATH`;
      say(`${subject.name}: not installed, left out. To add it: ${remedy}`);
      return [];
    }
    const application = startApplication(subject.program, profileDirectory);
    this.#cleanups.push(() => application.stop());
    const { note } = await application.send('open', {
      urls: servers.urls,
      root: subject.root ?? ROOT,
      workers: Math.max(FILL_WORKERS, ...points.map(({ clients }) => clients)),
      messageBytes: points[0]?.messageBytes ?? 0,
    });
    const guarantee = `${subject.guarantee} Servers: ${servers.version}. ${note}`.trim();
    return [{ subject, servers, application, guarantee, last: null }];
  }

  async #startServers(servers: Servers): Promise<RunningServers | null> {
    const known = this.#servers.get(servers);
    if (known !== undefined) return known;
    const {
      scenario: { nodes },
      env,
      profileDirectory,
    } = this.#options;
    const directory = mkdtempSync(join(tmpdir(), 'fastpaca-bench-'));
    const remove = (): void => rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
    process.once('exit', remove);
    this.#cleanups.push(() => process.off('exit', remove), remove);
    const running = await servers.start({ nodes, env, directory, profileDirectory });
    this.#cleanups.push(() => running?.stop());
    this.#servers.set(servers, running);
    return running;
  }

  async #fill({ application }: Participant, point: Point, count: number): Promise<string[][]> {
    const newId = (): string => `${this.#prefix}-${this.#created++}`;
    const sets = Array.from({ length: count }, () => Array.from({ length: point.contexts }, newId));
    const plans = partition(sets.flat(), Math.min(FILL_WORKERS, point.contexts));
    await application.send('fill', { plans, length: point.messagesEach });
    return sets;
  }

  /** Plans over the point's lasting conversations, which the first call fills. */
  async #plans(participant: Participant, point: Point): Promise<string[][]> {
    const { name, conversationsOf = name } = participant.subject;
    const key = `${conversationsOf}: ${point.contexts} × ${point.messagesEach} messages`;
    let ids = this.#conversations.get(key);
    if (ids === undefined) {
      const start = performance.now();
      ids = (await this.#fill(participant, point, 1)).flat();
      this.#conversations.set(key, ids);
      this.#options.say(`${key} filled in ${((performance.now() - start) / 1000).toFixed(1)} s`);
    }
    return partition(ids, point.clients);
  }

  async #prepare(participant: Participant, point: Point): Promise<void> {
    const { points, warmupSeconds } = this.#options;
    const clients = Math.max(...points.map((one) => one.clients));
    const plans = await this.#plans(participant, { ...point, clients });
    const isStore = ['turns', 'appends'].includes(participant.subject.program);
    const factor = isStore ? FIRST_WARMUP.store : FIRST_WARMUP.application;
    const seconds = Math.min(warmupSeconds * factor, FIRST_WARMUP.secondsMax);
    participant.last ??= await load(participant, { plans, seconds });
  }

  async #measure(participant: Participant, point: Point): Promise<LoadResult> {
    const { scenario, seconds, warmupSeconds, settleSeconds } = this.#options;
    const { application, last } = participant;
    const lasting = await this.#plans(participant, point);
    let plans = lasting;
    if (scenario.name === 'turns' && point.messagesEach < LONG_MESSAGES && last !== null) {
      const turns = (last.units / last.seconds) * seconds * RATE_MARGIN;
      const sets = Math.floor(turns / (point.contexts * TURNS_EACH)) + 1;
      plans = rotation(await this.#fill(participant, point, sets), point.clients);
    }
    await settle(settleSeconds);
    // A warm-up lasts at least one operation, which takes some subjects longer than the window.
    const isSlow = (last?.latency?.p50 ?? 0) > seconds * 1000;
    if (!isSlow) await application.send('load', { plans: lasting, seconds: warmupSeconds });
    participant.last = await load(participant, { plans, seconds });
    return participant.last;
  }
}

function growth(before: number | null = null, after: number | null = null): number | null {
  return before === null || after === null ? null : after - before;
}

/** One window, with samples of the servers at both ends. */
async function load(participant: Participant, command: Commands['load']): Promise<LoadResult> {
  const { servers, application } = participant;
  const sample = () => ({ ...sampleProcesses(servers.pids()), ...sampleMachine(tmpdir()) });
  const metrics = await scrape(servers.metricsUrls);
  const before = sample();
  const reply = await application.send('load', command);
  const after = sample();
  const latencies = new Latencies();
  for (const ms of reply.latencies) latencies.add(ms);
  const serverCpuSeconds = growth(before.cpuSeconds, after.cpuSeconds);
  const busy = growth(before.busySeconds, after.busySeconds);
  const ownCpuSeconds = (serverCpuSeconds ?? 0) + reply.cpuSeconds;
  return {
    seconds: reply.seconds,
    requests: latencies.count,
    units: latencies.count,
    messagesRead: reply.messagesRead,
    latency: latencies.percentiles(),
    errors: Object.values(reply.errorKinds).reduce((sum, count) => sum + count, 0),
    errorKinds: reply.errorKinds,
    serverCpuSeconds,
    generatorCpuSeconds: reply.cpuSeconds,
    otherCpuSeconds: busy === null ? null : Math.max(0, busy - ownCpuSeconds),
    serverWrittenBytes: growth(before.writtenBytes, after.writtenBytes),
    serverResidentBytes: after.residentBytes ?? null,
    diskFlushes: growth(before.flushes, after.flushes),
    nodes: deltaOf(metrics, await scrape(servers.metricsUrls)),
    answerBytes: 0,
    sendDelay: null,
    unanswered: 0,
    frames: 0,
    frameLatency: null,
  };
}
