/** Web pages that come through somebody's browser: where no key is asked for, Host and Origin tell whose they are. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import type { InjectOptions } from 'fastify';
import { appFor } from '../support/http-double.ts';

type Ask = (host: string, options?: InjectOptions) => Promise<readonly [status: number, path: string | undefined]>;

async function asking(t: TestContext, env: Record<string, string> = {}): Promise<Ask> {
  const { app } = await appFor(t, env);
  return async (host, options = {}) => {
    const answer = await app.inject({ url: '/v1/contexts/c', ...options, headers: { host, ...options.headers } });
    return [answer.statusCode, answer.statusCode === 400 ? answer.json<{ path?: string }>().path : undefined];
  };
}

const from = (origin: string): { headers: Record<string, string> } => ({ headers: { origin } });

test('a node without a key is served under addresses and names that nobody can register, and under its own', async (t) => {
  const ask = await asking(t, { FASTPACA_CLUSTER_SEED: 'a.nodes.example:4000,b.nodes.example:4000', FASTPACA_ADVERTISE: 'c.example:4000', FASTPACA_ALLOWED_HOSTS: 'store.example,.apps.example' });
  const served = [
    'localhost', 'localhost:4000', 'LOCALHOST:4000', 'localhost.', 'app.localhost:1', '127.0.0.1:4000', '192.168.1.5', '[::1]:4000', '[fe80::1]', 'fastpaca:4000',
    'fastpaca-0.fastpaca.default.svc.cluster.local:4000', 'fastpaca.default.svc', 'db.internal', 'nas.local', 'a.nodes.example:4000', 'B.nodes.example', 'c.example', 'store.example:80', 'apps.example', 'x.y.apps.example',
  ];
  for (const host of served) assert.deepEqual(await ask(host), [200, undefined], host);
  const refused = ['evil.example:4000', '127.0.0.1.evil.example', 'localhost.evil.example', 'notlocal', 'evil-apps.example', 'x.store.example', 'evil.example.', '1.2.3.4.5', '[::1].evil.example'];
  for (const host of refused.filter((name) => name.includes('.'))) assert.deepEqual(await ask(host), [400, 'Host'], host);
  assert.deepEqual(await ask('evil.example', { url: '/metrics' }), [400, 'Host']);
  assert.deepEqual(await ask('evil.example', { url: '/health/ready' }), [200, undefined], 'probes come under any name');
});

test('the refusal names the settings that change it', async (t) => {
  const { app } = await appFor(t);
  const host = await app.inject({ url: '/v1/contexts/c', headers: { host: 'evil.example' } });
  assert.match(host.json<{ message: string }>().message, /"evil\.example".*FASTPACA_ALLOWED_HOSTS/);
  const origin = await app.inject({ method: 'DELETE', url: '/v1/contexts/c', headers: { host: 'localhost', origin: 'https://evil.example' } });
  assert.match(origin.json<{ message: string }>().message, /"https:\/\/evil\.example".*FASTPACA_CORS_ORIGINS/);
});

test('a page of another origin changes nothing and opens no stream', async (t) => {
  const ask = await asking(t, { FASTPACA_CORS_ORIGINS: 'https://a.example' });
  const drain: InjectOptions = { method: 'POST', url: '/v1/cluster/nodes/n/drain' };
  for (const origin of ['https://evil.example', 'null', 'http://localhost:5173', 'http://localhost', 'http://localhost:40000']) {
    assert.deepEqual(await ask('localhost:4000', { ...drain, ...from(origin) }), [400, 'Origin'], origin);
    assert.deepEqual(await ask('localhost:4000', from(origin)), [200, undefined], 'the browser keeps what is read from the page');
  }
  for (const origin of ['http://localhost:4000', 'https://a.example']) assert.deepEqual(await ask('localhost:4000', { ...drain, ...from(origin) }), [202, undefined], origin);
  assert.deepEqual(await ask('localhost:4000', drain), [202, undefined], 'programs send no origin');
});

test('pages of any origin may be let read, which does not let them change anything', async (t) => {
  const ask = await asking(t, { FASTPACA_CORS_ORIGINS: '*' });
  assert.deepEqual(await ask('localhost', from('https://a.example')), [200, undefined]);
  assert.deepEqual(await ask('localhost', { method: 'DELETE', ...from('https://a.example') }), [400, 'Origin']);
});

test('where a key is asked for, or a certificate shown, the names do not matter', async (t) => {
  const key = 'a-key-of-the-tests';
  const ask = await asking(t, { FASTPACA_API_KEY: key, FASTPACA_METRICS_TOKEN: key });
  const authorization = `Bearer ${key}`;
  assert.deepEqual(await ask('store.example', { method: 'DELETE', headers: { authorization, origin: 'https://a.example' } }), [204, undefined]);
  assert.deepEqual(await ask('store.example', { url: '/metrics', headers: { authorization } }), [200, undefined]);
  assert.deepEqual(await (await asking(t, { FASTPACA_TLS_CERT: 'c', FASTPACA_TLS_KEY: 'k' }))('store.example'), [200, undefined]);
  assert.deepEqual(await (await asking(t, { FASTPACA_ALLOWED_HOSTS: '*' }))('store.example'), [200, undefined]);
});
