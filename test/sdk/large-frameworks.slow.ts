/** Installs the packages of test/frameworks beside the packed client, and runs the tests there. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { compileCommonJs } from './packed/commonjs.ts';
import { documentedCode } from './package.ts';
import { app, cluster, KEY, url } from './setup.ts';

const ROOT = join(import.meta.dirname, '../..');
/** Set it to a folder of your own to install only once. */
const KEPT = process.env['FRAMEWORKS_DIR'];
const dir = KEPT ?? mkdtempSync(join(tmpdir(), 'fastpaca-frameworks-'));
/** Pages of docs/frameworks whose last code block the tests import. */
const SAMPLES = {
  claude: 'claude-agent-sdk',
  mastra: 'mastra',
  erase: 'README',
  'assistant-ui': 'assistant-ui',
};
/** Nothing else is inherited, so that no framework finds a real account. */
const ENVIRONMENT = {
  PATH: process.env['PATH'],
  HOME: join(app, '..'),
  FASTPACA_URL: url,
  FASTPACA_API_KEY: KEY,
  CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1',
  MASTRA_TELEMETRY_DISABLED: '1',
  MASTRA_OFFLINE: '1',
};

async function run(
  file: string,
  args: string[],
  env: NodeJS.ProcessEnv = ENVIRONMENT,
): Promise<string> {
  const fail = (error: { stdout: string; stderr: string }): never =>
    assert.fail(error.stdout + error.stderr);
  return (await promisify(execFile)(file, args, { cwd: dir, env }).catch(fail)).stdout;
}

before(async () => {
  const copy = (from: string, to: string): void => cpSync(from, join(dir, to), { recursive: true });
  copy(join(ROOT, 'test/frameworks'), '.');
  await run(
    'npm',
    [KEPT === undefined ? 'ci' : 'install', '--no-audit', '--ignore-scripts'],
    process.env,
  );
  copy(join(app, 'node_modules/@fastpaca'), 'node_modules/@fastpaca');
  for (const path of ['sdk/src', 'sdk/tsconfig.json']) copy(join(ROOT, path), path);
  const model =
    "model: { id: 'mock/model', url: String(process.env['MODEL_URL']), apiKey: 'none' },";
  for (const [name, page] of Object.entries(SAMPLES)) {
    const code = documentedCode(`docs/frameworks/${page}.md`).at(-1) ?? assert.fail(page);
    writeFileSync(
      join(dir, `${name}-sample.ts`),
      code.replace(/model: .*/, model).replace('http://localhost:4000', url),
    );
  }
});

after(async () => {
  await cluster.stop();
  if (KEPT === undefined) rmSync(dir, { recursive: true, force: true });
});

test('adapters, samples and tests have no type error', async () => {
  await run(process.execPath, [join(ROOT, 'node_modules/typescript/bin/tsc'), '-p', '.']);
});

for (const file of ['assistant-ui.ts', 'claude.ts', 'mastra.ts', 'commonjs.cts']) {
  test(`test/frameworks/${file} passes`, async (t) => {
    t.diagnostic(await run(process.execPath, ['--test', '--test-timeout=300000', file]));
  });
}

for (const module of ['node16', 'commonjs']) {
  test(`TypeScript 5 finds the types with module ${module}`, () => compileCommonJs('sdk', module));
}
