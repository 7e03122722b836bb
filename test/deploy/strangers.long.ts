/** Each documented way to start the store, as another machine without a key sees it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmodSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { parseEnv } from 'node:util';
import { parse } from 'yaml';
import { until } from '../support/processes.ts';
import { FASTPACA, ROOT } from '../support/programs.ts';
import { podEnv, render } from './chart.ts';
import { compose, environment, IMAGE, ON_HOST, SERVER, type File } from './containers.ts';
import { Hosts } from './hosts.ts';

const KEY = 'the-key-of-the-operator';
const WITH_KEY = ['--header', `authorization: Bearer ${KEY}`];
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const said = (content: string): string[] => [
  '--json',
  JSON.stringify({ create: {}, message: { role: 'user', content } }),
];

function hostsFor(t: TestContext, count: number): Hosts {
  const hosts = new Hosts(count, () => ['fastpaca.internal']);
  t.after(() => hosts.close());
  return hosts;
}

async function start(t: TestContext, env: object, command = SERVER, path = '/health/ready') {
  const hosts = hostsFor(t, 1);
  const child = hosts.start(0, { ...env, ...ON_HOST }, command);
  await until('the node to listen', () => {
    assert.equal(child.exitCode, null, hosts.output[0]);
    return hosts.callOn(0, `http://127.0.0.1:4000${path}`).status === 200;
  });
  return { hosts, child };
}

function assertUnreachable(hosts: Hosts): void {
  assert.equal(hosts.call(0, '/health/live').status, 0);
  assert.equal(hosts.callByIpv6(0, '/health/live').status, 0);
}

function assertAsksForKey(hosts: Hosts): void {
  for (const path of ['/v1/contexts', '/v1/cluster', '/v1/changes', '/v1/costs']) {
    assert.equal(hosts.call(0, path).status, 401, path);
  }
  assert.equal(hosts.call(0, '/v1/contexts/a/messages', ...said('Hi')).status, 401);
}

test("the README's command serves its own machine by IPv4 and IPv6, and no other, also through a proxy", async (t) => {
  const args = /npx fastpaca (start.*)/.exec(read('README.md'))?.[1]?.split(' ') ?? [];
  assert.ok(!args.includes('--host'));
  const { hosts } = await start(t, {}, [...FASTPACA, ...args]);
  assertUnreachable(hosts);
  const url = 'http://[::1]:4000/v1/contexts/a/messages';
  assert.equal(hosts.callOn(0, url, ...said('Hi')).status, 201);
  assert.equal(hosts.callOn(0, url, '--header', 'x-forwarded-for: 192.0.2.20').status, 401);
  assert.equal(hosts.callOn(0, url, '--http1.0').status, 401, 'as nginx without settings calls');
});

test('the local cluster serves only its own machine', async (t) => {
  const { hosts, child } = await start(t, {}, [...FASTPACA, 'start', '--cluster', '--nodes=1']);
  try {
    assertUnreachable(hosts);
  } finally {
    child.kill();
    await once(child, 'close');
  }
});

test('the example settings, which systemd and npm start take, serve only their own machine', async (t) => {
  const { hosts } = await start(t, parseEnv(read('fastpaca.example.env')));
  assertUnreachable(hosts);
});

test('the image without settings exits with 2, says what to type, and writes nothing', async (t) => {
  const hosts = hostsFor(t, 1);
  const child = hosts.start(0, IMAGE, SERVER);
  await until('the exit', () => child.exitCode !== null && hosts.output[0] !== '');
  assert.equal(child.exitCode, 2);
  assert.match(hosts.output[0] ?? '', /export FASTPACA_API_KEY=.*export FASTPACA_OPEN=true/);
  assert.deepEqual(readdirSync(join(hosts.dir, 'data-0')), []);
});

test('the image with a key asks for it, and its metrics name no customer', async (t) => {
  const env = { ...IMAGE, FASTPACA_API_KEY: KEY, FASTPACA_UPSTREAM_URL: 'echo' };
  const { hosts } = await start(t, env);
  assertAsksForKey(hosts);
  const chat = JSON.stringify({ model: 'gpt-4o', messages: [{ role: 'user', content: 'Hi' }] });
  const flags = [...WITH_KEY, '--header', 'fastpaca-tenant: clinic', '--json', chat];
  assert.equal(hosts.call(0, '/v1/apps/intake/chat/completions', ...flags).status, 200);
  await until('the call to be counted', () =>
    /usd_total\{app="intake"/.test(hosts.call(0, '/metrics', ...WITH_KEY).text),
  );
  const { status, text } = hosts.call(0, '/metrics');
  assert.equal(status, 200);
  assert.doesNotMatch(text, /clinic|intake|^\w*usd/m);
});

test('Compose publishes only on 127.0.0.1, and asks for a key with access.yml', async (t) => {
  const { services, nodes } = compose();
  for (const port of Object.values(services).flatMap(({ ports = [] }) => ports)) {
    assert.match(port, /^127\.0\.0\.1:/);
  }
  const [name, node] = nodes[0] ?? assert.fail();
  const access: File = parse(read('deploy/compose/access.yml'));
  const keys = join(hostsFor(t, 0).dir, 'keys.json');
  writeFileSync(keys, '[]');
  chmodSync(join(keys, '..'), 0o755);
  const env = { ...environment(node), ...environment(access.services[name] ?? assert.fail()) };
  const mounted = { ...IMAGE, ...env, FASTPACA_KEYS_FILE: keys };
  assertAsksForKey((await start(t, mounted, SERVER, '/health/live')).hosts);
});

test('the chart asks for a key, and is open only with auth.enabled=false', async (t) => {
  const startPod = async (...set: string[]) => {
    const env = { ...IMAGE, ...podEnv(await render({ set }), 0) };
    return (await start(t, env, SERVER, '/health/live')).hosts;
  };
  assertAsksForKey(await startPod());
  assert.equal((await startPod('auth.enabled=false')).call(0, '/v1/access').status, 200);
});
