/** The chart's hooks: their objects, and their commands against real nodes. */
import assert from 'node:assert/strict';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import type { components } from '../../sdk/src/client/api.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { RELEASES } from '../support/released.ts';
import { ROOT } from '../support/programs.ts';
import {
  CHART,
  holdToKubernetes,
  podEnv,
  podSpec,
  render,
  startApiServer,
  the,
  type Manifest,
  type PodSpec,
  type RenderOptions,
} from './chart.ts';
import { Terminal, type Variables } from './off-site/terminal.ts';

const PRODUCTION = join(CHART, 'ci/production-values.yaml');
const KEYS = 'the-new-key-of-clients,the-old-key-of-clients';
const BEFORE_HOOKS = RELEASES[5];
/** Fails the lookups of the first run of these commands. */
const FLAKY_DNS = `
  const fs = require('node:fs');
  const command = process.argv.find((word) => word === 'status' || word === 'tail');
  if (command && !fs.existsSync(__filename + command)) {
    fs.writeFileSync(__filename + command, '');
    const error = Object.assign(new Error('getaddrinfo EAI_AGAIN'), { code: 'EAI_AGAIN' });
    require('node:dns').lookup = (name, options, done) => setImmediate(done, error);
  }`;
const dir = mkdtempSync(join(tmpdir(), 'fastpaca-hooks-'));
after(() => rmSync(dir, { recursive: true, force: true }));

/** Renders over a StatefulSet of `replicas`. */
async function renderOver(replicas: number, options: RenderOptions): Promise<Manifest[]> {
  const { server, flags } = await startApiServer({}, replicas);
  try {
    return await render({ ...options, flags });
  } finally {
    server.close();
  }
}

const testPod = (manifests: readonly Manifest[]) =>
  the(manifests, 'Pod').spec as unknown as PodSpec;
const jobPod = (manifests: readonly Manifest[]) =>
  the(manifests, 'Job').spec?.template ?? assert.fail('the Job has no pod');

test('only an upgrade that lowers replicas has the Job', async () => {
  const hooks = async (from: number) =>
    (await renderOver(from, { set: ['replicas=4'] })).flatMap(
      ({ metadata }) => metadata.annotations?.['helm.sh/hook'] ?? [],
    );
  assert.deepEqual(await hooks(3), ['test']);
  assert.deepEqual(await hooks(4), ['test']);
  assert.deepEqual((await hooks(5)).toSorted(), ['pre-upgrade', 'test']);
});

test("hooks have the members' sandbox, key and certificate, and only their own policy selects them", async () => {
  const manifests = await renderOver(6, {
    values: PRODUCTION,
    set: ['replicas=3', `auth.apiKey=${KEYS.replace(',', '\\,')}`],
  });
  await holdToKubernetes({ hooks: [the(manifests, 'Pod'), the(manifests, 'Job')] });
  const member = podSpec(manifests);
  const pods = [
    { metadata: the(manifests, 'Pod').metadata, spec: testPod(manifests) },
    jobPod(manifests),
  ];
  const urls = pods.map(({ metadata, spec }) => {
    const selecting = manifests.filter((manifest) => {
      const { selector, podSelector } = manifest.spec ?? {};
      const labels = podSelector?.matchLabels ?? selector?.matchLabels ?? selector;
      return labels && Object.entries(labels).every(([name, it]) => metadata.labels[name] === it);
    });
    assert.deepEqual(selecting, [the(manifests, 'NetworkPolicy', '-hooks')]);
    assert.deepEqual(spec.securityContext, member.securityContext);
    assert.deepEqual(spec.containers[0].securityContext, member.containers[0].securityContext);
    assert.deepEqual(spec.volumes, member.volumes?.slice(0, 1));
    const env = podEnv(manifests, 0, {}, spec.containers[0]);
    assert.deepEqual([env['FASTPACA_API_KEY'], env['FASTPACA_TLS_KEY']], [KEYS, '/tls/tls.key']);
    return env['FASTPACA_URL'];
  });
  const staying = [0, 1, 2].map((at) => `https://${podEnv(manifests, at)['FASTPACA_ADVERTISE']}`);
  assert.deepEqual(urls, ['https://demo-fastpaca.chat.svc:443', staying.join()]);
});

