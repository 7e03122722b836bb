/** Runs the command of one step, with a time limit, and measures it. */
import { spawn } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { appendFileSync, closeSync, openSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { ROOT } from '../programs.ts';
import type { Result } from './results.ts';

/** A step that hangs is ended, and fails. */
const MINUTES_MAX = 25;

interface Options {
  readonly logFile: string;
  readonly env: NodeJS.ProcessEnv;
  /** Ends the step with all its processes. */
  readonly signal: AbortSignal;
}

export async function execute(line: string, { logFile, env, signal }: Options): Promise<Result> {
  const began = performance.now();
  const log = openSync(logFile, 'w');
  const script = `(${line}) 3>&-; code=$?; times >&3; exit $code`;
  // A process group of its own, so that one signal reaches its servers too.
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
    if (child.exitCode === null && child.signalCode === null) process.kill(-Number(child.pid));
  });
  const [times, [code]] = await Promise.all([
    text(child.stdio[3] as Readable),
    once(child, 'exit'),
  ]);
  listener[Symbol.dispose]();
  return {
    hasPassed: code === 0,
    seconds: (performance.now() - began) / 1000,
    cpuSeconds: secondsIn(times),
  };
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
