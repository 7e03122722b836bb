/** Runs the command of one step, with a time limit, and measures it. */
import { spawn, type ChildProcess } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { appendFileSync, closeSync, openSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { ROOT } from '../programs.ts';
import type { Result } from './results.ts';

/** A step that hangs is ended, and fails. */
const MINUTES_MAX = 30;
/** Time for a step that is ended to clean up. */
const CLEAN_UP_MS = 10_000;

interface Options {
  readonly logFile: string;
  readonly env: NodeJS.ProcessEnv;
  /** Ends the step. */
  readonly signal: AbortSignal;
}

export async function execute(line: string, { logFile, env, signal }: Options): Promise<Result> {
  const began = performance.now();
  const log = openSync(logFile, 'w');
  const script = `trap : TERM; (${line}) 3>&-; code=$?; times >&3; exit $code`;
  // A process group of its own, which its servers join.
  const child = spawn('bash', ['-c', script], {
    cwd: ROOT,
    env,
    detached: true,
    stdio: ['ignore', log, log, 'pipe'],
  });
  closeSync(log);
  const end = AbortSignal.any([signal, AbortSignal.timeout(MINUTES_MAX * 60_000)]);
  const listener = addAbortListener(end, () => {
    appendFileSync(logFile, `\nEnded: ${end.reason}\n`);
    signalGroup(child, 'SIGTERM');
    setTimeout(() => child.kill('SIGKILL'), CLEAN_UP_MS).unref();
  });
  const [times, [code]] = await Promise.all([
    text(child.stdio[3] as Readable),
    once(child, 'exit'),
  ]);
  listener[Symbol.dispose]();
  // Servers that the step has left, even frozen ones, would slow the next steps.
  signalGroup(child, 'SIGKILL');
  return {
    hasPassed: code === 0 && !end.aborted,
    seconds: (performance.now() - began) / 1000,
    cpuSeconds: secondsIn(times),
  };
}

function signalGroup({ pid }: ChildProcess, signal: NodeJS.Signals): void {
  try {
    process.kill(-Number(pid), signal);
  } catch {
    // The group has no process left.
  }
}

/** The sum of what bash's `times` prints, such as `0m1.250s 0m0.300s`. */
function secondsIn(times: string): number {
  return times
    .matchAll(/(\d+)m(\d+)[.,](\d+)s/g)
    .reduce(
      (sum, [, minutes, seconds, rest]) =>
        sum + 60 * Number(minutes) + Number(`${seconds}.${rest}`),
      0,
    );
}
