/** The Helm chart: rendered by Helm 3 and 4, validated against the Kubernetes models, and started as real servers. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { parse, parseAllDocuments } from 'yaml';
import { loadConfig, VARIABLES } from '../../src/config/config.ts';
import { MODEL_ANSWERS_MS } from '../../src/base/constants.ts';
import { STOP_MS } from '../../src/lifecycle.ts';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';
import { CHART, HELM, holdToKubernetes, OLD_HELM, podEnv, podSpec, render, startApiServer, the } from './chart.ts';
import type { Manifest, PodSpec } from './chart.ts';
import { ON_HOST, SERVER } from './containers.ts';
import { parseDockerfile } from './dockerfile.ts';
import { Hosts } from './hosts.ts';
import { newDirectory } from '../storage/stores.ts';

const run = promisify(execFile);
const VALUES = readdirSync(join(CHART, 'ci')).map((name) => join(CHART, 'ci', name));
const EXISTING = { 'fastpaca-keys': { 'api-key': 'the-key-of-clients', 'cluster-secret': 'the-secret-of-nodes' }, 'fastpaca-db': { url: 'postgres://u:p@h/d' } };

/** Without what is drawn at random. */
function settled(manifests: readonly Manifest[]): unknown {
  return manifests.map((manifest) => (manifest.kind === 'Secret' ? { ...manifest, data: Object.keys(manifest.data ?? {}) } : manifest));
}

test('the chart passes lint, renders equally with Helm 3 and 4, and matches the Kubernetes models', async () => {
  const rendered: Record<string, Manifest[]> = {};
  for (const values of VALUES) {
    const [old, current]: [Manifest[], Manifest[], unknown] = await Promise.all([render({ helm: OLD_HELM, values }), render({ values }), run(HELM, ['lint', '--strict', CHART, '--values', values])]);
    assert.deepEqual(settled(old), settled(current), values);
    rendered[values] = current;
  }
  await holdToKubernetes(rendered);
});

test('the pod that restores a backup in docs/backup.md fits those of the chart', async () => {
  const [, yaml = ''] = /```yaml\n(.*?)```/s.exec(readFileSync(join(ROOT, 'docs/backup.md'), 'utf8')) ?? [];
  const documented = parseAllDocuments(yaml).map((document): Manifest => document.toJS());
  await holdToKubernetes({ 'docs/backup.md': documented });
  const chart = await render();
  const [claim] = the(chart, 'StatefulSet').spec?.volumeClaimTemplates ?? [];
  const [member, pod] = [podSpec(chart), the(documented, 'Pod').spec as unknown as PodSpec];
  assert.equal(the(documented, 'PersistentVolumeClaim').metadata.name, `${claim?.metadata.name}-fastpaca-0`);
  assert.equal(pod.enableServiceLinks, false);
  for (const [field, id] of Object.entries(pod.securityContext)) assert.deepEqual(member.securityContext[field], id, field);
  assert.deepEqual({ ...pod.containers[0].securityContext, readOnlyRootFilesystem: true }, member.containers[0].securityContext);
});

test('the chart asks for its image', async () => {
  for (const helm of [OLD_HELM, HELM]) await assert.rejects(run(helm, ['template', 'demo', CHART, '--kube-version', '1.30.0']), /--set image\.repository=/);
});

test('misspelt, missing and contradictory values are refused', async () => {
  const refused: [string, RegExp][] = [
    ['replica=3', /replica/],
    ['replicas=2', /replicas is smaller than foundingMembers/],
    ['archiver.enabled=true', /archiver\.enabled needs/],
    ['archiver.databaseUrl=mysql://x', /databaseUrl/],
    ['config.FASTPACA_NODE_NAME=x', /FASTPACA_NODE_NAME/],
    ['backup.enabled=true', /needs backup\.existingSecret/],
    ['backup.keep=7 days', /keep/],
    ['config.PATH=x', /PATH/],
    ['podAntiAffinity=no', /podAntiAffinity/],
    ['metrics.serviceMonitor.clientSecret=scraper', /needs tls\.existingSecret/],
    ['storage.size=20', /storage/],
    ['auth.jwt.jwksUrl=/keys.json', /jwksUrl/],
    ['auth.jwt.jwksSecret=issuer', /set auth.jwt.audience/],
    ['auth.jwt.existingSecret=hmac', /set auth.jwt.audience/],
    ['auth.jwt.jwksUrl=https://login.example.com,auth.jwt.jwksSecret=issuer', /not both/],
    ['auth.jwt.audience=fastpaca', /audience need/],
    ['upstream.url=models.example', /upstream.url/],
    ['upstream.existingSecret=models', /need upstream\.url/],
    ['upstream.url=http://models,upstream.key=k,upstream.existingSecret=models', /not both/],
    ['upstream.url=http://models,upstream.key=k,auth.enabled=false', /could spend/],
    ['tenantLimits.request=5', /tenantLimits/],
    ['tenantLimits.acme.streams=0', /streams/],
    ['corsOrigins={chat.example.com}', /corsOrigins/],
    ['audit.enabled=true,config.FASTPACA_AUDIT=file', /remove config\.FASTPACA_AUDIT/],
    [`auth.apiKey=${'k'.repeat(15)}`, /apiKey/],
    [`auth.clusterSecret=${'k'.repeat(15)}`, /clusterSecret/],
    [`auth.existingSecret=mine,auth.apiKey=${'k'.repeat(16)}`, /holds both keys/],
  ];
  await Promise.all(refused.flatMap(([set, words]) => [OLD_HELM, HELM].map((helm) => assert.rejects(render({ helm, set: [set] }), words, set))));
});

