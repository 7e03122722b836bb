/** Runs the loads of `live`. Servers and applications start once and stay for all runs. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startProcess, type ApplicationProcess } from '../applications/process.ts';
import { sampleProcesses } from '../measure/proc.ts';
import { PYTHON } from '../packages/index.ts';
import type { RunningServers, Servers } from '../subjects/types.ts';
import type { Options } from './options.ts';
import { progressLine, type Measurement } from './report.ts';
import type { Subject } from './subjects.ts';
import { SPREAD_MS, TOKENS_A_SECOND } from './turn.ts';
import type { Commands, Load, PlainResult, Replies } from './types.ts';

/** Largest load of the warm-up. */
const WARM_UP = { answers: 100, tokens: 100 };
/** A load that takes so much longer than its tokens has a reader that never ends. */
const OVERDUE_MS = 300_000;

type Worker = ApplicationProcess<Commands, Replies>;
type Size = Omit<Load, 'prefix'>;

interface Started {
  readonly subject: Subject;
  readonly servers: RunningServers;
  readonly application: Worker;
  /** Makes the plain calls; null without --beside. */
  readonly neighbour: Worker | null;
}

const durationMs = ({ tokens }: Size): number => SPREAD_MS + (tokens * 1000) / TOKENS_A_SECOND;

/** Returns a function that gives the CPU time of these servers since this call. */
function startClock(servers: readonly RunningServers[]): () => number | null {
  const pids = servers.flatMap((each) => each.pids());
  const before = sampleProcesses(pids);
  return () => before && (sampleProcesses(pids)?.cpuSeconds ?? NaN) - before.cpuSeconds;
}

export class Runner {
  readonly #options: Options;
  readonly #servers = new Map<Servers, RunningServers>();
  readonly #workers: Worker[] = [];
  #loads = 0;

  constructor(options: Options) {
    this.#options = options;
  }

  get versions(): string[] {
    return [...new Set([...this.#servers.values()].map(({ version }) => version))];
  }

  /** After an error, the exit of this process ends all others and removes their files. */
  async run(): Promise<Measurement[]> {
    const { subjects, answers: loads, tokens, runs } = this.#options;
    const started: Started[] = [];
    for (const subject of subjects) started.push(await this.#start(subject));
    const warmUp = {
      answers: Math.min(WARM_UP.answers, Math.max(...loads)),
      tokens: Math.min(WARM_UP.tokens, tokens),
    };
    for (const each of started) {
      const [error] = (await this.#measure(each, warmUp, 0)).errors;
      if (error !== undefined)
        throw new Error(`${each.subject.name} failed in the warm-up: ${error}`);
    }
    const measurements: Measurement[] = [];
    for (let run = 1; run <= runs; run++) {
      for (const answers of loads) {
        // Every other run goes backwards, so that no subject is always first.
        for (const each of run % 2 === 1 ? started : started.toReversed()) {
          const measurement = await this.#measure(each, { answers, tokens }, run);
          console.error(progressLine(measurement));
          measurements.push(measurement);
        }
      }
    }
    await Promise.all(this.#workers.map((worker) => worker.stop()));
    await Promise.all([...this.#servers.values()].map((servers) => servers.stop()));
    return measurements;
  }

  async #start(subject: Subject): Promise<Started> {
    const servers =
      this.#servers.get(subject.servers) ?? (await this.#startServers(subject.servers));
    const application = this.#startWorker(subject.program);
    await application.send('open', { urls: servers.urls, root: subject.root });
    return {
      subject,
      servers,
      application,
      neighbour: this.#options.isBeside ? this.#startWorker('client') : null,
    };
  }

  async #startServers(servers: Servers): Promise<RunningServers> {
    const { nodes, profileDirectory } = this.#options;
    const directory = mkdtempSync(join(tmpdir(), 'fastpaca-live-'));
    process.on('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
    const running = await servers.start({ nodes, env: {}, directory, profileDirectory });
    if (running === null) throw new Error(`${servers.name} is not installed`);
    this.#servers.set(servers, running);
    return running;
  }

  #startWorker(program: Subject['program']): Worker {
    const profiles = this.#options.profileDirectory;
    const flags =
      profiles === null ? [] : ['--cpu-prof', `--cpu-prof-dir=${resolve(profiles, program)}`];
    const worker: Worker = startProcess(
      program,
      program.startsWith('python')
        ? [PYTHON, ['-B', join(import.meta.dirname, 'worker.py'), program]]
        : [process.execPath, [...flags, join(import.meta.dirname, 'worker.ts'), program]],
    );
    this.#workers.push(worker);
    return worker;
  }

  async #measure(started: Started, size: Size, run: number): Promise<Measurement> {
    const { subject, servers, neighbour } = started;
    if (neighbour === null) return this.#load(started, size, run);
    const withPlainCalls = async <T>(work: () => Promise<T>): Promise<[T, PlainResult]> => {
      await neighbour.send('startPlain', {
        urls: servers.urls,
        root: subject.root,
        prefix: `plain-${this.#loads++}`,
      });
      return [await work(), await neighbour.send('stopPlain', {})];
    };
    const [, alone] = await withPlainCalls(() => sleep(durationMs(size)));
    const [measurement, beside] = await withPlainCalls(() => this.#load(started, size, run));
    return { ...measurement, plain: { alone, beside } };
  }

  async #load(
    { subject, servers, application }: Started,
    size: Size,
    run: number,
  ): Promise<Measurement> {
    const own = startClock([servers]);
    const idle = startClock([...this.#servers.values()].filter((each) => each !== servers));
    const overdue = sleep(durationMs(size) + OVERDUE_MS, null, { ref: false });
    const result = await Promise.race([
      application.send('load', { ...size, prefix: `live-${this.#loads++}` }),
      overdue,
    ]);
    if (result === null) throw new Error(`${subject.name} did not end ${size.answers} answers`);
    return {
      ...result,
      subject,
      answers: size.answers,
      run,
      serverSeconds: own(),
      idleSeconds: idle(),
    };
  }
}
