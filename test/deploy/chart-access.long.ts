/** The chart's values for keys, JWTs, tenants and audit. No server is started. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { limitsOf } from '../../src/config/access-settings.ts';
import { loadConfig, type Config } from '../../src/config/config.ts';
import { exposureOf } from '../../src/config/exposure.ts';
import {
  CHART,
  HELM,
  IMAGE,
  OLD_HELM,
  podEnv,
  podSpec,
  render,
  startApiServer,
  the,
  type Manifest,
} from './chart.ts';
import { newDirectory } from '../storage/stores.ts';

const run = promisify(execFile);
const HELM_ENV = { env: { HOME: tmpdir(), KUBECONFIG: '/dev/null' } };
const PRODUCTION = join(CHART, 'ci/production-values.yaml');
const HMAC = 'the-secret-of-the-issuer';

function configOf(manifests: readonly Manifest[]): Config {
  return loadConfig(podEnv(manifests, 0, { hmac: { 'jwt-secret': HMAC } }));
}

test('the production values reach the node', async () => {
  const config = configOf(await render({ helm: OLD_HELM, values: PRODUCTION }));
  assert.deepEqual(config.jwt, {
    secrets: [],
    jwks: 'https://login.example.com/.well-known/jwks.json',
    issuers: ['https://login.example.com/'],
    audiences: ['fastpaca'],
    contexts: '{sub}/*',
    tenant: '{org_id}',
    user: null,
    rights: 'read,write',
  });
  const limits = { requests: 60_000, bytes: 100_000_000, contexts: 10_000 };
  assert.deepEqual(limitsOf(config.tenantLimits, 'acme'), limits);
  assert.deepEqual(config.corsOrigins, ['https://chat.example.com', 'https://admin.example.com']);
  assert.equal(config.audit, 'stdout');
});

test('keys and key set are mounted as folders, which Kubernetes updates', async () => {
  const set = [
    'auth.keysSecret=named,auth.jwt.jwksSecret=issuer,auth.jwt.existingSecret=hmac,auth.jwt.audience=*',
  ];
  const manifests = await render({ set });
  const { keysFile, jwt } = configOf(manifests);
  assert.deepEqual([keysFile, jwt?.jwks], ['/keys/keys.json', '/jwks/jwks.json']);
  assert.deepEqual(jwt?.secrets, [HMAC]);
  const { containers, volumes = [] } = podSpec(manifests);
  assert.deepEqual(containers[0].volumeMounts.slice(1), [
    { name: 'keys', mountPath: '/keys', readOnly: true },
    { name: 'jwks', mountPath: '/jwks', readOnly: true },
  ]);
  assert.deepEqual(
    volumes.map(({ name, secret }) => `${name} ${secret.secretName}`),
    ['keys named', 'jwks issuer'],
  );
});

test('the notes call a release open exactly if its nodes are', async (t) => {
  const { server, flags } = await startApiServer({});
  t.after(() => server.close());
  const cases = {
    'auth.keysSecret=': true,
    'auth.keysSecret=named': false,
    'auth.jwt.existingSecret=hmac,auth.jwt.audience=*': false,
    'auth.jwt.jwksUrl=https://login.example.com/keys,auth.jwt.audience=*': false,
    'auth.jwt.jwksSecret=issuer,auth.jwt.audience=*': false,
  };
  for (const [value, open] of Object.entries(cases)) {
    const set = `${IMAGE},auth.enabled=false,${value}`;
    const install = ['install', 'demo', CHART, '--namespace', 'chat', '--set', set, ...flags];
    const { stdout }: { stdout: string } = await run(HELM, install, HELM_ENV);
    const notes = stdout.slice(stdout.indexOf('NOTES:'));
    assert.equal(notes.includes('everyone who reaches'), open, value);
    assert.equal(notes.includes('authorization: Bearer'), !open, value);
    assert.equal(
      exposureOf(configOf(await render({ set: [set] }))),
      open ? 'open' : 'credentials',
      value,
    );
  }
});

test('limited egress includes the members, DNS, the key set and the upstream', async () => {
  const egress = async (...set: string[]) =>
    the(await render({ values: PRODUCTION, set }), 'NetworkPolicy', '-fastpaca').spec?.egress;
  const ports = (await egress())?.map((rule) => rule.ports.map(({ port }) => port).join());
  assert.deepEqual(ports, ['4000', '53,53', '443', '8443', '5432', '4318']);
  const narrowed = await egress(
    'auth.jwt.jwksUrl=http://login.example.com:8080/keys,auth.jwt.audience=*',
    'networkPolicy.egress.jwksTo[0].ipBlock.cidr=192.0.2.0/24',
  );
  assert.deepEqual(narrowed?.[2], {
    ports: [{ port: 8080, protocol: 'TCP' }],
    to: [{ ipBlock: { cidr: '192.0.2.0/24' } }],
  });
  assert.equal(await egress('networkPolicy.egress.enabled=false'), undefined);
});

test('values of an older release, as --reuse-values passes them, give the same pods', async () => {
  const dir = newDirectory();
  cpSync(CHART, dir, { recursive: true });
  const added = [
    'keysSecret',
    'jwt',
    'tenantLimits',
    'corsOrigins',
    'audit',
    'egress',
    'upstream',
    'anthropic',
    'apps',
  ];
  const values = parse(readFileSync(join(CHART, 'values.yaml'), 'utf8'), (key, value) =>
    added.includes(String(key)) ? undefined : value,
  );
  writeFileSync(join(dir, 'values.yaml'), stringify(values));
  const only = ['--kube-version', '1.30.0', '--show-only', 'templates/statefulset.yaml'];
  const pods = async (chart: string): Promise<string> =>
    (await run(HELM, ['template', 'demo', chart, '--set', IMAGE, ...only], HELM_ENV)).stdout;
  assert.equal(await pods(dir), await pods(CHART));
});

test("the upstream for Anthropic's API has its own key, port and time to stop", async () => {
  const url = 'anthropic.url=https://claude.example:8444';
  const manifests = await render({
    set: [
      url,
      'anthropic.key=hunter2',
      'upstream.summaryModel=small',
      'networkPolicy.egress.enabled=true',
      'networkPolicy.egress.anthropicTo[0].ipBlock.cidr=192.0.2.0/24',
    ],
  });
  const { upstream } = configOf(manifests);
  assert.deepEqual(upstream?.anthropic, { url: 'https://claude.example:8444/v1', key: 'hunter2' });
  assert.deepEqual([upstream?.url, upstream?.key], [null, null]);
  assert.equal(podSpec(manifests).terminationGracePeriodSeconds, 75);
  assert.deepEqual(the(manifests, 'NetworkPolicy', '-fastpaca').spec?.egress?.at(-1), {
    ports: [{ port: 8444, protocol: 'TCP' }],
    to: [{ ipBlock: { cidr: '192.0.2.0/24' } }],
  });
  const existing = await render({ set: [url, 'anthropic.existingSecret=models'] });
  assert.match(JSON.stringify(existing), /{"name":"models","key":"anthropic-key"}/);

  const refusals: [string, RegExp][] = [
    ['upstream.url=http://models,anthropic.key=k', /need anthropic\.url/],
    [`${url},upstream.key=k`, /need upstream\.url/],
    [`${url},anthropic.key=k,anthropic.existingSecret=models`, /not both/],
    [`${url},anthropic.key=k,auth.enabled=false`, /could spend/],
    ['config.FASTPACA_ANTHROPIC_KEY=k', /FASTPACA_ANTHROPIC_KEY/],
  ];
  for (const [set, says] of refusals) await assert.rejects(render({ set: [set] }), says);
});