test('keys are generated once: existing ones are kept, and given values take precedence', async (t) => {
  const keys = async (options: { set?: string[]; flags?: readonly string[] }): Promise<Record<string, string>> => {
    const secret = the(await render(options), 'Secret');
    assert.equal(secret.metadata.annotations?.['helm.sh/resource-policy'], 'keep');
    return Object.fromEntries(Object.entries(secret.data ?? {}).map(([name, value]) => [name, Buffer.from(value, 'base64').toString()]));
  };
  const first = await keys({});
  for (const name of ['api-key', 'cluster-secret']) assert.match(first[name] ?? '', /^[A-Za-z0-9]{40}$/);
  assert.notDeepEqual(await keys({}), first);
  const { server, flags } = await startApiServer({ 'demo-fastpaca': { 'api-key': btoa('the-kept-api-key'), 'cluster-secret': btoa('kept-secret') } });
  t.after(() => server.close());
  assert.deepEqual(await keys({ flags }), { 'api-key': 'the-kept-api-key', 'cluster-secret': 'kept-secret' });
  assert.deepEqual(await keys({ flags, set: ['auth.apiKey=the-given-api-key\\,the-kept-api-key'] }), { 'api-key': 'the-given-api-key,the-kept-api-key', 'cluster-secret': 'kept-secret' });
  assert.equal((await keys({ flags, set: ['auth.clusterSecret=sixteen-letters!'] }))['cluster-secret'], 'sixteen-letters!');
});

test('members find each other before they are ready, keep name and disk, and are disrupted one at a time', async () => {
  const manifests = await render();
  const peers = the(manifests, 'Service', '-peers');
  assert.deepEqual([peers.spec?.clusterIP, peers.spec?.publishNotReadyAddresses], ['None', true]);
  const set = the(manifests, 'StatefulSet');
  assert.deepEqual([set.spec?.serviceName, set.spec?.podManagementPolicy, set.spec?.replicas], [peers.metadata.name, 'Parallel', 3]);
  assert.deepEqual(set.spec?.volumeClaimTemplates?.map((claim) => claim.metadata.name), ['data']);
  const budget = the(manifests, 'PodDisruptionBudget');
  assert.equal(budget.spec?.maxUnavailable, 1);
  const labels = set.spec?.template?.metadata.labels ?? {};
  for (const [name, value] of Object.entries(budget.spec?.selector?.matchLabels ?? { none: '' })) assert.equal(labels[name], value);
  assert.ok(!manifests.some(({ kind }) => kind === 'HorizontalPodAutoscaler'), 'a member is a place where data lives, not capacity');
  assert.ok('requiredDuringSchedulingIgnoredDuringExecution' in (podSpec(manifests).affinity?.podAntiAffinity ?? {}));
  assert.equal(podSpec(manifests).topologySpreadConstraints[0]?.topologyKey, 'topology.kubernetes.io/zone');
});

test('the new pods of a release that began with one member found no cluster of their own', async () => {
  const size = async (replicas: number) => podEnv(await render({ set: [`foundingMembers=1,replicas=${replicas}`] }), 0)['FASTPACA_CLUSTER_SIZE'];
  assert.deepEqual([await size(1), await size(2), await size(5)], ['1', '3', '3']);
  const first = podEnv(await render({ set: ['foundingMembers=1,replicas=1'] }), 0);
  assert.equal(first['FASTPACA_CLUSTER_FOUNDER'], first['FASTPACA_NODE_NAME']);
});

