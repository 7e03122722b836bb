/** The container image: its Dockerfile is linted, built and run. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, globSync, mkdirSync, mkdtempSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { VARIABLES } from '../../src/config/config.ts';
import { freePort } from '../support/ports.ts';
import { until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { npmTool, tool } from '../support/tools.ts';
import { buildImage, bytesBelow, Container, listing, parseDockerfile, remove } from './dockerfile.ts';
import type { Image } from './dockerfile.ts';

const run = promisify(execFile);
const text = readFileSync(join(ROOT, 'Dockerfile'), 'utf8');
const JSON_TYPE = { 'content-type': 'application/json' };

test('the Dockerfile passes its linter and shellcheck', async () => {
  // ER0012 wants versions of Debian packages pinned; Debian removes superseded ones, and the build would break.
  const { stdout } = await run(process.execPath, [npmTool('dockerlinter/bin/dockerfilelinter.js'), '--file', join(ROOT, 'Dockerfile'), '--ignore', 'ER0012', '--shellcheck', 'sh', '--json'], { cwd: tmpdir() }).catch(
    (error: { stdout: string }) => error,
  );
  assert.deepEqual(JSON.parse(stdout === '' ? '[]' : stdout), []);
});

test('the scripts that install and release pass shellcheck', async () => {
  const scripts = globSync(['.ci/run', 'deploy/fastpaca-off-site', '{.github,test/tools,scripts,test/install,test/deploy/kubernetes/cluster}/*.sh'], { cwd: ROOT });
  await run(tool('shellcheck'), ['--enable=quote-safe-variables', ...scripts], { cwd: ROOT }).catch((error: { stdout: string }) => assert.fail(error.stdout));
});

test('the bases are pinned, and Node has the major version that the tests run on', () => {
  const bases = parseDockerfile(text).map(({ base }) => base);
  assert.equal(bases.length, 2);
  assert.match(bases[0] ?? '', new RegExp(`^node:${parseInt(process.versions.node)}\\.\\d+\\.\\d+-trixie-slim$`));
  assert.match(bases[1] ?? '', /^debian:13\.\d+-slim$/);
});

test('buildah finds both bases without arguments, and arguments replace them', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-buildah-'));
  t.after(() => remove(dir));
  const store = ['--root', join(dir, 'root'), '--runroot', join(dir, 'run'), '--storage-driver', 'vfs'];
  const context = join(dir, 'context');
  mkdirSync(context);
  const build = async (lines: readonly string[], ...flags: string[]): Promise<void> => {
    writeFileSync(join(context, 'Dockerfile'), lines.join('\n'));
    await run(tool('buildah'), [...store, 'build', '--pull-never', ...flags, context]);
  };
  // Each stand-in has one file, and a build fails if it copies that file from another base.
  const standIn = (tag: string, file: string) => build(['FROM scratch', `COPY Dockerfile /${file}`], '--tag', tag);
  const heads = text.match(/^(ARG|FROM) .*/gm) ?? [];
  const stages = (node: string, base: string) => [...heads.slice(0, -1), `${heads.at(-1)} AS last`, 'FROM scratch', `COPY --from=build /${node} /`, `COPY --from=last /${base} /`];
  await standIn('own', 'own');
  await build(stages('own', 'own'), '--build-arg', 'NODE_IMAGE=own', '--build-arg', 'BASE_IMAGE=own');
  const [node = '', base = ''] = heads.flatMap((line) => /^FROM (\w+:\S+)/.exec(line)?.[1] ?? []);
  await standIn(node, 'node');
  await standIn(base, 'base');
  await build(stages('node', 'base'));
});

test('the declared port and stop signal are those of the server', () => {
  const last = parseDockerfile(text).at(-1)?.instructions ?? [];
  const said = (name: string): string | undefined => last.find((instruction) => instruction.name === name)?.text;
  assert.equal(said('EXPOSE'), VARIABLES.PORT.defaultText);
  assert.equal(said('STOPSIGNAL'), 'SIGTERM');
  // Debian slim lacks what the node binary is linked with; the machine that carries the file out has it.
  assert.match(said('RUN') ?? '', /install .*\bca-certificates libatomic1\b/);
});

