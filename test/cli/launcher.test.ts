/** `fastpaca` in a checkout, on the runtimes that it accepts and refuses, and what it loads. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import cli from '../../cli/package.json' with { type: 'json' };
import root from '../../package.json' with { type: 'json' };
import { freePort } from '../support/ports.ts';
import { pretendVersions, ROOT } from '../support/programs.ts';

function runOn(versions: Record<string, string>): [number | null, string, string] {
  const args = ['--import', pretendVersions(versions), join(ROOT, 'cli/fastpaca.js'), '--version'];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  return [status, stdout, stderr];
}

test('an older Node or another runtime gets one sentence, with the version of the manifests', () => {
  assert.equal(cli.engines.node, root.engines.node);
  const needs = `fastpaca: needs Node.js ${root.engines.node.slice('>='.length)} or later`;
  for (const node of ['20.20.2', '24.16.0', '26.9.0']) {
    assert.deepEqual(runOn({ node }), [1, '', `${needs}, and this is ${node}.\n`]);
  }
  assert.deepEqual(runOn({ bun: '1.5.0' }), [1, '', `${needs}, and this is Bun.\n`]);
});

test('the oldest allowed Node and a later major version run it', () => {
  for (const node of ['26.10.0', '27.0.0']) {
    assert.deepEqual(runOn({ node }), [0, `${root.version}\n`, '']);
  }
});

/** The files and built-in modules that Node loads with these arguments. */
function loadedBy(...args: string[]): string[] {
  const report = `import { registerHooks } from 'node:module';
    const urls = [];
    registerHooks({ load: (url, context, next) => (urls.push(url), next(url, context)) });
    process.on('exit', () => console.log([...urls, ...process.moduleLoadList].join('\\n')));`;
  const hook = `data:text/javascript,${encodeURIComponent(report)}`;
  return spawnSync(process.execPath, ['--import', hook, ...args], {
    encoding: 'utf8',
    cwd: ROOT,
  }).stdout.split('\n');
}

test('a command loads no other command, no state machine and no undici', async () => {
  const url = `http://127.0.0.1:${await freePort()}`;
  const loaded = loadedBy(
    'cli/fastpaca.js',
    '--json',
    '--api-key',
    'ls',
    `--url=${url}`,
    'append',
    'chat',
    'Hello',
  );
  const found = loaded.flatMap((line) => /commands\/.*|src\/contexts|undici/.exec(line) ?? []);
  assert.deepEqual(found, ['commands/append.ts']);
});

test('showing and checking messages loads no state machine', () => {
  const files = ['transcript', 'broken-messages'].map((name) => `./cli/src/${name}.ts`);
  const loaded = loadedBy(...files.flatMap((file) => ['--import', file]), '--eval', '');
  assert.ok(loaded.some((line) => line.endsWith('providers/items.ts')));
  assert.deepEqual(
    loaded.filter((line) => line.includes('src/contexts')),
    [],
  );
});

test("a node does not load Node's own undici", () => {
  const loaded = loadedBy('--import', './src/node.ts', '--eval', '');
  assert.ok(loaded.some((line) => line.endsWith('src/http/app.ts')));
  assert.deepEqual(
    loaded.filter((line) => line.includes('deps/undici')),
    [],
  );
});
