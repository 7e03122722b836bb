/**
 * The binary of TEST_PROGRAM, also on a bare machine, which bubblewrap makes.
 * scripts/install-check.sh runs this.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import lock from '../../package-lock.json' with { type: 'json' };
import { newFolder } from '../sdk/package.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { commandOf } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const [binary] = commandOf('cli/fastpaca.js');
const bwrap = tool('bwrap');

test('its SBOM and its licences name Node, LevelDB and each library in its locked version', () => {
  const print = (option: string) => execFileSync(binary, [option], { encoding: 'utf8' });
  const sbom = JSON.parse(print('--sbom')) as { components: Record<string, string>[] };
  const listed = sbom.components.map(({ name, version }) => `${name} ${version}`);
  const packages: Record<string, object> = lock.packages;
  const libraries = Object.keys(lock.packages[''].dependencies).map(
    (name) => `${name} ${Reflect.get(packages[`node_modules/${name}`] ?? {}, 'version')}`,
  );
  const licenses = print('--licenses');
  for (const library of [`node ${process.versions.node}`, 'leveldb 1.20', ...libraries]) {
    assert.ok(listed.includes(library) && licenses.includes(`=\n${library} (`), library);
  }
  assert.ok(sbom.components.some(({ purl }) => purl?.startsWith('pkg:npm/%40fastify/error@')));
  assert.ok(!listed.some((library) => /^(rolldown|typescript) /.test(library)));
  assert.ok(licenses.includes('Node.js contributors') && licenses.includes('LevelDB Authors'));
});

test('it serves without Node, HOME and /tmp, on a read-only root', async (t) => {
  const [data, port] = [newFolder('fastpaca binary '), await freePort()];
  const libraries = execFileSync('ldd', [binary], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  const args = [
    // Without its cache, the loader finds no library outside the standard folders.
    ...['/etc/ld.so.cache', ...libraries].map((path) => ['--ro-bind', path, path]),
    ['--ro-bind', binary, '/fastpaca', '--bind', data, '/data', '--ro-bind', '/proc', '/proc'],
    ['--remount-ro', '/', '--unshare-user', '--uid', '61234', '--clearenv', '--die-with-parent'],
    ['/fastpaca', 'start', '--host=127.0.0.1', `--port=${port}`, '--data-dir=/data'],
  ];
  const child = spawn(bwrap, args.flat(), { stdio: ['ignore', 'pipe', 'inherit'] });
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

test('without /proc it loads LevelDB from TMPDIR, and leaves nothing', () => {
  const folder = newFolder('fastpaca binary ');
  const check = (bind: string) => {
    const mounts = ['--ro-bind', '/', '/', '--tmpfs', '/proc', bind, folder, folder];
    const env = { PATH: process.env['PATH'], TMPDIR: folder };
    const args = [...mounts, binary, 'start', '--check'];
    return spawnSync(bwrap, args, { cwd: folder, env, encoding: 'utf8' });
  };
  const { status, stderr } = check('--bind');
  assert.deepEqual([status, stderr, readdirSync(folder)], [0, '', []]);
  assert.match(check('--ro-bind').stderr, /cannot load LevelDB: mount \/proc, or set TMPDIR/);
});
