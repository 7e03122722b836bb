/**
 * Alerts and scrape configurations: checked by promtool, fired in its unit tests, and compared with the metrics of a node. The
 * queries of the dashboard: run by a Prometheus that scrapes the node.
 */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { freePort } from '../support/ports.ts';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';

const run = promisify(execFile);
const ALERTS = join(ROOT, 'deploy/prometheus/alerts.yml');

interface Rule {
  readonly alert: string;
  readonly expr: string;
}

function rules(): Rule[] {
  const file: { groups: { rules: Rule[] }[] } = parse(readFileSync(ALERTS, 'utf8'));
  return file.groups.flatMap((group) => group.rules);
}

const cluster = await ClusterProcesses.start(1);
after(() => cluster.stop());

const SCRAPES = ['prometheus.yml', 'compose.yml', 'local.yml'];

test('promtool accepts the rules and every scrape configuration', async () => {
  await run(tool('promtool'), ['check', 'rules', '--lint=all', '--lint-fatal', ALERTS]);
  for (const name of SCRAPES) await run(tool('promtool'), ['check', 'config', join(ROOT, 'deploy/prometheus', name)]);
});

test('every scrape configuration has the job that the alerts select, all nodes, and the alerts', () => {
  for (const name of SCRAPES) {
    const file: { rule_files: string[]; scrape_configs: { job_name: string; static_configs: { targets: string[] }[] }[] } = parse(readFileSync(join(ROOT, 'deploy/prometheus', name), 'utf8'));
    assert.deepEqual(file.rule_files, ['alerts.yml'], name);
    assert.deepEqual(file.scrape_configs.map((job) => job.job_name), ['fastpaca'], name);
    const ports = file.scrape_configs[0]?.static_configs[0]?.targets.map((target) => target.slice(-4));
    assert.deepEqual(ports, name === 'local.yml' ? ['4000', '4001', '4002'] : ['4000', '4000', '4000'], name);
  }
  for (const { alert, expr } of rules()) for (const [selector] of expr.matchAll(/\{[^}]*\}/g)) assert.match(selector, /job="fastpaca"/, alert);
});

test('each alert fires in its case, and none in a healthy cluster', async () => {
  const files = ['alerts', 'backups', 'clusters', 'disks', 'lag'].map((name) => join(import.meta.dirname, `${name}.promtool.yml`));
  await run(tool('promtool'), ['test', 'rules', ...files]).catch((error: { stdout: string; stderr: string }) => assert.fail(error.stdout + error.stderr));
  const tried = files.map((file) => readFileSync(file, 'utf8')).join();
  for (const { alert } of rules()) assert.ok(tried.includes(alert), `${alert} has no unit test`);
});

test('every sum and join of an alert keeps clusters apart', () => {
  for (const { alert, expr } of rules()) {
    assert.doesNotMatch(expr, /\b(sum|count|min|max|avg|by|on) ?\((?!job, cluster, namespace, service\b)/, alert);
  }
});

test('a started node exports every metric that an alert uses', async () => {
  const served = await (await fetch(`${cluster.node(0).url}/metrics`)).text();
  const named = rules().flatMap(({ alert, expr }) => [...expr.matchAll(/\b((?:fastpaca|process|nodejs)_\w+)(\{[^}]*\})?/g)].map(([, metric = '', labels = '']) => ({ alert, metric, labels })));
  assert.ok(named.length > 20);
  assert.match(served, /^fastpaca_cluster_members 1$/m);
  for (const { alert, metric } of named) assert.match(served, new RegExp(`^${metric}[ {]`, 'm'), `${alert} names ${metric}`);
});

