/** The content of the package, and the binary on a bare machine, which bubblewrap makes. */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import manifest from '../../package.json' with { type: 'json' };
import client from '../../sdk/package.json' with { type: 'json' };
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { compile } from '../sdk/package.ts';
import { installBinary, installNode, installPackage, newFolder } from './built.ts';

const app = installPackage();
const installed = join(app, 'node_modules/fastpaca');
const binary = installBinary();
const skip = spawnSync('bwrap', ['--ro-bind', '/', '/', 'true']).status !== 0 && 'needs bubblewrap';

test('the package has the entries of the client, with their types', async () => {
  const entries = JSON.stringify(client.exports).replaceAll('./dist/', './dist/client/');
  assert.deepEqual(manifest.exports, JSON.parse(entries));
  for (const [path] of entries.matchAll(/dist[^"]+/g)) assert.ok(existsSync(join(installed, path)));
  const create = "createClient({ baseUrl: 'http://localhost:4000' });";
  await compile(app, 'app', `import { createClient } from 'fastpaca'; ${create}`);
  writeFileSync(join(app, 'app.cjs'), `require('fastpaca').${create}`);
  for (const file of ['app.mjs', 'app.cjs']) execFileSync(process.execPath, [join(app, file)]);
});

test('both carry the licences of their libraries, which the package does not install', () => {
  const ofPackage = readFileSync(join(installed, 'dist/THIRD-PARTY-LICENSES.txt'), 'utf8');
  const ofBinary = execFileSync(binary, ['--licenses'], { encoding: 'utf8' });
  for (const name of ['fastify', 'commander', 'preact', 'js-tiktoken', 'pg']) {
    for (const text of [ofPackage, ofBinary]) assert.ok(text.includes(`=\n${name} `), name);
    assert.ok(!existsSync(join(app, 'node_modules', name)), name);
  }
  assert.ok(ofBinary.includes('Node.js contributors') && ofBinary.includes('LevelDB Authors'));
});

test('on Node 20 the command line works, and the server names the Node that it needs', () => {
  const node = installNode('20');
  const run = (...args: string[]) =>
    spawnSync(node, ['node_modules/.bin/fastpaca', ...args], { cwd: app, encoding: 'utf8' });
  assert.match(run('cluster', 'secret').stdout, /^[0-9a-f]{64}\n$/);
  const { status, stderr } = run('start', '--check');
  assert.match(stderr, /^fastpaca: the server needs Node 22\.19, .* this is 20\.[^\n]*\n$/);
  assert.equal(status, 2);
});

test('the binary serves without Node, HOME and /tmp, on a read-only root', { skip }, async (t) => {
  const [data, port] = [newFolder(), await freePort()];
  const libraries = execFileSync('ldd', [binary], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  const args = [
    ...libraries.map((path) => ['--ro-bind', path, path]),
    ['--ro-bind', binary, '/fastpaca', '--bind', data, '/data', '--ro-bind', '/proc', '/proc'],
    ['--remount-ro', '/', '--unshare-user', '--uid', '61234', '--clearenv', '--die-with-parent'],
    ['/fastpaca', 'start', '--host=127.0.0.1', `--port=${port}`, '--data-dir=/data'],
  ];
  const child = spawn('bwrap', args.flat(), { stdio: ['ignore', 'pipe', 'inherit'] });
  t.after(() => child.kill() && once(child, 'close'));
  let log = '';
  child.stdout.on('data', (chunk) => (log += chunk));
  await until('the start', () => log.includes('"status":"ready"') || child.exitCode !== null);
  assert.equal(child.exitCode, null, log);
  const url = `http://127.0.0.1:${port}/v1/contexts/chat`;
  await call(url, 'PUT', {});
  const message = { role: 'user', parts: [{ type: 'text', text: 'Hello' }] };
  await call(`${url}/messages`, 'POST', { message });
  assert.match((await call(`${url}/context`)).text, /Hello/);
});

test('without /proc the binary loads LevelDB from TMPDIR, and leaves nothing', { skip }, () => {
  const folder = newFolder();
  const check = (bind: string) => {
    const mounts = ['--ro-bind', '/', '/', '--tmpfs', '/proc', bind, folder, folder];
    const env = { PATH: process.env['PATH'], TMPDIR: folder };
    const args = [...mounts, binary, 'start', '--check'];
    return spawnSync('bwrap', args, { cwd: folder, env, encoding: 'utf8' });
  };
  const { status, stderr } = check('--bind');
  assert.deepEqual([status, stderr, readdirSync(folder)], [0, '', []]);
  assert.match(check('--ro-bind').stderr, /cannot load LevelDB: mount \/proc, or set TMPDIR/);
});
