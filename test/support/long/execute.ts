/** Runs the command of one step, with a time limit, and measures it. */
import { spawn } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { appendFileSync, closeSync, openSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import type { Readable } from 'node:stream';
import { ROOT } from '../programs.ts';
import type { Result } from './results.ts';

/** A step that hangs is ended, and fails. */
const MINUTES_MAX = 30;

/**
 * Runs $1 in a process group of its own, which its servers join. Node's `detached` would also make
 * a session, and Linux gives a session with a cluster no more CPU than one with a single process.
 */
const SCRIPT = `
  set -m
  (eval "$1") 3>&- &
  set +m
  step=$!
  # A step that is ended has ten seconds to clean up.
  trap 'kill -TERM -$step; for _ in {1..100}; do kill -0 -$step && sleep 0.1; done 2>&-' TERM INT HUP
  wait $step
  code=$?
  # Servers that the step has left, even frozen ones, would slow the next steps.
  kill -KILL -$step 2>&-
  times >&3
  exit $code`;

interface Options {
  readonly logFile: string;
  readonly env: NodeJS.ProcessEnv;
  /** Ends the step. */
  readonly signal: AbortSignal;
}

export async function execute(line: string, { logFile, env, signal }: Options): Promise<Result> {
  const began = performance.now();
  const log = openSync(logFile, 'w');
  const child = spawn('bash', ['-c', SCRIPT, 'bash', line], {
    cwd: ROOT,
    env,
    stdio: ['ignore', log, log, 'pipe'],
  });
  closeSync(log);
  const end = AbortSignal.any([signal, AbortSignal.timeout(MINUTES_MAX * 60_000)]);
  const listener = addAbortListener(end, () => {
    appendFileSync(logFile, `\nEnded: ${end.reason}\n`);
    child.kill();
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
