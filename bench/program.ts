/** Command line of the comparisons: help, refusal of bad options, and cleanup after a signal. */
import { tmpdir } from 'node:os';
import { messageOf } from '../src/base/errors.ts';
import { isInMemory } from './measure/proc.ts';

/** Returns the options. Exits with the usage text on --help, and if `parse` throws. */
export function startProgram<T>(usage: string, parse: (args: string[]) => T): T {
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
    return parse(args);
  } catch (error) {
    console.error(`${messageOf(error)}\n\n${usage}`);
    process.exit(2);
  }
}

export function whole(option: string, text: string, least = 1): number {
  if (/^\d+$/.test(text) && Number(text) >= least) return Number(text);
  throw new Error(`--${option}: "${text}" is no whole number of at least ${least}`);
}

/** Numbers between commas, each once. */
export function wholes(option: string, list: string, least = 1): number[] {
  return [...new Set(list.split(',').map((text) => whole(option, text, least)))];
}

/** The entries that a list names, in the order of `all`. */
export function named<T extends { name: string }>(option: string, list: string, all: readonly T[]) {
  const [names, known] = [list.split(','), all.map(({ name }) => name)];
  const unknown = names.find((name) => !known.includes(name));
  if (unknown === undefined) return all.filter(({ name }) => names.includes(name));
  throw new Error(`--${option}: "${unknown}" is none of ${known.join(', ')}`);
}
