/**
 * The one queue of all steps: their order, and which run side by side. A node that gets no CPU
 * for a second counts as down, so clusters have few neighbours.
 */
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { ROOT } from '../programs.ts';
import { commandOf } from './commands.ts';
import { matching } from './parts.ts';
import { withTimes, type Step } from './times.ts';

/** They take every core, or allow no call to fail. */
export const ALONE = matching(['torture/short-round', 'torture/small-disk', 'cluster/slow-links']);
const STARTS_CLUSTER = /(\.start|\.create|start\w*Cluster)\(\s*[2-9]\b|'--cluster'/;
/** Very large texts, and clusters that the pattern above does not find. */
const DEMANDING = [
  'short',
  ...matching([
    'chat/browser',
    'cli/large-files',
    'deploy/compose',
    'deploy/helm',
    'ingest/large-texts',
    'jobs/disk-pressure',
    'jobs/full-disks',
    'providers/long-base64',
    'raft/sim/sim',
    'sdk/adapters/oversize',
  ]),
];

export interface Job extends Step {
  readonly isDemanding: boolean;
  readonly needs: readonly string[];
}

function demandsCores(step: string): boolean {
  if (DEMANDING.includes(step) || ALONE.includes(step)) return true;
  return step.endsWith('.ts') && STARTS_CLUSTER.test(readFileSync(join(ROOT, step), 'utf8'));
}

/** Demanding steps come first, as they run in a row. Short ones fill the gaps at the end. */
export function jobsOf(steps: readonly string[]): Job[] {
  return withTimes(steps)
    .map((step) => ({
      ...step,
      isDemanding: demandsCores(step.name),
      needs: commandOf(step.name).needs,
    }))
    .toSorted((a, b) => Number(b.isDemanding) - Number(a.isDemanding) || b.seconds - a.seconds);
}

/**
 * The job to start now, if any. There is one more than the cores, because many steps mostly wait.
 * Half of the cores take demanding jobs, and all of them once no other job is left.
 */
export function nextJob(
  waiting: readonly Job[],
  running: readonly Job[],
  cores = availableParallelism(),
): Job | undefined {
  const unfinished = new Set([...waiting, ...running].map(({ name }) => name));
  const ready = waiting.filter(({ needs }) => !needs.some((name) => unfinished.has(name)));
  if (running.length === 0) return ready[0];
  if (running.length > cores || running.some(({ name }) => ALONE.includes(name))) return undefined;
  const sociable = ready.filter(({ name }) => !ALONE.includes(name));
  const demanding = running.filter(({ isDemanding }) => isDemanding).length;
  if (demanding < cores / 2) return sociable[0];
  const light = sociable.find(({ isDemanding }) => !isDemanding);
  return light ?? (demanding < cores ? sociable[0] : undefined);
}

/** After `signal`, no job starts. */
export async function runQueue(
  jobs: readonly Job[],
  run: (step: string) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  const waiting = new Set(jobs);
  const running = new Map<Job, Promise<unknown>>();
  for (;;) {
    const job = signal.aborted ? undefined : nextJob([...waiting], [...running.keys()]);
    if (job !== undefined) {
      waiting.delete(job);
      running.set(
        job,
        run(job.name).then(() => running.delete(job)),
      );
    } else if (running.size > 0) await Promise.race(running.values());
    else return;
  }
}
