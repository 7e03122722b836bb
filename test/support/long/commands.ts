/** What each step runs, and which steps it needs. A step is a long test or a command. */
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
  /** It runs only when these steps have passed. */
  readonly needs: readonly string[];
}

/** Only `.ci/run` has these steps. */
export const INSTALLS = ['npm-packages', 'tools', 'python-packages'];
const READY = [...INSTALLS, 'build'];

const COMMANDS: Readonly<Record<string, Command>> = {
  'npm-packages': { line: 'npm ci', needs: [] },
  tools: { line: 'test/tools/install.sh', needs: [] },
  'python-packages': { line: 'sdk/python/test.sh --install', needs: [] },
  build: {
    line: 'node test/support/long/build.ts && npm run prepack -w sdk',
    needs: ['npm-packages'],
  },
  // Both compile sdk/dist.
  check: { line: 'npm run check', needs: ['npm-packages', 'build'] },
  lint: { line: 'npm run lint', needs: ['npm-packages'] },
  // As in the README: with nothing built.
  short: { line: `unset ${Object.keys(BUILT).join(' ')}; npm test`, needs: ['npm-packages'] },
  python: { line: 'sdk/python/test.sh', needs: READY },
  'python-sample': {
    line: 'sdk/python/test.sh test_client test_release test_vectors',
    needs: READY,
  },
  'test:install': { line: 'npm run test:install', needs: READY },
  'test:install-sample': { line: 'npm run test:install -- npm binary', needs: READY },
};

export function commandOf(step: string): Command {
  // Only the simulation runs for long enough to repay V8's top compiler.
  const flags = step.startsWith('test/raft/') ? '' : TEST_FLAGS.join(' ');
  const line = `node ${flags} --test --test-reporter=./test/support/reporter.ts '${step}'`;
  return COMMANDS[step] ?? { line, needs: READY };
}
