/** Runs the Python programs of this folder, and finds the files of real models that they read. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { installed, tool, TOOLS } from '../../support/tools.ts';

const OUTPUT_BYTES_MAX = 256 * 1024 * 1024;

/** Path below the folder with `tokenizer` and `templates`. */
export function modelFile(path: string): string {
  return installed(path, join(TOOLS, 'models', path));
}

/** The program reads JSON and prints JSON. */
export async function python<Output>(
  [program = '', ...args]: readonly string[],
  input: unknown,
): Promise<Output> {
  const running = promisify(execFile)(
    tool('python', 'python'),
    [join(import.meta.dirname, program), ...args],
    { maxBuffer: OUTPUT_BYTES_MAX },
  );
  // A program that fails early closes the pipe; its exit code reports that.
  running.child.stdin?.on('error', () => {}).end(JSON.stringify(input));
  return JSON.parse((await running).stdout);
}
