/** Runs the chosen steps that are still due, records their results, and names what is left. */
import { readFileSync } from 'node:fs';
import type { Choice } from './choose.ts';
import { commandOf, INSTALLS } from './commands.ts';
import type { Result, Results } from './results.ts';
import { jobsOf, runQueue } from './schedule.ts';

interface Options {
  readonly results: Results;
  readonly execute: (step: string, logFile: string) => Promise<Result>;
  readonly print: (text: string) => void;
  /** Steps that it interrupts count as not run. */
  readonly signal: AbortSignal;
}

export interface Outcome {
  readonly passed: ReadonlyMap<string, Result>;
  readonly isComplete: boolean;
}

export async function runSteps(choice: Choice, options: Options): Promise<Outcome> {
  const { results, execute, print, signal } = options;
  const printList = (title: string, names: readonly string[]): void => {
    if (names.length > 0) print([`\n${title}`, ...names].join('\n  '));
  };
  const earlier = choice.resumes ? results.passed() : new Set<string>();
  const due = choice.steps.filter((step) => !earlier.has(step));
  const needed = new Set(due.flatMap((step) => commandOf(step).needs));
  const steps = [...needed, ...due].filter((step) => choice.installs || !INSTALLS.includes(step));
  printList('The share of this commit, which `.ci/run share` repeats:', choice.share);
  if (choice.resumes) print(`${choice.steps.length - due.length} steps have passed earlier.`);

  const began = performance.now();
  const ended = new Map<string, Result>();
  const run = async (step: string): Promise<void> => {
    if (commandOf(step).needs.some((need) => ended.get(need)?.hasPassed === false)) return;
    const result = await execute(step, results.logOf(step));
    if (signal.aborted) return;
    ended.set(step, result);
    results.record(step, result);
    const times = `${padded(result.seconds)} s ${padded(result.cpuSeconds)} s of CPU`;
    print(`${result.hasPassed ? 'ok    ' : 'FAILED'} ${times}  ${step}`);
    if (!result.hasPassed) print(readFileSync(results.logOf(step), 'utf8'));
  };
  await runQueue(jobsOf(steps), run, signal);

  const passed = new Map(ended.entries().filter(([, { hasPassed }]) => hasPassed));
  const cpuSeconds = ended.values().reduce((sum, result) => sum + result.cpuSeconds, 0);
  const duration = `${minutes((performance.now() - began) / 1000)} and ${minutes(cpuSeconds)} of CPU`;
  print(`\n${passed.size} of ${steps.length} steps passed, in ${duration}.`);
  print(`Their output is in ${results.folder}.`);
  if (results.isOutdated) print('The checkout changed, so --resume repeats the later steps.');
  printList(
    'FAILED:',
    steps.filter((step) => ended.has(step) && !passed.has(step)),
  );
  printList(
    'Did not run:',
    steps.filter((step) => !ended.has(step)),
  );
  return { passed, isComplete: passed.size === steps.length };
}

const padded = (seconds: number): string => seconds.toFixed(0).padStart(4);
const minutes = (seconds: number): string => `${(seconds / 60).toFixed(1)} minutes`;