test('each documented value and default reaches its object', async () => {
  const expected: Record<string, readonly string[]> = {
    'replicas=3': [
      '"storage":"20Gi"', '"updateStrategy":{"type":"RollingUpdate"}', '"from":[{"podSelector":{}}]', '"policyTypes":["Ingress"]', 'Execution":[{"topologyKey":"kubernetes.io/hostname"',
      `"FASTPACA_ZONE","valueFrom":{"fieldRef":{"fieldPath":"metadata.labels['topology.kubernetes.io/zone']"`, '"requests":{"cpu":"1","memory":"2Gi"}',
      '!storageClassName', '!sysctls', '!ServiceMonitor', '!PrometheusRule', '!ConfigMap', '!CronJob', '!FASTPACA_AUDIT', '!FASTPACA_ARCHIVER', '!FASTPACA_CORS', '!FASTPACA_TENANT', '!upstream',
    ],
    'replicas=5,podAntiAffinity=soft,image.repository=mine,image.tag=v2': ['"replicas":5', '"FASTPACA_CLUSTER_SIZE","value":"3"', 'preferredDuring', '!requiredDuring', '"image":"mine:v2"'],
    'podAntiAffinity=off,auth.existingSecret=mine': ['!podAntiAffinity', '!"kind":"Secret"', '{"name":"mine","key":"api-key"}', '{"name":"mine","key":"cluster-secret"}'],
    'archiver.enabled=true,archiver.existingSecret=db,tls.existingSecret=tls': ['{"name":"db","key":"DATABASE_URL"}', '"FASTPACA_TLS_CA","value":"/tls/ca.crt"', '!"scheme":"HTTP"'],
    'networkPolicy.from[0].ipBlock.cidr=192.0.2.0/24,metrics.dashboard.enabled=true': ['"from":[{"podSelector":{}},{"ipBlock"', '"grafana_dashboard":"1"', '"fastpaca.json":"{'],
    'service.type=NodePort,service.port=80,service.annotations.a=1a,podLabels.b=2b,podAnnotations.c=3c,networkPolicy.enabled=false,podDisruptionBudget.enabled=false': ['"type":"NodePort"', '"port":80,', '"a":"1a"', '"b":"2b"', '"c":"3c"', '!NetworkPolicy', '!PodDisruptionBudget'],
    'nodeSelector.a=b,tolerations[0].key=c,priorityClassName=high,topologyKey=rack,image.pullSecrets[0].name=pull,clusterDomain=own.test': ['"nodeSelector":{"a":"b"}', '"tolerations":[{"key":"c"}]', '"priorityClassName":"high"', '"topologyKey":"rack"', '"imagePullSecrets":[{"name":"pull"}]', '.svc.own.test:4000'],
    'upstream.url=http://models:8080/v1,upstream.existingSecret=models,networkPolicy.egress.enabled=true,networkPolicy.egress.upstreamTo[0].ipBlock.cidr=192.0.2.0/24': ['{"name":"models","key":"upstream-key"}', '{"port":8080,"protocol":"TCP"}],"to":[{"ipBlock"'],
    'sysctls.net\\.ipv4\\.tcp_notsent_lowat=16384': ['"sysctls":[{"name":"net.ipv4.tcp_notsent_lowat","value":"16384"}]'],
    'metrics.token=scrape-me-with-this,metrics.serviceMonitor.enabled=true': ['FASTPACA_METRICS_TOKEN', '"credentials":{"name":"demo-fastpaca-metrics","key":"metrics-token"}'],
  };
  for (const [set, parts] of Object.entries(expected)) {
    const text = JSON.stringify(await render({ set: [set] }));
    // A part that begins with ! must be absent.
    assert.deepEqual(parts.filter((part) => text.includes(part.replace('!', '')) === part.startsWith('!')), [], set);
  }
  await render({ flags: ['--kube-version', '1.27.0'] });
  await assert.rejects(render({ flags: ['--kube-version', '1.26.9'] }), /kubeVersion/);
});

