/** Shares of a node's time, on a simulated clock. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Shares } from '../../src/access/index.ts';
import { startApp } from '../unit/http-double.ts';

function simulate(t: TestContext, limits = {}) {
  let now = 0;
  t.mock.timers.enable({ apis: ['setTimeout'] });
  t.mock.method(performance, 'now', () => now);
  const shares = new Shares(new Map([['*', limits]]));
  /** Times at which work started, or its refusal. */
  const log: (number | string)[] = [];
  const enter = (tenant: string, costMs: number, isMetered = false): void => {
    shares.touch(tenant);
    const turn = shares.enter(tenant, 'calls', { costMs, isMetered, deadline: now + 5000 });
    if (turn === null) log.push(now);
    else
      turn.then(
        () => log.push(now),
        (error: Error) => log.push(`${now} ${error.message.slice(0, 30)}`),
      );
  };
  const pass = async (ms: number): Promise<void> => {
    for (const end = now + ms; now < end; await Promise.resolve()) {
      now += 10;
      t.mock.timers.tick(10);
    }
  };
  return { shares, log, enter, pass };
}

test('a tenant that is alone never waits, nor do callers without a tenant', async (t) => {
  const { shares, log, enter, pass } = simulate(t);
  shares.touch('b');
  await pass(10_010);
  for (const tenant of ['a', 'a', 'a', '', '', '']) enter(tenant, 1000);
  assert.deepEqual(new Set(log), new Set([10_010]));
  assert.equal(log.length, 6);
});

test('beside another, a tenant gets its share, and is refused at the deadline', async (t) => {
  const { shares, log, enter, pass } = simulate(t, { share: 50 });
  shares.touch('b');
  for (let i = 0; i < 5; i++) enter('a', 500);
  enter('b', 1);
  await pass(5000);
  assert.deepEqual(log, [0, 0, 1000, 3000, 5000, '5000 This tenant has used its share']);
});

test('metered work is paid at its end, and the next waits for that', async (t) => {
  const { shares, log, enter, pass } = simulate(t, { share: 50 });
  shares.touch('b');
  enter('a', 252.5);
  enter('a', 0, true);
  enter('a', 0, true);
  await pass(110);
  assert.deepEqual(log, [0, 10]);
  shares.leave('a', 'calls', 50);
  await pass(200);
  assert.deepEqual(log, [0, 10, 210]);
});

test('a request beyond the share gets 429 with Retry-After, and reaches no store', async (t) => {
  const env = { FASTPACA_TENANT_LIMITS: 'share=1', FASTPACA_REQUEST_TIMEOUT_MS: '100' };
  const { app, store } = await startApp(env);
  t.after(() => app.close());
  const append = (tenant: string, bytes: number) =>
    app.inject({
      method: 'POST',
      url: '/v1/contexts/c/messages',
      headers: { 'fastpaca-tenant': tenant, 'content-type': 'application/json' },
      payload: '{"message":{"role":"user","content":"a"}}'.padEnd(bytes),
    });
  await append('b', 0);
  await append('a', 4_000_000);
  const { statusCode, headers, json } = await append('a', 100_000);
  assert.deepEqual([statusCode, json().limit, 'retry-after' in headers], [429, 'share', true]);
  assert.equal((await append('a', 0)).statusCode, 201, 'small calls have a queue of their own');
  assert.equal(store.calls.length, 3);
});
