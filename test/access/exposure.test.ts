/** Who may reach a node, and what a caller without a key gets from it. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { loadConfig } from '../../src/config/config.ts';
import { checkExposure, exposureOf } from '../../src/config/exposure.ts';
import { createMetrics } from '../../src/telemetry/metrics.ts';
import { openApp, saved } from './app.ts';
import { bearer, keyOf, keysJson, OPERATOR, SECRET } from './setup.ts';

const OPEN = { FASTPACA_OPEN: 'true' };
const CREDENTIALS = [
  { FASTPACA_API_KEY: OPERATOR },
  { FASTPACA_KEYS_FILE: 'keys.json' },
  { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*' },
  {
    FASTPACA_TLS_CERT: 'c',
    FASTPACA_TLS_KEY: 'k',
    FASTPACA_TLS_CA: 'a',
    FASTPACA_TLS_CLIENT_AUTH: 'require',
  },
];

test('a node listens beyond loopback only with credentials or FASTPACA_OPEN, never with both', () => {
  const of = (env: Record<string, string>) => {
    const config = loadConfig(env);
    return [exposureOf(config), config.host, config.hasBothLoopbacks];
  };
  assert.deepEqual(of({}), ['loopback', '127.0.0.1', true]);
  assert.deepEqual(of({ FASTPACA_HOST: '127.0.0.2' }), ['loopback', '127.0.0.2', false]);
  assert.deepEqual(of(OPEN), ['open', '0.0.0.0', false]);
  for (const env of CREDENTIALS) {
    assert.deepEqual(of(env), ['credentials', '0.0.0.0', false]);
    assert.throws(() => loadConfig({ ...env, ...OPEN }), /set FASTPACA_OPEN=false/);
  }
});

test('a node without credentials refuses each address outside loopback, and shows both ways', () => {
  for (const [env, members, source] of [
    [{ FASTPACA_HOST: '0.0.0.0' }, [], 'FASTPACA_HOST names 0.0.0.0'],
    [{ FASTPACA_HOST: '::' }, [], 'FASTPACA_HOST names ::'],
    [{ FASTPACA_ADVERTISE: '127.0.0.1.example:1' }, [], 'FASTPACA_ADVERTISE names 127.0.0.1.ex'],
    [{ FASTPACA_CLUSTER_SEED: 'localhost:1,b:1' }, [], 'FASTPACA_CLUSTER_SEED names b'],
    [{}, ['[::1]:1', '[fd00::1]:1'], 'the data directory names fd00::1'],
  ] as const) {
    const message = new RegExp(`${source}.*export FASTPACA_API_KEY=.*export FASTPACA_OPEN=true`);
    assert.throws(() => checkExposure(loadConfig(env), members), message);
    for (const way of [OPEN, ...CREDENTIALS])
      checkExposure(loadConfig({ ...env, ...way }), members);
  }
  checkExposure(loadConfig({ FASTPACA_CLUSTER_SEED: 'localhost:1,[::1]:2' }), ['127.0.0.3:1']);
});

test('a node without credentials answers a proxy only for its health', async (t) => {
  const [local, open] = [await openApp(t, {}), await openApp(t, OPEN)];
  const keyed = await openApp(t, { FASTPACA_API_KEY: OPERATOR });
  for (const name of ['forwarded', 'x-forwarded-for', 'x-real-ip']) {
    const headers = { [name]: '192.0.2.20' };
    for (const url of ['/v1/access', '/v1/contexts/c/stream', '/metrics', '/console/', '/mcp']) {
      const { statusCode, body } = await local.app.inject({ url, headers });
      assert.deepEqual([statusCode, /API_KEY=.*OPEN=true/.test(body)], [401, true], url);
    }
    assert.equal((await local.app.inject({ url: '/health/ready', headers })).statusCode, 200);
    assert.equal(await open.status(null, 'GET /access', headers), 200);
    assert.equal(await keyed.status(OPERATOR, 'GET /access', headers), 200);
  }
});

test("only the metrics token and an operator's key get the series that name a customer", async (t) => {
  const token = 'the-token-of-prometheus';
  const keys = {
    FASTPACA_API_KEY: OPERATOR,
    FASTPACA_KEYS_FILE: saved(
      keysJson({
        tenant: { tenant: 'acme', rights: ['admin'] },
        expired: { rights: ['admin'], expires_at: '2020-01-01' },
      }),
    ),
  };
  const scraperOf = async (env: Record<string, string>) => {
    const { app, metrics } = await openApp(t, env);
    metrics.ofTenant('clinic\u2028').answered(200);
    return async (credential: string | null) => {
      const { statusCode, body } = await app.inject({
        url: '/metrics',
        headers: bearer(credential),
      });
      if (statusCode !== 200) return statusCode;
      assert.match(body, /^process_cpu_seconds_total \d/m);
      return body.includes('clinic') ? 'all' : 'public';
    };
  };
  const callers = [null, 'wrong', keyOf('tenant'), keyOf('expired'), token, OPERATOR];
  const results = async (env: Record<string, string>) =>
    (await Promise.all(callers.map(await scraperOf(env)))).join(' ');
  assert.equal(await results({}), 'all all all all all all');
  assert.equal(await results(keys), 'public public public public public all');
  assert.equal(
    await results({ ...keys, FASTPACA_METRICS_TOKEN: token }),
    '401 401 401 401 all all',
  );
  assert.equal(await results({ FASTPACA_METRICS_TOKEN: token }), '401 401 401 401 all 401');
});

test('the alerts and the dashboard need no series that an anonymous scrape lacks', () => {
  const read = (path: string) => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
  const isPrivate = (label: string) => ['tenant', 'app', 'context_id'].includes(label);
  const names = createMetrics()
    .registry.getMetricsAsArray()
    .filter(
      (metric) => 'labelNames' in metric && [metric.labelNames].flat().map(String).some(isPrivate),
    )
    .map(({ name }) => name);
  assert.ok(names.includes('fastpaca_app_usd_total'));
  const queries = read('deploy/prometheus/alerts.yml') + read('deploy/prometheus/dashboard.json');
  assert.doesNotMatch(queries, new RegExp(`\\b(${names.join('|')})\\b`));
});