test('references between objects resolve: labels, ports, volumes, Secrets', async () => {
  const manifests = await render({ values: join(CHART, 'ci/production-values.yaml') });
  const set = the(manifests, 'StatefulSet').spec;
  const pod = podSpec(manifests);
  const [container] = pod.containers;
  const selects = (labels: Readonly<Record<string, unknown>> | undefined, of: Readonly<Record<string, string>> | undefined): boolean => Object.entries(labels ?? { none: '' }).every(([name, value]) => of?.[name] === value);
  const podLabels = set?.template?.metadata.labels;

  const { port: listened, advertise } = loadConfig((({ POD_NAME: _, ...env }) => env)(podEnv(manifests, 0, EXISTING)));
  assert.deepEqual(container.ports, [{ name: 'http', containerPort: listened }]);
  const services = manifests.filter(({ kind }) => kind === 'Service');
  for (const { metadata, spec } of services) {
    assert.ok(selects({ ...spec?.selector }, podLabels), `Service ${metadata.name} selects no pod`);
    assert.deepEqual(spec?.ports?.map(({ name, targetPort }) => [name, targetPort]), [['http', 'http']]);
  }
  assert.ok(advertise?.endsWith(`:${the(manifests, 'Service', '-peers').spec?.ports?.[0]?.port}`), 'peers and Prometheus come by the headless Service');

  assert.deepEqual(set?.persistentVolumeClaimRetentionPolicy, { whenDeleted: 'Retain', whenScaled: 'Retain' });
  const [claim] = set?.volumeClaimTemplates ?? [];
  assert.deepEqual([claim?.spec.resources.requests.storage, claim?.spec.storageClassName], ['200Gi', 'fast']);
  assert.deepEqual(container.volumeMounts.map(({ name }) => name), [claim?.metadata.name, ...(pod.volumes ?? []).map(({ name }) => name)]);
  assert.deepEqual(pod.volumes?.[0]?.secret, { secretName: 'fastpaca-tls', defaultMode: 0o440 }, 'the key is readable for the group that fsGroup puts the server in');
  assert.deepEqual(container.envFrom, [{ secretRef: { name: 'fastpaca-webhook' } }]);

  const policy = the(manifests, 'NetworkPolicy', '-fastpaca').spec;
  assert.ok(selects(policy?.podSelector?.matchLabels, podLabels));
  assert.deepEqual([policy?.policyTypes, policy?.ingress?.length, policy?.ingress?.[0]?.ports[0]?.port, policy?.ingress?.[0]?.from[0]], [['Ingress', 'Egress'], 1, 'http', { podSelector: {} }]);
  const monitor = the(manifests, 'ServiceMonitor').spec;
  assert.deepEqual(services.filter(({ metadata }) => selects(monitor?.selector?.matchLabels, metadata.labels)).map(({ metadata }) => metadata.name), ['demo-fastpaca-peers'], 'each member is scraped once');
  assert.deepEqual([monitor?.endpoints?.[0]?.port, monitor?.endpoints?.[0]?.path, monitor?.endpoints?.[0]?.relabelings], ['http', '/metrics', [{ targetLabel: 'job', replacement: 'fastpaca' }, { targetLabel: 'instance', sourceLabels: ['__meta_kubernetes_pod_name'] }]]);
  const manifest: { version: string } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  const chart: { appVersion: string } = parse(readFileSync(join(CHART, 'Chart.yaml'), 'utf8'));
  assert.equal(chart.appVersion, manifest.version, 'the chart starts the image of this version');
});

test('NODE_EXTRA_CA_CERTS names the mounted ca.crt of upstream.caSecret', async () => {
  const manifests = await render({ set: ['upstream.url=https://models', 'upstream.caSecret=company-ca'] });
  const { volumes, containers } = podSpec(manifests);
  const volume = volumes?.find(({ secret }) => secret?.secretName === 'company-ca');
  const mount = containers[0]?.volumeMounts?.find(({ name }) => name === volume?.name);
  assert.equal(podEnv(manifests, 0)['NODE_EXTRA_CA_CERTS'], `${mount?.mountPath}/ca.crt`);
});

test('PGSSLROOTCERT names the mounted ca.crt of archiver.caSecret', async () => {
  const set = ['archiver.enabled=true', 'archiver.databaseUrl=postgres://db/chat', 'archiver.caSecret=postgres-ca'];
  const manifests = await render({ set });
  const { volumes: [volume] = [], containers: [container] } = podSpec(manifests);
  assert.deepEqual(volume?.secret, { secretName: 'postgres-ca', items: [{ key: 'ca.crt', path: 'ca.crt' }] });
  const mount = container.volumeMounts.find(({ name }) => name === volume?.name);
  assert.equal(podEnv(manifests, 0)['PGSSLROOTCERT'], `${mount?.mountPath}/ca.crt`);
});

