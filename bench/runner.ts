/** Starts the servers and applications of a comparison, samples them around a load, stops them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startApplication, type ApplicationProcess } from './applications/process.ts';
import type { Subject } from './applications/subjects.ts';
import type { Connection, Outcome, PlainResult } from './applications/types.ts';
import { busySeconds, sampleProcesses } from './measure/proc.ts';
import { HERE } from './subjects/fastpaca.ts';
import type { RunningSubject, Servers, SubjectOptions } from './subjects/types.ts';

/** Cores that other work on the machine may use when a load begins. */
const BUSY_CORES_MAX = 0.15;
const SETTLE_POLL_MS = 500;

export interface Participant {
  readonly subject: Subject;
  readonly servers: RunningSubject;
  readonly application: ApplicationProcess;
  readonly guarantee: string;
}

/** Figures from /proc are null on other systems. */
export interface Sampled extends Outcome {
  readonly subject: string;
  readonly baseline?: string | undefined;
  readonly serverSeconds: number | null;
  /** CPU time of everything else on the machine, with the idle servers of other subjects. */
  readonly otherSeconds: number | null;
  readonly residentBytes: number | null;
}

export interface Measurement extends Sampled {
  /** Name of the load, such as "64 clients". */
  readonly load: string;
  readonly run: number;
  readonly plain?: { readonly alone: PlainResult; readonly beside: PlainResult };
}

type RunnerOptions = Omit<SubjectOptions, 'directory'> & { readonly store: Servers };

export class Runner {
  readonly #options: RunnerOptions;
  readonly #servers = new Map<Servers, RunningSubject | null>();
  readonly #cleanups: (() => unknown)[] = [];

  constructor(options: RunnerOptions) {
    this.#options = options;
  }

  /** Starts the servers once, in a temporary directory. Returns null if they are not installed. */
  async startServers(servers = this.#options.store): Promise<RunningSubject | null> {
    const known = this.#servers.get(servers);
    if (known !== undefined) return known;
    const directory = mkdtempSync(join(tmpdir(), 'fastpaca-bench-'));
    const remove = (): void => rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
    process.once('exit', remove);
    this.#cleanups.push(() => process.off('exit', remove), remove);
    const running = await servers.start({ ...this.#options, directory });
    this.#cleanups.push(() => running?.stop());
    this.#servers.set(servers, running);
    return running;
  }

  /** If the subject is not installed, returns a sentence on how to install it. */
  async start(
    subject: Subject,
    size: Pick<Connection, 'workers' | 'messageBytes'>,
  ): Promise<Participant | string> {
    const servers = subject.missing ? null : await this.startServers(subject.servers);
    if (servers === null) {
      const remedy = subject.missing ?? `put ${subject.servers?.name} on the PATH`;
      return `${subject.name} is not installed. To add it: ${remedy}`;
    }
    const application = startApplication(subject.program, this.#options.profileDirectory);
    this.#cleanups.push(() => application.stop());
    const connection = { ...size, urls: servers.urls, root: subject.root ?? HERE };
    const { note = '' } = await application.send('open', connection);
    const guarantee = `${subject.guarantee} Servers: ${servers.version}. ${note}`.trim();
    return { subject, servers, application, guarantee };
  }

  /** A program that fails need not call this: its exit ends all processes and removes the files. */
  async stop(): Promise<void> {
    for (const cleanup of this.#cleanups.toReversed()) await cleanup();
  }
}

/** Every other run goes backwards, so that no subject is always first. */
export function inOrderOf<T>(run: number, participants: readonly T[]): readonly T[] {
  return run % 2 === 1 ? participants : participants.toReversed();
}

/** Runs a load, with samples of the servers and the machine at both ends. */
export async function sampled(
  { subject, servers }: Participant,
  load: () => Promise<Outcome>,
): Promise<Sampled> {
  const [before, busy] = [sampleProcesses(servers.pids()), busySeconds()];
  const outcome = await load();
  const after = sampleProcesses(servers.pids());
  const serverSeconds = before && after && after.cpuSeconds - before.cpuSeconds;
  const own = (serverSeconds ?? 0) + outcome.cpuSeconds;
  return {
    ...outcome,
    subject: subject.name,
    baseline: subject.baseline,
    serverSeconds,
    otherSeconds: busy === null ? null : Math.max(0, (busySeconds() ?? 0) - busy - own),
    // A sum over the processes of Postgres would count its shared buffers many times.
    residentBytes: subject.servers?.name === 'postgres' ? null : (after?.residentBytes ?? null),
  };
}

/** Waits until the machine has nothing else to do, at most for `seconds`. */
export async function settle(seconds: number): Promise<void> {
  const deadline = performance.now() + seconds * 1000;
  while (performance.now() < deadline) {
    const before = busySeconds() ?? 0;
    await sleep(SETTLE_POLL_MS);
    if (((busySeconds() ?? 0) - before) / (SETTLE_POLL_MS / 1000) <= BUSY_CORES_MAX) return;
  }
}
