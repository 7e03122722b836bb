/** Start of every benchmark: help, refusal of bad options, and cleanup after a signal. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../src/base/errors.ts';
import { helpOf, parseFlags, type Flags, type Values } from './flags.ts';
import { isInMemory } from './measure/proc.ts';

/** Returns the values of the flags. Exits with the usage text on --help, and for a bad value. */
export function startProgram<F extends Flags>(command: string, flags: F): Values<F> {
  const usage = `npm run bench -- ${command} [options]\n\n${helpOf(flags)}`;
  const args = process.argv.slice(2);
  if (args.includes('--help')) {
    console.log(usage);
    process.exit(0);
  }
  if (isInMemory(tmpdir())) {
    console.error(`warning: ${tmpdir()} is in memory, where syncing is free; set TMPDIR`);
  }
  // Each server, directory and application has an exit listener, which a signal alone would skip.
  process.setMaxListeners(100);
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));
  try {
    return parseFlags(flags, args);
  } catch (error) {
    return refuse(`${messageOf(error)}\n\n${usage}`);
  }
}

/** Exits because of bad arguments. The exit code 1 is for wrong results. */
export function refuse(reason: unknown): never {
  console.error(messageOf(reason));
  process.exit(2);
}

/** Refuses the arguments if `read` throws, as for flags that contradict each other. */
export function checked<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    return refuse(error);
  }
}

/** Returns `directory`, by default a new one, and removes it when the program exits. */
export function temporary(directory = mkdtempSync(join(tmpdir(), 'fastpaca-bench-'))): string {
  process.once('exit', () => rmSync(directory, { recursive: true, force: true, maxRetries: 10 }));
  return directory;
}