test('the alerts of a release cover all its replicas, and no other release', async () => {
  const rules = async (...set: string[]) => the(await render({ set: ['metrics.prometheusRule.enabled=true', ...set] }), 'PrometheusRule').spec;
  assert.deepEqual(await rules(), parse(readFileSync(join(CHART, 'files/alerts.yml'), 'utf8')), 'other scrapes may lack the labels of a release');
  const dir = newDirectory();
  writeFileSync(join(dir, 'rules.json'), JSON.stringify(await rules('metrics.serviceMonitor.enabled=true')));
  cpSync(join(import.meta.dirname, 'release.promtool.yml'), join(dir, 'tests.yml'));
  await run(tool('promtool'), ['test', 'rules', join(dir, 'tests.yml')]);
});

test('a pod has no privileges, fits the image, and has time to hand over', async () => {
  const spec = podSpec(await render());
  const [container] = spec.containers;
  const image = parseDockerfile(readFileSync(join(ROOT, 'Dockerfile'), 'utf8')).at(-1)?.instructions ?? [];
  const said = (name: string): string | undefined => image.find((instruction) => instruction.name === name)?.text;
  assert.equal(`${String(spec.securityContext['runAsUser'])}:${String(spec.securityContext['runAsGroup'])}`, said('USER'));
  assert.equal(container.volumeMounts[0]?.mountPath, said('VOLUME'));
  assert.deepEqual([spec.securityContext['runAsNonRoot'], spec.securityContext['seccompProfile']], [true, { type: 'RuntimeDefault' }]);
  assert.deepEqual(container.securityContext, { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: ['ALL'] } });
  assert.deepEqual([spec.enableServiceLinks, spec.automountServiceAccountToken], [false, false]);
  const [, seconds = ''] = container.lifecycle.preStop.exec.command;
  assert.ok(spec.terminationGracePeriodSeconds >= Number(seconds) + STOP_MS / 1000 + 5, 'Kubernetes would kill a member that still hands over');
  const answering = podSpec(await render({ set: ['upstream.url=http://models'] }));
  assert.ok(answering.terminationGracePeriodSeconds >= spec.terminationGracePeriodSeconds + MODEL_ANSWERS_MS / 1000);
  assert.deepEqual([container.startupProbe, container.livenessProbe, container.readinessProbe].map((probe) => probe.httpGet.path), ['/health/live', '/health/live', '/health/ready']);
  assert.ok(container.startupProbe.periodSeconds * container.startupProbe.failureThreshold >= 300, 'a member that verifies its data needs longer to listen');
});

test('every rendered environment is a valid configuration', async () => {
  for (const values of VALUES) {
    const { POD_NAME, ...env } = podEnv(await render({ values }), 0, EXISTING);
    assert.equal(POD_NAME, 'demo-fastpaca-0');
    for (const name of Object.keys(env)) assert.ok(name in VARIABLES || /^(OTEL_|PGSSLROOTCERT$)/.test(name), `${values}: ${name}`);
    const config = loadConfig(env);
    assert.equal(config.advertise, 'demo-fastpaca-0.demo-fastpaca-peers.chat.svc.cluster.local:4000');
    if (values.includes('production')) assert.deepEqual(config.upstream, { url: 'https://models.example.com:8443/v1', key: 'the-key-of-the-upstream', headers: ['x-team', 'x-project'], summaryModel: 'small', summaryConcurrency: 8, timeoutMs: 600_000, callsMax: 2048 });
    if (values.includes('production')) assert.equal(config.traces.variables['OTEL_TRACES_SAMPLER_ARG'], '0.05');
    if (values.includes('production')) assert.deepEqual([config.rateLimit, config.apiKeys.length, config.archiver !== null], [6_000_000, 1, true]);
  }
});

test('three pods found a cluster, and clients need the generated key', async (t) => {
  const manifests = await render();
  const peers = 'demo-fastpaca-peers.chat.svc.cluster.local';
  const hosts = new Hosts(3, (at) => [peers, `demo-fastpaca-${at}.${peers}`]);
  t.after(() => hosts.close());
  const key = podEnv(manifests, 0)['FASTPACA_API_KEY'] ?? '';
  for (let at = 0; at < 3; at++) {
    hosts.start(at, { ...podEnv(manifests, at), ...ON_HOST }, SERVER);
  }
  await hosts.ready();
  assert.equal(hosts.call(2, '/v1/cluster').status, 401);
  const cluster: { nodes: { id: string; address: string; state: string }[] } = JSON.parse(hosts.call(2, '/v1/cluster', '--oauth2-bearer', key).text);
  assert.deepEqual(cluster.nodes.map(({ id, address }) => [id, address]), [0, 1, 2].map((at) => [`demo-fastpaca-${at}`, `demo-fastpaca-${at}.${peers}:4000`]));
});
