/**
 * `.ci/run` and `npm run test:long`: runs the named steps through one queue. It imports no
 * package, because installing them is a step.
 */
import { join } from 'node:path';
import { ROOT } from '../programs.ts';
import { newSharedParent } from '../shared-folders.ts';
import { choose, USAGE, type Choice } from './choose.ts';
import { BUILT, commandOf } from './commands.ts';
import { execute } from './execute.ts';
import { Results, versionOf } from './results.ts';
import { runSteps } from './run-steps.ts';
import { recordTimes } from './times.ts';

let choice: Choice;
try {
  choice = choose(process.argv.slice(2), versionOf(ROOT));
} catch (error) {
  console.error(`${(error as Error).message}\n\n${USAGE}`);
  process.exit(2);
}

const stop = new AbortController();
const { signal } = stop;
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => stop.abort());
const env = {
  ...process.env,
  ...BUILT,
  TEST_SHARED: newSharedParent(),
  NODE_COMPILE_CACHE: join(ROOT, 'node_modules/.cache/compile'),
};

const { passed, isComplete } = await runSteps(choice, {
  results: new Results(join(ROOT, 'build/test-results'), () => versionOf(ROOT)),
  execute: (step, logFile) => execute(commandOf(step).line, { logFile, env, signal }),
  print: console.log,
  signal,
});
if (process.env['UPDATE_TIMES']) recordTimes(passed);
if (!isComplete) process.exitCode = 1;
