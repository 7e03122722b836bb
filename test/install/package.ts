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
import { commandOf } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const [program] = commandOf('cli/fastpaca.js');
const app = join(program, '../../..');
const node20 = tool('node', 'node-20');

/** Starts the server with these arguments of Node, stops it by SIGTERM, and returns its output. */
async function startAndStop(t: TestContext, node: string, args: string[] = []): Promise<string> {
  const options = ['--host=127.0.0.1', `--port=${await freePort()}`, '--data-dir=stopped'];
  const child = spawn(node, [...args, program, 'start', ...options], { cwd: app });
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
  const loaded = await startAndStop(t, process.execPath, ['--import', hook]);
  for (const name of ['fastify', 'ws', 'undici', 'pino', 'commander']) {
    assert.ok(sbom.includes(`"pkg:npm/${name}@`), name);
    assert.ok(loaded.includes(`user/node_modules/${name}/`), name);
  }
});

test("the application's scripts keep their own Node", () => {
  assert.ok(!existsSync(join(app, 'node_modules/.bin/node')));
});

test('on Node 20 without npm the command line works, and the server names what it needs', () => {
  const run = (...args: string[]) =>
    spawnSync(node20, [program, ...args], { cwd: app, env: { PATH: app }, encoding: 'utf8' });
  assert.match(run('cluster', 'secret').stdout, /^[0-9a-f]{64}\n$/);
  const { status, stderr } = run('start', '--check');
  assert.match(
    stderr,
    /the server needs Node 22\.21, 24\.9 or newer, and npm could not fetch node-/,
  );
  assert.equal(status, 2);
});

test('on Node 20 a signal reaches the server, and its exit code comes back', async (t) => {
  assert.match(await startAndStop(t, node20), /"type":"stopped"/);
  const refused = (node: string) =>
    spawnSync(node, [program, 'start', '--port=no'], { cwd: app }).status;
  assert.notEqual(refused(node20), 0);
  assert.equal(refused(node20), refused(process.execPath));
});
