/** Shares of a node's time, on a simulated clock. */
import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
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
  const enter = (tenant: string, costMs: number): void => {
    shares.touch(tenant);
    const turn = shares.enter(tenant, 'reads', { costMs, deadline: now + 5000 });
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
  // Reads get a third: 250 ms a second, and 150 ms are saved up.
  const { shares, log, enter, pass } = simulate(t, { share: 75 });
  shares.touch('b');
  for (let i = 0; i < 5; i++) enter('a', 500);
  enter('b', 1);
  await pass(5000);
  const refusal = '5000 This tenant has used its share';
  assert.deepEqual(log, [0, 0, 1400, 3400, refusal, refusal]);
});

test('a deposit holds up the next call until it is returned, less the cost', async (t) => {
  const { shares, log, enter, pass } = simulate(t, { share: 75 });
  shares.touch('b');
  for (let i = 0; i < 3; i++) enter('a', 200);
  await pass(100);
  assert.deepEqual(log, [0]);
  shares.settle('a', 'reads', -200);
  await Promise.resolve();
  await pass(100);
  shares.settle('a', 'reads', 300 - 200);
  await pass(600);
  assert.deepEqual(log, [0, 100, 700]);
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
  assert.equal(headers.connection, 'close', 'the body is not read');
  assert.equal(store.calls.length, 3);
});

test('an answer that is sent as it is read is paid for by its size', async (t) => {
  const env = { FASTPACA_TENANT_LIMITS: 'share=1', FASTPACA_REQUEST_TIMEOUT_MS: '100' };
  const { app, store } = await startApp(env);
  t.after(() => app.close());
  const lines = Buffer.alloc(4_000_000, '\n');
  store.slices = () => Readable.from([lines]);
  const exported = (tenant: string) => {
    const headers = { 'fastpaca-tenant': tenant, accept: 'application/x-ndjson' };
    return app.inject({ url: '/v1/contexts/c/messages', headers });
  };
  await exported('b');
  assert.ok((await exported('a')).rawPayload.equals(lines));
  assert.equal((await exported('a')).statusCode, 429);
});
