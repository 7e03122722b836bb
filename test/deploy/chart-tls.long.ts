/** A node with the certificate that the chart's page asks for, called by the command line and by Prometheus. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { isDeepStrictEqual, promisify } from 'node:util';
import { parse } from 'yaml';
import { nameProblem } from '../../src/transport/index.ts';
import { Authority, type Pair } from '../support/certificates.ts';
import { freePort } from '../support/ports.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';
import { podEnv, render, the, type SecretKey } from './chart.ts';
import { certificateNames } from './kubernetes/documents.ts';

const run = promisify(execFile);
let cluster: ClusterProcesses;
let authority: Authority;
let member: Pair;
let scraper: Pair;
let env: Record<string, string>;

before(async () => {
  cluster = await ClusterProcesses.create(1, { FASTPACA_TLS_CLIENT_AUTH: 'require' });
  authority = await Authority.create(cluster.dir, 'authority');
  const names = certificateNames().map(
    (name) => `DNS:${name.replace('fastpaca', 'demo-fastpaca')}`,
  );
  member = await authority.issue('member', { names: names.join() });
  scraper = await authority.issue('scraper', { names: 'DNS:prometheus', usage: 'clientAuth' });
  env = {
    FASTPACA_TLS_CERT: member.cert,
    FASTPACA_TLS_KEY: member.key,
    FASTPACA_TLS_CA: authority.cert,
  };
  cluster.node(0).start(env);
  await until('the node', async () => (await cluster.node(0).log()).includes('"ready"'));
});
after(() => cluster.stop());

/** The scrape of the ServiceMonitor, with files in place of Secrets. */
async function monitorJob(...set: string[]): Promise<object> {
  const manifests = await render({
    set: ['tls.existingSecret=member', 'metrics.serviceMonitor.enabled=true', ...set],
  });
  const tls =
    the(manifests, 'ServiceMonitor').spec?.endpoints?.[0]?.tlsConfig ?? assert.fail('no TLS');
  const secrets: Record<string, Record<string, string>> = {
    member: { 'tls.crt': member.cert, 'tls.key': member.key, 'ca.crt': authority.cert },
    scraper: { 'tls.crt': scraper.cert, 'tls.key': scraper.key },
  };
  const file = (from?: SecretKey) => from && secrets[from.name]?.[from.key];
  const files = {
    ca_file: file(tls.ca.secret),
    cert_file: file(tls.cert?.secret),
    key_file: file(tls.keySecret),
  };
  return { scheme: 'https', tls_config: { server_name: tls.serverName, ...files } };
}

/** The scrape of the example file, with its TLS lines uncommented. */
function exampleJob(): object {
  const files = { 'ca.crt': authority.cert, 'client.crt': scraper.cert, 'client.key': scraper.key };
  for (const [name, path] of Object.entries(files))
    cpSync(path, join(cluster.dir, `fastpaca-${name}`));
  const example = readFileSync(join(ROOT, 'deploy/prometheus/prometheus.yml'), 'utf8');
  const active = example.replace(/# (?=scheme:|tls_config:| +\w+_file:)/g, '');
  return parse(active.replaceAll('/etc/prometheus', cluster.dir)).scrape_configs[0];
}

test('the documented names cover the addresses at which members call each other', async () => {
  const pod = podEnv(await render(), 2);
  const certificate = new X509Certificate(readFileSync(member.cert));
  for (const name of ['FASTPACA_ADVERTISE', 'FASTPACA_CLUSTER_SEED']) {
    assert.equal(nameProblem(certificate, pod[name] ?? ''), null);
  }
});

test('the command line reaches its node with the variables of the pod', async () => {
  const args = [join(ROOT, 'cli/fastpaca.js'), 'cluster', 'status'];
  const { stdout } = await run(process.execPath, args, {
    env: { ...env, PORT: String(cluster.node(0).port) },
  });
  assert.match(stdout, /257 groups/);
});

test('Prometheus scrapes a node that requires client certificates', async (t) => {
  const jobs = {
    anonymous: await monitorJob(),
    member: await monitorJob('config.FASTPACA_TLS_CLIENT_AUTH=Require'),
    scraper: await monitorJob('metrics.serviceMonitor.clientSecret=scraper'),
    example: exampleJob(),
  };
  const common = {
    scrape_interval: '1s',
    static_configs: [{ targets: [`localhost:${cluster.node(0).port}`] }],
  };
  const scrapes = Object.entries(jobs).map(([name, job]) => ({
    ...job,
    ...common,
    job_name: name,
  }));
  writeFileSync(join(cluster.dir, 'prometheus.yml'), JSON.stringify({ scrape_configs: scrapes }));
  const address = `127.0.0.1:${await freePort()}`;
  const flags = [
    '--config.file=prometheus.yml',
    '--storage.tsdb.path=tsdb',
    `--web.listen-address=${address}`,
    '--log.level=error',
  ];
  const prometheus = spawn(tool('prometheus'), flags, { cwd: cluster.dir, stdio: 'inherit' });
  t.after(() => prometheus.kill() && once(prometheus, 'exit'));

  const states = async (): Promise<Record<string, string>> => {
    const answer = await call(`http://${address}/api/v1/targets`).catch(() => null);
    if (answer?.status !== 200) return {};
    const targets: { scrapePool: string; health: string; lastError: string }[] = JSON.parse(
      answer.text,
    ).data.activeTargets;
    return Object.fromEntries(
      targets.map(({ scrapePool, health, lastError }) => [scrapePool, lastError || health]),
    );
  };
  const expected = {
    anonymous: 'server returned HTTP status 401 Unauthorized',
    member: 'up',
    scraper: 'up',
    example: 'up',
  };
  const isExpected = async (): Promise<boolean> => isDeepStrictEqual(await states(), expected);
  await until('a scrape by each job', isExpected, 40_000, async () =>
    JSON.stringify(await states()),
  );
});
