/** The chart's values for backups. No server is started. */
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parse, stringify } from 'yaml';
import { newDirectory } from '../../storage/stores.ts';
import { backupPod, CHART, podSpec, render, the } from '../chart.ts';

const ON = 'backup.enabled=true,backup.existingSecret=restic';
const PRODUCTION = join(CHART, 'ci/production-values.yaml');

test("backups run one at a time, in the members' sandbox, and only their own policy selects them", async () => {
  const manifests = await render({ values: PRODUCTION });
  const { metadata, spec } = backupPod(manifests);
  const selecting = manifests.filter((manifest) => {
    const { selector, podSelector } = manifest.spec ?? {};
    const labels = podSelector?.matchLabels ?? selector?.matchLabels ?? selector;
    return labels && Object.entries(labels).every(([name, it]) => metadata.labels[name] === it);
  });
  const policy = the(manifests, 'NetworkPolicy', '-backup');
  assert.deepEqual(selecting, [policy]);
  const ports = policy.spec?.egress?.map((rule) => rule.ports.map(({ port }) => port).join());
  assert.deepEqual(ports, ['4000', '53,53', '9000']);
  assert.equal(the(manifests, 'CronJob').spec?.concurrencyPolicy, 'Forbid');
  const member = podSpec(manifests);
  assert.deepEqual(spec.securityContext, member.securityContext);
  assert.deepEqual(spec.containers[0].securityContext, member.containers[0].securityContext);
  assert.deepEqual(
    spec.containers[0].volumeMounts.map(({ name }) => name),
    spec.volumes?.map(({ name }) => name),
  );
});

test('each value reaches its object', async () => {
  const given = JSON.stringify(the(await render({ values: PRODUCTION }), 'CronJob'));
  for (const part of [
    '"schedule":"30 1 * * *","timeZone":"Europe/Stockholm"',
    '"serviceAccountName":"backup"',
    '"BACKUP_KEEP","value":"daily=14,monthly=6"',
    '"https://demo-fastpaca.chat.svc:443"',
    '"storageClassName":"standard","resources":{"requests":{"storage":"500Gi"}}',
    '"secretName":"fastpaca-backup-files"',
  ]) {
    assert.ok(given.includes(part), part);
  }
  const set = [ON, 'auth.enabled=false,backup.storage.size=7Gi'];
  const plain = JSON.stringify(the(await render({ set }), 'CronJob'));
  assert.match(plain, /"ephemeral-storage":"7Gi".*"emptyDir":\{"sizeLimit":"7Gi"/);
  assert.doesNotMatch(plain, /FASTPACA_API_KEY|TLS/);
});

test('the defaults also apply after --reuse-values from a chart without backups', async () => {
  const chart = newDirectory();
  cpSync(CHART, chart, { recursive: true });
  const values = parse(readFileSync(join(CHART, 'values.yaml'), 'utf8'));
  writeFileSync(join(chart, 'values.yaml'), stringify({ ...values, backup: undefined }));
  assert.deepEqual(
    the(await render({ chart, set: [ON] }), 'CronJob'),
    the(await render({ set: [ON] }), 'CronJob'),
  );
});