test('every query of the dashboard returns series, of the chosen cluster only', async (t) => {
  const { panels }: { panels: { title: string; targets?: { expr: string }[] }[] } = JSON.parse(readFileSync(join(ROOT, 'deploy/prometheus/dashboard.json'), 'utf8'));
  const queries = panels.flatMap(({ title, targets = [] }) => targets.map(({ expr }) => ({ title, expr: expr.replaceAll('$__rate_interval', '1m').replace(/\$(cluster|namespace|service)/g, '') })));
  assert.ok(queries.length > 20);
  const [config, address] = [join(cluster.dir, 'prometheus.yml'), `127.0.0.1:${await freePort()}`];
  // The node stands for four clusters. The chosen one has none of the labels, like those of the examples.
  const targets = [`127.0.0.1:${cluster.node(0).port}`];
  const clusters = [{}, { cluster: 'b' }, { namespace: 'c' }, { service: 'd' }].map((labels) => ({ targets, labels }));
  writeFileSync(config, JSON.stringify({ scrape_configs: [{ job_name: 'fastpaca', scrape_interval: '1s', scrape_timeout: '1s', static_configs: clusters }] }));
  const prometheus = spawn(tool('prometheus'), [`--config.file=${config}`, `--storage.tsdb.path=${join(cluster.dir, 'prometheus')}`, `--web.listen-address=${address}`, '--log.level=error'], { stdio: 'inherit' });
  t.after(async () => {
    prometheus.kill();
    await once(prometheus, 'exit');
  });
  const hasSeries = async ({ expr }: { expr: string }): Promise<boolean> => {
    const { status, text, json } = await call(`http://${address}/api/v1/query?query=${encodeURIComponent(expr)}`);
    assert.ok(status === 200 || status === 503, text);
    return ((json['data'] as { result: unknown[] } | undefined)?.result.length ?? 0) > 0;
  };
  await until('Prometheus to listen', () => hasSeries({ expr: 'vector(1)' }).catch(() => false));
  await call(`${cluster.node(0).url}/v1/contexts/c/messages`, 'POST', { message: { role: 'user', content: 'Hello' }, create: true });
  // A rate needs two scrapes, and after one that failed nothing has series.
  const leaders = queries.find(({ title }) => title === 'Groups with a leader')?.expr;
  let missing = [...queries, { title: 'One of four clusters', expr: `${leaders} == 257 and sum(up) == 4` }];
  const retry = async (): Promise<boolean> => {
    const found = await Promise.all(missing.map(hasSeries));
    missing = missing.filter((_, i) => !found[i]);
    return missing.length === 0;
  };
  await until('series for every query', retry, 30_000, async () => missing.map(({ title, expr }) => `${title}: ${expr}`).join('\n'));
});

test('the dashboard sums the backlogs of nodes, but not that of vectors, which is of the cluster', async () => {
  const { panels } = JSON.parse(readFileSync(join(ROOT, 'deploy/prometheus/dashboard.json'), 'utf8'));
  const expr = panels.find(({ title }: { title: string }) => title === 'Backlog of jobs').targets[0].expr.replace(/\$\w+/g, '');
  const seriesOf = (name: string) => ['a', 'b'].map((node) => ({ series: `fastpaca_job_backlog{job="fastpaca",instance="${node}",name="${name}"}`, values: '5' }));
  const samples = [{ labels: '{name="archive"}', value: 10 }, { labels: '{name="vectors"}', value: 5 }];
  const unit = { interval: '1m', input_series: ['archive', 'vectors'].flatMap(seriesOf), promql_expr_test: [{ expr, exp_samples: samples }] };
  const file = join(cluster.dir, 'backlog.yml');
  writeFileSync(file, JSON.stringify({ tests: [unit] }));
  await run(tool('promtool'), ['test', 'rules', file]);
});

test('the chart has the same alerts and the same dashboard', () => {
  for (const name of ['alerts.yml', 'dashboard.json']) {
    assert.equal(readFileSync(join(ROOT, 'helm/files', name), 'utf8'), readFileSync(join(ROOT, 'deploy/prometheus', name), 'utf8'), `copy deploy/prometheus/${name} to helm/files/`);
  }
});