test('hooks need no value that --reuse-values from an older chart lacks', async () => {
  const chart = join(dir, 'chart');
  cpSync(CHART, chart, { recursive: true });
  execFileSync('sh', ['-c', `git show ${BEFORE_HOOKS}:helm/values.yaml > ${chart}/values.yaml`], {
    cwd: ROOT,
  });
  const [old, current] = [await renderOver(5, { chart }), await renderOver(5, {})];
  for (const kind of ['Pod', 'Job']) assert.deepEqual(the(old, kind), the(current, kind));
});

describe('against real nodes', () => {
  const terminal = new Terminal(join(dir, 'pod'));
  let cluster: ClusterProcesses;

  async function get<T>(path: string): Promise<T> {
    const headers = { authorization: `Bearer ${KEYS.split(',')[0]}` };
    const { text } = await call(`${cluster.node(0).url}/v1${path}`, 'GET', undefined, headers);
    return JSON.parse(text);
  }

  async function states(): Promise<string[]> {
    const { nodes } = await get<components['schemas']['Cluster']>('/cluster');
    return nodes.map(({ state }) => state);
  }

  /** Runs the pod's command, and expects this exit code. */
  function run(pod: PodSpec, code: number, env: Variables = {}): Promise<string> {
    const words = (pod.containers[0].command ?? []).map(
      (word) => `'${word.replaceAll("'", `'\\''`)}'`,
    );
    const line = `PATH=${dirname(process.execPath)}:$PATH ${words.join(' ')}`;
    const variables = { FASTPACA_URL: cluster.node(0).url, FASTPACA_API_KEY: KEYS, ...env };
    return terminal.run(line, variables, code);
  }

  async function scaleDown(replicas: number, code: number): Promise<string> {
    const set = [`replicas=${replicas},foundingMembers=1`];
    return run(jobPod(await renderOver(6, { set })).spec, code);
  }

  before(async () => {
    cluster = await ClusterProcesses.create(5, { FASTPACA_API_KEY: KEYS });
    for (const [at, node] of cluster.nodes.entries())
      node.start({ FASTPACA_NODE_NAME: `demo-fastpaca-${at}` });
    await cluster.ready();
  });
  after(() => cluster.stop());

  test('the test passes twice, and leaves no conversation', async () => {
    const pod = testPod(await render());
    for (let round = 0; round < 2; round++)
      assert.match(await run(pod, 0), /Append, read and stream work/);
    assert.equal(
      await terminal.run('fastpaca ls --json', {
        FASTPACA_URL: cluster.node(0).url,
        FASTPACA_API_KEY: KEYS,
      }),
      '',
    );
  });

  test('the test repeats each command that cannot resolve the Service', async () => {
    const preload = join(dir, 'flaky-dns.cjs');
    writeFileSync(preload, FLAKY_DNS);
    const FASTPACA_URL = `http://localhost:${cluster.node(0).port}`;
    const env = { FASTPACA_URL, NODE_OPTIONS: `--require ${preload}` };
    assert.match(await run(testPod(await render()), 0, env), /EAI_AGAIN.*stream work/s);
  });

  test('a hook without a key says so', async () => {
    const output = await run(testPod(await render()), 1, { FASTPACA_API_KEY: '' });
    assert.match(output, /^This release has no API key for its hooks/);
  });

  test('the Job refuses to leave two members, before it drains any', async () => {
    assert.match(await scaleDown(2, 1), /^Nothing was changed: 3 active members must remain/);
    assert.deepEqual(await states(), Array(5).fill('active'));
  });

  test('a member that is down fails the test, and the Job if it should stay', async () => {
    await cluster.node(3).kill('SIGKILL');
    await until('the loss to show', async () => (await states()).includes('unreachable'));
    assert.match(await run(testPod(await render()), 1), /demo-fastpaca-3 is unreachable/);
    assert.match(
      await scaleDown(4, 1),
      /^The cluster is not healthy: demo-fastpaca-3 is unreachable/,
    );
    assert.ok(!(await states()).includes('draining'));
  });

  test('the Job removes members that are up, down or never joined, and can be repeated', async () => {
    assert.match(await scaleDown(3, 0), /demo-fastpaca-4: draining/);
    assert.deepEqual(await states(), Array(3).fill('active'));
    const { groups } = await get<components['schemas']['Cluster']>('/cluster');
    assert.ok(groups.every(({ replicas }) => replicas.length === 3));
    assert.equal(await scaleDown(3, 0), 'All surplus members are removed.\n');
  });
});
