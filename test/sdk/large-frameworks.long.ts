/** Runs the tests of test/frameworks with their packages and the packed client. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { newDirectory } from '../storage/stores.ts';
import { TEST_FLAGS } from '../support/programs.ts';
import { installed, LAZY_GC, TOOLS } from '../support/tools.ts';
import { compileCommonJs } from './packed/commonjs-project.ts';
import { documentedCode } from './package.ts';
import { app, cluster, KEY, url } from './setup.ts';

const ROOT = join(import.meta.dirname, '../..');
/** Code blocks of docs/frameworks that the tests import: the page, and the place in it. */
const SAMPLES = {
  claude: ['claude-agent-sdk', 0],
  'claude-tools': ['claude-agent-sdk', 1],
  mastra: ['mastra', -1],
  'assistant-ui': ['assistant-ui', -1],
} as const;
/** Files of test/ that test/frameworks imports. */
const SUPPORT = [
  'support/model',
  'support/oracle',
  'providers/simulation/dice.ts',
  'raft/sim/clock.ts',
];
const parent = newDirectory();
/** Has the client in its own `node_modules`, and the frameworks in that of its parent. */
const dir = join(parent, 'app');
const providers = spawn(process.execPath, [join(ROOT, 'test/sdk/adapters/priced-providers.ts')], {
  stdio: ['pipe', 'pipe', 'inherit'],
});
const [providersUrl] = await Promise.race([
  once(providers.stdout, 'data'),
  once(providers, 'exit').then(() => []),
]);
/** Nothing else is inherited, so that no framework finds a real account. */
const ENVIRONMENT = {
  ...LAZY_GC,
  PATH: process.env['PATH'],
  HOME: join(app, '..'),
  FASTPACA_URL: url,
  FASTPACA_API_KEY: KEY,
  PROVIDERS_URL: String(providersUrl).trim(),
  CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1',
  MASTRA_TELEMETRY_DISABLED: '1',
  MASTRA_OFFLINE: '1',
  ORACLE_RUNS: process.env['ORACLE_RUNS'],
  TEST_ROUNDS: process.env['TEST_ROUNDS'],
  TEST_SEED: process.env['TEST_SEED'],
};
const TIMEOUT = ENVIRONMENT.ORACLE_RUNS === undefined ? ['--test-timeout=300000'] : [];

async function run(...args: string[]): Promise<void> {
  const fail = (error: { stdout: string; stderr: string }): never =>
    assert.fail(error.stdout + error.stderr);
  await promisify(execFile)(process.execPath, args, { cwd: dir, env: ENVIRONMENT }).catch(fail);
}

before(async () => {
  const copy = (from: string, to: string): void => cpSync(from, join(dir, to), { recursive: true });
  copy(join(ROOT, 'test/frameworks'), '.');
  const packages = installed('Mastra', join(TOOLS, 'frameworks/node_modules'));
  symlinkSync(packages, join(parent, 'node_modules'));
  copy(join(app, 'node_modules/@fastpaca'), 'node_modules/@fastpaca');
  mkdirSync(join(dir, 'node_modules/@ai-sdk'));
  for (const provider of ['node_modules/@ai-sdk/anthropic', 'node_modules/@ai-sdk/openai'])
    symlinkSync(join(ROOT, provider), join(dir, provider));
  for (const path of ['sdk/src', 'sdk/tsconfig.json']) copy(join(ROOT, path), path);
  for (const path of SUPPORT) copy(join(ROOT, 'test', path), join('..', path));
  writeFileSync(join(parent, 'package.json'), '{"type":"module"}');
  const model =
    "model: { id: 'mock/model', url: String(process.env['MODEL_URL']), apiKey: 'none' },";
  for (const [name, [page, place]] of Object.entries(SAMPLES)) {
    const code = documentedCode(`docs/frameworks/${page}.md`).at(place) ?? assert.fail(page);
    writeFileSync(
      join(dir, `${name}-sample.ts`),
      code.replace(/model: .*/, model).replace('http://localhost:4000', url),
    );
  }
});

after(async () => {
  providers.stdin.end();
  await cluster.stop();
});

test('adapters, samples and tests have no type error', async () => {
  await run(join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', '.', '--singleThreaded');
});

for (const file of ['assistant-ui.ts', 'bills.ts', 'claude.ts', 'mastra.ts', 'commonjs.cts']) {
  test(`test/frameworks/${file} passes`, () =>
    run(...TEST_FLAGS, '--test', '--test-isolation=none', ...TIMEOUT, file));
}

for (const module of ['node16', 'commonjs']) {
  test(`TypeScript 5 finds the types with module ${module}`, () => compileCommonJs('sdk', module));
}
