/** What each step runs, and which steps it waits for. A step is a long test or a command. */
import { join } from 'node:path';
import { ROOT, TEST_FLAGS } from '../programs.ts';

const BUILDS = join(ROOT, 'node_modules/.cache/server');
/** The products of the step `build`, as variables for the tests. */
export const BUILT = {
  TEST_SERVER: join(BUILDS, 'server.js'),
  TEST_CLI: join(BUILDS, 'fastpaca.js'),
  TEST_CLIENT: join(BUILDS, 'client.tgz'),
};

export interface Command {
  /** For bash, in the root of the checkout. */
  readonly line: string;
  /** It starts when those of these steps that the run has have ended. */
  readonly after: readonly string[];
}

/** `.ci/run` begins with these steps. Downloads mostly wait, so the short tests run beside them. */
export const INSTALLS = ['npm-packages', 'tools', 'python-packages'];
/** `check` writes sdk/dist again, which the examples read. */
const READY = [...INSTALLS, 'build', 'check'];

const COMMANDS: Readonly<Record<string, Command>> = {
  'npm-packages': { line: 'npm ci', after: [] },
  tools: { line: 'test/tools/install.sh', after: [] },
  'python-packages': { line: 'sdk/python/test.sh --install', after: [] },
  build: {
    line: 'node test/support/long/build.ts && npm run prepack -w sdk',
    after: ['npm-packages'],
  },
  check: { line: 'npm run check', after: ['npm-packages', 'build'] },
  lint: { line: 'npm run lint', after: ['npm-packages'] },
  // As in the README: with nothing built.
  short: { line: `unset ${Object.keys(BUILT).join(' ')}; npm test`, after: ['npm-packages'] },
  python: { line: 'sdk/python/test.sh', after: READY },
  'python-sample': {
    line: 'sdk/python/test.sh test_client test_release test_vectors',
    after: READY,
  },
  'test:install': { line: 'npm run test:install', after: READY },
  'test:install-sample': { line: 'npm run test:install -- npm binary', after: READY },
};

export function commandOf(step: string): Command {
  // Only the simulation runs for long enough to repay V8's top compiler.
  const flags = step.startsWith('test/raft/') ? '' : TEST_FLAGS.join(' ');
  const line = `node ${flags} --test --test-reporter=./test/support/reporter.ts '${step}'`;
  return COMMANDS[step] ?? { line, after: READY };
}
