/** Command line of the server: `--check`, `--help`, `--version` and refusals. */
import assert from 'node:assert/strict';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { Authority } from '../support/certificates.ts';
import { startCluster } from '../support/processes.ts';
import { execute, ROOT, SERVER } from '../support/programs.ts';
import type { Ended } from '../support/programs.ts';
import { newDirectory } from '../storage/stores.ts';

const server = (args: readonly string[], env: Record<string, string> = {}): Promise<Ended> => execute(SERVER, args, { cwd: directory, env });

const isProgram = Boolean(process.env['TEST_PROGRAM']);
const directory = newDirectory();

describe('the server\'s command line', () => {
  test('--help and --version answer; unknown arguments are refused', async () => {
    assert.match((await server(['--help'])).out, isProgram ? /^Usage: fastpaca start/ : /^Usage: node src\/main\.ts/);
    const manifest: unknown = JSON.parse(await readFile(join(ROOT, 'package.json'), 'utf8'));
    assert.equal((await server(['--version'])).out, `${isProgram ? '' : 'fastpaca '}${typeof manifest === 'object' && manifest !== null && 'version' in manifest ? String(manifest.version) : ''}\n`);
    for (const args of [['--chekc'], ['extra'], ['--check=yes']]) {
      const ended = await server(args);
      assert.deepEqual([ended.code, ended.out], [2, ''], args.join(' '));
      assert.match(ended.err, /^fastpaca: .*--help lists the options\n$/);
    }
  });

  test('--check finds every bad variable at once, one line each', async () => {
    const ended = await server(['--check'], { PORT: 'http', FASTPACA_LOG_LEVEL: 'loud', FASTPACA_NODENAME: 'x', FASTPACA_TLS_CERT: '/cert.pem', FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: 'mysql://db' });
    assert.equal(ended.code, 1);
    const lines = ended.err.trim().split('\n');
    assert.equal(lines.length, 5, ended.err);
    for (const variable of ['PORT is "http"', 'FASTPACA_LOG_LEVEL is "loud"', 'FASTPACA_NODENAME is not a known variable', 'FASTPACA_TLS_KEY must be set', 'DATABASE_URL is a value that is not allowed']) {
      assert.ok(lines.some((line) => line.startsWith(`fastpaca: ${variable}`)), `${variable} in ${ended.err}`);
    }
  });

  test('--check names the host of --upstream, and refuses its key on an open port', async () => {
    const args = ['--check', '--upstream', 'http://127.0.0.1:1/v1?key=hunter2'];
    const env = { FASTPACA_UPSTREAM_KEY: 'hunter2' };
    const [good, open] = await Promise.all([server([...args, '--host', '127.0.0.1'], env), server([...args, '--open'], env)]);
    assert.match(good.out, /^note: the upstream is http:\/\/127\.0\.0\.1:1; it was not called$/m);
    assert.match(open.err, /^fastpaca: .*FASTPACA_UPSTREAM_KEY.*\n$/);
    assert.deepEqual([good.code, open.code, JSON.stringify([good, open]).includes('hunter2')], [0, 1, false]);
  });

  test('--check says who may reach the node, and refuses a network without a key', async () => {
    assert.match((await server(['--check'], {})).out, /^note: access: this machine only/m);
    assert.match((await server(['--check', '--open'], {})).out, /^note: access: anyone who reaches 0\.0\.0\.0/m);
    const { code, err } = await server(['--check', '--host', '0.0.0.0'], {});
    assert.deepEqual([code, /has no key.*FASTPACA_OPEN=true/.test(err)], [1, true]);
  });

  test('--check accepts the upstream echo', async () => {
    const { code, out } = await server(['--check', '--upstream', 'echo'], {});
    assert.match(out, /^note: the upstream is echo; it was not called$/m);
    assert.equal(code, 0);
  });

  test('--check verifies the TLS files and the name in the certificate', async () => {
    const authority = await Authority.create(directory, 'authority');
    const pair = await authority.issue('node', { names: 'DNS:node-1.example' });
    const env = { FASTPACA_TLS_CERT: pair.cert, FASTPACA_TLS_KEY: pair.key, FASTPACA_TLS_CA: authority.cert, FASTPACA_OPEN: 'true' };
    const good = await server(['--check'], { ...env, FASTPACA_CLUSTER_SEED: 'seed:1', FASTPACA_ADVERTISE: 'node-1.example:4000' });
    assert.deepEqual([good.code, good.err], [0, '']);
    assert.match(good.out, /is for DNS:node-1\.example and ends at .*\n(.*\n)*ok\n$/);
    const misnamed = await server(['--check'], { ...env, FASTPACA_CLUSTER_SEED: 'seed:1', FASTPACA_ADVERTISE: 'node-2.example:4000' });
    assert.deepEqual([misnamed.code, misnamed.err.match(/not for 'node-2\.example'/)?.length], [1, 1]);
    const mixed = await server(['--check'], { ...env, FASTPACA_TLS_KEY: authority.key });
    assert.match(mixed.err, /^fastpaca: FASTPACA_TLS_KEY: .* is not the key of the certificate/);
    assert.equal(mixed.code, 1);
  });

  test('--check and the log warn of JWTs without contexts', async (t) => {
    const env = { FASTPACA_JWT_SECRET: 'the-secret-of-the-issuer-32-bytes', FASTPACA_JWT_AUDIENCE: 'store' };
    const checked = await server(['--check'], env);
    assert.deepEqual([checked.code, /FASTPACA_JWT_CONTEXTS is not set/.test(checked.out)], [0, true]);
    const wrong = await server(['--check'], { ...env, FASTPACA_JWT_CONTEXTS: '{sub}*' });
    assert.deepEqual([wrong.code, /^fastpaca: FASTPACA_JWT_CONTEXTS is/.test(wrong.err)], [1, true]);
    const open = await server(['--check'], { FASTPACA_JWT_SECRET: env.FASTPACA_JWT_SECRET, FASTPACA_JWT_CONTEXTS: '{sub}/*' });
    assert.match(open.err, /^fastpaca: FASTPACA_JWT_AUDIENCE must be set.*\n$/);
    const cluster = await startCluster(1, env, t);
    assert.match(await cluster.node(0).log(), /FASTPACA_JWT_CONTEXTS is not set/);
  });

  test('--check names an unsupported trace setting, and refuses missing TLS files of the archive', async () => {
    const { code, out, err } = await server(['--check'], { OTEL_SDK_DISABLED: 'yes', FASTPACA_ARCHIVER_ENABLED: 'true', DATABASE_URL: `postgres://127.0.0.1/db?sslrootcert=${directory}/none` });
    assert.deepEqual([code, /OTEL_SDK_DISABLED is ignored/.test(out), /sslrootcert cannot be read/.test(err)], [1, true, true]);
  });

  test('--check inspects the data directory without harm', async (t) => {
    const cluster = await startCluster(1, {}, t);
    const node = cluster.node(0);
    const fresh = join(directory, 'fresh');
    const absent = await server(['--check'], { FASTPACA_RAFT_DATA_DIR: fresh });
    assert.deepEqual([absent.code, absent.err], [0, '']);
    assert.match(absent.out, /fresh is new/);
    assert.ok(!(await readdir(directory)).includes('fresh'), 'it is not made');

    const file = join(directory, 'file');
    await writeFile(file, '');
    assert.match((await server(['--check'], { FASTPACA_RAFT_DATA_DIR: file })).err, /FASTPACA_RAFT_DATA_DIR: .*file is not a directory/);
    assert.match((await server(['--check'], { FASTPACA_RAFT_DATA_DIR: join(file, 'below') })).err, /cannot be created/);

    const used = { FASTPACA_RAFT_DATA_DIR: node.dir };
    const running = await server(['--check'], used);
    assert.equal(running.code, 0);
    assert.match(running.out, /is in use by a running node/);

    await node.kill('SIGTERM');
    assert.equal((await server(['--check'], { ...used, FASTPACA_NODE_NAME: 'node-1' })).code, 0);
    const renamed = await server(['--check'], { ...used, FASTPACA_NODE_NAME: 'node-2' });
    assert.equal(renamed.code, 1);
    assert.match(renamed.err, /FASTPACA_NODE_NAME is 'node-2', but this data directory belongs to node 'node-1'/);
    // It was only looked at: the node comes back as itself.
    await node.startReady();
    await node.kill('SIGTERM');
    const manifest = (await readdir(join(node.dir, 'db'))).find((name) => name.startsWith('MANIFEST-'));
    await writeFile(join(node.dir, 'db', manifest ?? ''), 'garbage');
    const broken = await server(['--check'], used);
    assert.equal(broken.code, 1);
    assert.match(broken.err, /^fastpaca: FASTPACA_RAFT_DATA_DIR: .*db cannot be opened: /);
  });

  test('--check reports a directory that cannot be written', async () => {
    // Root may write wherever the mode forbids it, but not below /proc.
    assert.match((await server(['--check'], { FASTPACA_RAFT_DATA_DIR: '/proc/sys/kernel' })).err, /kernel cannot be read and written/);
  });
});
