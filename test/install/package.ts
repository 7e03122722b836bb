/** The installed package, whose program is TEST_PROGRAM. scripts/install-check.sh runs this. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import client from '../../sdk/package.json' with { type: 'json' };
import { compile } from '../sdk/package.ts';
import { freePort } from '../support/ports.ts';
import { until } from '../support/processes.ts';
import { commandOf, pretendVersions } from '../support/programs.ts';

const [program] = commandOf('cli/fastpaca.js');
const app = join(program, '../../..');

/** Starts the server with these arguments of Node, stops it by SIGTERM, and returns its output. */
async function startAndStop(t: TestContext, args: string[]): Promise<string> {
  const options = ['--host=127.0.0.1', `--port=${await freePort()}`, '--data-dir=stopped'];
  const child = spawn(process.execPath, [...args, program, 'start', ...options], { cwd: app });
  t.after(() => child.kill());
  let log = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (log += chunk));
  const isOver = () => log.includes('"status":"ready"') || child.exitCode !== null;
  await until('the start', isOver, 120_000);
  assert.ok(child.kill('SIGTERM'), log);
  assert.deepEqual(await once(child, 'close'), [0, null], log);
  return log;
}

test('it has the entries of the client, with their types', async () => {
  const entries = JSON.stringify(client.exports).replaceAll('./dist/', './dist/client/');
  assert.deepEqual(manifest.exports, JSON.parse(entries));
  for (const [path] of entries.matchAll(/dist[^"]+/g)) {
    assert.ok(existsSync(join(app, 'node_modules/fastpaca', path)), path);
  }
  const create = "createClient({ baseUrl: 'http://localhost:4000' });";
  await compile(app, 'app', `import { createClient } from 'fastpaca'; ${create}`);
  writeFileSync(join(app, 'app.cjs'), `require('fastpaca').${create}`);
  for (const file of ['app.mjs', 'app.cjs']) execFileSync(process.execPath, [join(app, file)]);
});

test('npm sbom sees its libraries, and the server loads those copies', async (t) => {
  const sbom = execFileSync('npm', ['sbom', '--sbom-format=spdx'], { cwd: app, encoding: 'utf8' });
  const hook = `data:text/javascript,import { registerHooks } from 'node:module';
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });`;
  const loaded = await startAndStop(t, ['--import', hook]);
  for (const name of ['fastify', 'ws', 'undici', 'pino', 'commander']) {
    assert.ok(sbom.includes(`"pkg:npm/${name}@`), name);
    assert.ok(loaded.includes(`user/node_modules/${name}/`), name);
  }
});

test("the application's scripts keep their own Node", () => {
  assert.ok(!existsSync(join(app, 'node_modules/.bin/node')));
});

test('an older Node gets one sentence', () => {
  const args = ['--import', pretendVersions({ node: '24.16.0' }), program, 'start'];
  const { status, stderr } = spawnSync(process.execPath, args, { cwd: app, encoding: 'utf8' });
  assert.equal(stderr, 'fastpaca: needs Node.js 26.10 or later, and this is 24.16.0.\n');
  assert.equal(status, 1);
});
