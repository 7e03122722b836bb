/** Runs a program of this repository and returns its output and exit code. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

export const ROOT = join(import.meta.dirname, '../..');
/**
 * Node's flags for the servers of a test; benchmarks and soaks get none. V8's top compiler would
 * take a third of the CPU of so short a life. The flag also gives servers a compile cache that the
 * tests' processes do not overwrite.
 */
export const SERVER_FLAGS = /\.(test|long|part)\.ts$/.test(process.argv[1] ?? '') ? ['--max-opt=2'] : [];
/** Shortens the pauses of their background jobs, likewise. */
export const SERVER_ENV = SERVER_FLAGS.length > 0 ? { TEST_INTERVAL_SCALE: '0.25' } : {};

/** Node's flags for the processes of the tests themselves. */
export const TEST_FLAGS = [
  // Few tests run for long enough to repay V8's top compiler, and most of their objects die young.
  '--max-opt=2',
  '--min-semi-space-size=32',
  // A full collection marks all that the process has loaded.
  '--initial-old-space-size=256',
  '--single-threaded-gc',
  '--no-flush-bytecode',
];

export const SERVER_SOURCE = join(ROOT, 'src/main.ts');
const CLI_SOURCE = join(ROOT, 'cli/fastpaca.js');
/** Programs of the tests' nodes and commands. long/build.ts bundles them. */
export const SERVER = process.env['TEST_SERVER'] ?? SERVER_SOURCE;
export const CLI = process.env['TEST_CLI'] ?? CLI_SOURCE;

/**
 * Command line that runs `file`. With TEST_PROGRAM, the path of a binary or an installed
 * `fastpaca`, that program stands for the server and the command line of the checkout.
 */
export function commandOf(file: string): [string, ...string[]] {
  const program = process.env['TEST_PROGRAM'];
  const path = resolve(ROOT, file);
  if (program && (path === SERVER || path === SERVER_SOURCE)) return [resolve(program), 'start'];
  if (path === CLI_SOURCE) return program ? [resolve(program)] : [process.execPath, CLI];
  const isServer = path === SERVER || path.endsWith('/src/main.ts');
  return [process.execPath, ...(isServer ? SERVER_FLAGS : []), path];
}

export const quoted = (words: readonly string[]): string =>
  words.map((word) => `'${word}'`).join(' ');

/** With the flags of a server, since it may start one. */
export const FASTPACA = [process.execPath, ...SERVER_FLAGS, CLI];

/** Puts the command `fastpaca` into a folder. */
export function writeFastpaca(folder: string): void {
  const script = `#!/bin/sh\nexec ${quoted(FASTPACA)} "$@"\n`;
  writeFileSync(join(folder, 'fastpaca'), script, { mode: 0o755 });
}

const detached = new Set<ChildProcess>();

/** A detached child has left the process group of its test, so a run that is stopped would miss it. */
export function endOnStop(child: ChildProcess): void {
  if (!process.listeners('SIGTERM').includes(endDetached)) process.on('SIGTERM', endDetached);
  detached.add(child);
  child.once('exit', () => detached.delete(child));
}

function endDetached(): void {
  for (const { pid } of detached) process.kill(-Number(pid), 'SIGKILL');
  process.exit(1);
}

export interface Ended {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** `file` from the root of the repository; of this process' environment it gets PATH alone. */
export async function execute(file: string, args: readonly string[], { cwd, env, input }: { cwd: string; env: Record<string, string>; input?: string | undefined }): Promise<Ended> {
  const [command, ...first] = commandOf(file);
  const child = spawn(command, [...first, ...args], { cwd, env: { PATH: process.env['PATH'] ?? '', NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? '', ...env }, stdio: [input === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'] });
  // A command may end without reading its input.
  child.stdin?.on('error', () => undefined).end(input);
  let out = '';
  let err = '';
  child.stdout?.on('data', (chunk) => (out += String(chunk)));
  child.stderr?.on('data', (chunk) => (err += String(chunk)));
  const [code]: unknown[] = await once(child, 'close');
  return { code: Number(code), out, err };
}

/** For `node --import`: makes the process report these versions. */
export function pretendVersions(versions: Readonly<Record<string, string>>): string {
  const value = JSON.stringify({ ...process.versions, ...versions });
  return `data:text/javascript,Object.defineProperty(process, 'versions', { value: ${value} })`;
}
