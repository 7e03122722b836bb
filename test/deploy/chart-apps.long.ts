/** The chart's value `apps`. No server is started. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseApps } from '../../src/config/apps-file.ts';
import { newDirectory } from '../storage/stores.ts';
import { HELM, OLD_HELM, podEnv, podSpec, render, the } from './chart.ts';

const APPS = {
  '*': { ttl_seconds: 7_776_000 },
  support: { policy: { strategy: 'summary' }, if_store_fails: 'answer', max_usd_per_day: 0.5 },
  coder: { token_budget: 'none', upstream: { url: 'http://vllm:8000/v1', key_env: 'VLLM_KEY' } },
  legal: { ttl_seconds: null, upstream: { url: 'echo' } },
};
const values = join(newDirectory(), 'values.json');
writeFileSync(values, JSON.stringify({ apps: APPS, configSecrets: ['model-keys'] }));

test('the members get the values as their file, in a folder that Kubernetes updates', async () => {
  for (const helm of [OLD_HELM, HELM]) {
    const manifests = await render({ helm, values });
    const file: unknown = JSON.parse(the(manifests, 'ConfigMap').data?.['apps.json'] ?? '');
    assert.deepEqual(file, APPS, helm);
    assert.equal(parseApps(file, () => 'key').size, 4);
    assert.equal(podEnv(manifests, 0)['FASTPACA_APPS_FILE'], '/apps/apps.json');
    const { containers, volumes, terminationGracePeriodSeconds } = podSpec(manifests);
    const [{ volumeMounts, readinessProbe }] = containers;
    assert.deepEqual(volumeMounts.at(-1), { name: 'apps', mountPath: '/apps', readOnly: true });
    assert.deepEqual(volumes, [{ name: 'apps', configMap: { name: 'demo-fastpaca-apps' } }]);
    assert.equal(readinessProbe.httpGet.path, '/health/ready?or=answering');
    assert.equal(terminationGracePeriodSeconds, 75);
  }
});

test('a change of the settings restarts no member', async () => {
  const other = await render({ set: ['apps.other.ttl_seconds=60,configSecrets={model-keys}'] });
  assert.deepEqual(the(other, 'StatefulSet'), the(await render({ values }), 'StatefulSet'));
});

test("limited egress includes an application's model server", async () => {
  const egress = 'networkPolicy.egress';
  const set = [`${egress}.enabled=true,${egress}.appsTo[0].ipBlock.cidr=192.0.2.0/24`];
  const policy = the(await render({ values, set }), 'NetworkPolicy', '-fastpaca');
  assert.deepEqual(policy.spec?.egress?.slice(2), [
    { ports: [{ port: 8000, protocol: 'TCP' }], to: [{ ipBlock: { cidr: '192.0.2.0/24' } }] },
  ]);
});

test('settings with which no member could start are refused', async () => {
  const refusals = {
    'apps.a.ttl=60': /ttl/,
    'apps.a.if_store_fails=ignore': /if_store_fails/,
    'apps.a.token_budget=all': /token_budget/,
    'apps.a.upstream.url=http://vllm,apps.a.upstream.key_env=KEY': /key KEY in configSecrets/,
    'apps.a.ttl_seconds=60,config.FASTPACA_APPS_FILE=/a': /remove config\.FASTPACA_APPS_FILE/,
  };
  for (const [set, says] of Object.entries(refusals))
    await assert.rejects(render({ set: [set] }), says);
});
