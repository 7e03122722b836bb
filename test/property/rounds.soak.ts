/** The long tests that repeat one case, with ten times their rounds. */
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { ROOT } from '../support/programs.ts';

const FILES = [
  'access/tenants',
  'contexts/edits',
  'contexts/histories',
  'contexts/released',
  'gateway/omit/refusals',
  'gateway/rooms/random-turns',
  'http/overload/large-uploads',
  'replication/outcomes',
  'torture/small-disk',
];
// With it, a file would report to this process' runner in binary.
const { NODE_TEST_CONTEXT: _, ...env } = process.env;

for (const file of FILES) {
  test(file, async ({ signal }) => {
    const options = { cwd: ROOT, env: { ...env, TEST_ROUNDS: '10' }, signal };
    await promisify(execFile)(process.execPath, [`test/${file}.long.ts`], options);
  });
}