describe('a container', () => {
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-image-'));
  let image: Image;
  before(async () => {
    image = await buildImage(dir, process.execPath);
  });
  after(() => remove(dir));

  test('contains the server and nothing else', (t) => {
    const app = image.root.of('/app');
    assert.deepEqual(listing(app), ['.compile-cache', 'LICENSE', 'archiver', 'cli', 'console', 'deploy', 'node_modules', 'package-lock.json', 'package.json', 'raft', 'sbom.cdx.json', 'sdk', 'src']);
    assert.deepEqual(listing(join(app, 'deploy')), ['healthcheck.ts']);
    for (const name of ['typescript', 'node', 'fast-check', '@types']) assert.ok(!existsSync(join(app, 'node_modules', name)), `${name} is for development`);
    assert.ok(existsSync(join(app, 'node_modules/fastify')));
    const { components }: { components: { name: string; version: string }[] } = JSON.parse(readFileSync(join(app, 'sbom.cdx.json'), 'utf8'));
    const listed = new Set(components.map(({ name, version }) => `${name}@${version}`));
    const shipped = globSync('**/node_modules/{[!@.]*,@*/*}/package.json', { cwd: app }).filter((path) => !/@fastpaca|\/test\//.test(path)).map((path) => JSON.parse(readFileSync(join(app, path), 'utf8')));
    assert.ok(shipped.length > 100);
    assert.deepEqual(shipped.map(({ name, version }) => `${name}@${version}`).filter((id) => !listed.has(id)), [], 'the SBOM lacks these packages');
    const data = statSync(image.root.of('/data'));
    assert.deepEqual([data.uid, data.gid, data.mode & 0o777], [10_001, 10_001, 0o700]);
    const megabytes = Math.round(bytesBelow(app) / 1e6);
    t.diagnostic(`/app has ${megabytes} MB, the node binary ${Math.round(statSync(image.root.of('/usr/local/bin/node')).size / 1e6)} MB`);
    assert.ok(megabytes < 80, `/app has grown to ${megabytes} MB`);
  });

  test('runs without privileges on a read-only root, is healthy, exits with 0 on SIGTERM and keeps its data', async (t) => {
    assert.deepEqual([image.user, image.volume], ['10001:10001', '/data']);
    // Docker fills an empty volume with what the image has there, its owner included.
    const volume = image.root.of(image.volume);
    const env = { PORT: String(await freePort()), FASTPACA_OPEN: 'true', FASTPACA_NODE_NAME: 'single', FASTPACA_BALLAST_BYTES: '0' };
    const url = `http://127.0.0.1:${env.PORT}`;
    let container = new Container(image, { volume, env: { ...env, NODE_DEBUG_NATIVE: 'COMPILE_CACHE' } });
    t.after(() => container.kill());
    await until('the container to be ready', () => isReady(container, url));
    assert.ok((container.output.match(/was accepted/g) ?? []).length > 300, 'what the build compiled is what runs');
    assert.doesNotMatch(container.output, /was rejected/, 'it was compiled under the flags that it runs with');
    const status = readFileSync(`/proc/${container.pid}/status`, 'utf8');
    // The compile cache of the build is used by this user.
    const cache = (await container.exec(['node', '-p', 'require("node:module").getCompileCacheDir()'], env)).trim();
    assert.match(cache, /^\/app\/\.compile-cache\/.*-10001$/);
    assert.ok(listing(image.root.of(cache)).length > 300, 'the sources and the packages');
    assert.match(status, /^Uid:\t10001\t10001\t10001\t10001$/m);
    assert.match(status, /^CapEff:\t0+$/m);
    assert.match(status, /^NSpid:\t\d+\t1$/m);
    await assert.rejects(container.exec(['touch', '/app/x'], env), /Read-only file system/);
    await assert.rejects(container.exec(['touch', '/tmp/x'], env), /Read-only file system/);
    assert.match(await container.exec(image.healthcheck, env), /HTTP 200/);
    assert.match(await container.exec(['fastpaca', 'cluster', 'status'], env), /single .* active/);
    await assert.rejects(container.exec(image.healthcheck, { ...env, PORT: '1' }), /ECONNREFUSED/, 'a health check that cannot fail');

    assert.equal((await fetch(`${url}/v1/contexts/kept`, { method: 'PUT', headers: JSON_TYPE, body: '{}' })).status, 201);
    // The restic of this machine's Debian may be too old to create the repository by itself.
    const backup = await container.exec(['sh', '-c', 'mkdir /data/room && restic init && fastpaca-off-site /data/room'], { ...env, RESTIC_REPOSITORY: '/data/restic', RESTIC_PASSWORD: 'password' });
    assert.match(backup, /snapshot \w+ saved/);
    assert.equal((await fetch(`${url}/console/main.ts`)).status, 200);
    assert.equal(await container.stop('SIGTERM'), 0, container.output);
    assert.match(container.output, /"type":"stopped"/);

    container = new Container(image, { volume, env });
    await until('the container to be ready again', () => isReady(container, url));
    assert.equal((await fetch(`${url}/v1/contexts/kept`)).status, 200);
    assert.equal(await container.stop('SIGTERM'), 0, container.output);
  });
});

async function isReady(container: Container, url: string): Promise<boolean> {
  assert.equal(container.child.exitCode, null, container.output);
  return (await fetch(`${url}/health/ready`).catch(() => null))?.status === 200;
}
