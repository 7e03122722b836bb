/** The checks of many new JWTs from one address, as behind a proxy. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Authenticator } from '../../src/access/index.ts';
import { loadConfig } from '../../src/config/config.ts';
import { LogDouble } from '../support/http-double.ts';
import { jwt, SECRET } from './setup.ts';

const PROXY = (): string => '10.0.0.1';

/** Counts the checks of signatures, which run on the threads of the storage. */
async function start(t: TestContext) {
  const config = loadConfig({
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_AUDIENCE: '*',
    FASTPACA_JWT_CONTEXTS: '*',
  });
  const keys = await Authenticator.open({ config, logger: new LogDouble(), clusterKeys: () => [] });
  t.after(() => keys.close());
  const checks = { running: 0, mostAtOnce: 0, begun: 0 };
  const verify = crypto.subtle.verify.bind(crypto.subtle);
  t.mock.method(crypto.subtle, 'verify', (...check: Parameters<typeof verify>) => {
    checks.begun++;
    checks.mostAtOnce = Math.max(checks.mostAtOnce, ++checks.running);
    return verify(...check).finally(() => checks.running--);
  });
  return { keys, checks };
}

function tokensOf(count: number): Promise<string[]> {
  return Promise.all(Array.from({ length: count }, (_, i) => jwt({ sub: `u${i}`, scope: 'read' })));
}

test('each valid JWT of a crowd behind one address is accepted', async (t) => {
  const { keys } = await start(t);
  const tokens = await tokensOf(5000);
  const grants = await Promise.all(tokens.map((token) => keys.identify(token, PROXY)));
  assert.equal(new Set(grants.map(({ client }) => client)).size, tokens.length);
});

test('forged JWTs take few threads at a time, and let another address pass', async (t) => {
  const { keys, checks } = await start(t);
  const [valid = '', ...others] = await tokensOf(500);
  const signature = valid.slice(valid.lastIndexOf('.'));
  const forged = others.map((token) => token.slice(0, token.lastIndexOf('.')) + signature);
  const refusals = forged.map((token) =>
    assert.rejects(async () => keys.identify(token, PROXY), { status: 401 }),
  );
  await keys.identify(valid, () => '10.0.0.2');
  assert.ok(checks.begun < forged.length / 2, `after ${checks.begun} checks`);
  await Promise.all(refusals);
  assert.ok(checks.mostAtOnce <= 12, `${checks.mostAtOnce} at once`);
});

test('the JWT of a caller who has left the queue is not checked', async (t) => {
  const { keys, checks } = await start(t);
  const tokens = await tokensOf(100);
  let address = PROXY;
  const calls = tokens.map((token) => keys.identify(token, () => address()));
  address = () => assert.fail('the client has disconnected');
  await Promise.allSettled(calls);
  assert.equal(checks.begun, 0);
});
