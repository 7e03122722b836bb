/** Shares of a node's time, on a simulated node with one core and a simulated clock. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate as settled } from 'node:timers/promises';
import { Shares, type Lane } from '../../src/access/index.ts';
import type { ApiError } from '../../src/base/errors.ts';
import { loadConfig } from '../../src/config/config.ts';
import { RELAYED_BYTE_MS } from '../../src/http/hooks/tenant-shares.ts';
import { startApp } from '../support/http-double.ts';

interface Load {
  readonly tenant: string;
  readonly lane: Lane;
  readonly costMs: number;
  readonly client?: string;
}
const QUIET: Load = { tenant: 'quiet', lane: 'short', costMs: 0.2 };
const SHORT: Load = { tenant: 'a', lane: 'short', costMs: 1 };
const LONG: Load = { tenant: 'a', lane: 'long', costMs: 50 };

function simulate(t: TestContext, limits = {}) {
  let [now, idle] = [0, 0];
  t.mock.timers.enable({ apis: ['setTimeout'] });
  // Plain functions: a mock would record every call.
  Object.assign(performance, { now: () => now, eventLoopUtilization: () => ({ idle }) });
  t.after(() => ['now', 'eventLoopUtilization'].map((f) => Reflect.deleteProperty(performance, f)));
  const shares = new Shares(new Map([['*', limits]]));
  const running: { leftMs: number; readonly end: () => void }[] = [];
  const paces = new Map<() => void, number>();
  const seen = { waits: 0, refusals: [] as ApiError[], usedMs: {} as Record<string, number> };

  const call = async ({ tenant, lane, costMs, client = tenant }: Load): Promise<void> => {
    shares.touch(tenant);
    const turn = shares.enter(tenant, lane, { costMs, client: () => client, waitMs: 5000 });
    if (turn !== null) seen.waits++;
    try {
      await turn;
    } catch (error) {
      return void seen.refusals.push(error as ApiError);
    }
    await new Promise<void>((end) => running.push({ leftMs: costMs, end }));
    seen.usedMs[client] = (seen.usedMs[client] ?? 0) + costMs;
  };
  const every = (ms: number, load: Load): (() => void) => {
    const send = () => void call(load);
    paces.set(send, ms);
    return () => void paces.delete(send);
  };
  const flood = (clients: number, load: Load): void => {
    const again = (): void => void call(load).then(again);
    for (let i = 0; i < clients; i++) again();
  };
  const tick = (): void => {
    for (const [send, ms] of paces) if (now % ms === 0) send();
    let freeMs = 1;
    for (let [first] = running; first !== undefined && freeMs > 0; [first] = running) {
      const ms = Math.min(freeMs, first.leftMs);
      [freeMs, first.leftMs] = [freeMs - ms, first.leftMs - ms];
      if (first.leftMs <= 0) running.shift()?.end();
    }
    [now, idle] = [now + 1, idle + freeMs];
    t.mock.timers.tick(1);
  };
  /** Resolves to the percent of this time that each client got. */
  const pass = async (ms: number): Promise<(client: string) => number> => {
    seen.usedMs = {};
    for (let i = 0; i < ms; i++) await settled(tick());
    const { usedMs } = seen;
    return (client) => (100 * (usedMs[client] ?? 0)) / ms;
  };
  return { shares, seen, call, every, flood, pass };
}

function assertWithin(value: number, least: number, most: number): void {
  assert.ok(value >= least && value <= most, `${value} is not within ${least} and ${most}`);
}

for (const pauseMs of [5000, 143]) {
  test(`beside a tenant with one call in ${pauseMs} ms, another has the whole node`, async (t) => {
    const { seen, every, flood, pass } = simulate(t);
    every(pauseMs, QUIET);
    flood(8, LONG);
    flood(8, SHORT);
    assertWithin((await pass(11_000))('a'), 99, 100);
    assert.equal(seen.waits, 0);
  });
}

test('nobody waits on a node with time to spare, also beyond the share', async (t) => {
  const { seen, every, pass } = simulate(t, { share: 5 });
  every(5, QUIET);
  const stop = every(250, LONG);
  every(5, SHORT);
  assertWithin((await pass(10_000))('a'), 39, 40);
  stop();
  every(8, SHORT);
  assertWithin((await pass(20_000))('a'), 32, 34);
  assert.equal(seen.waits, 0);
});

for (const [who, tenant, share] of [
  ['callers without a tenant', '', 10],
  ['tenants with a share of 100', 'a', 100],
] as const) {
  test(`${who} never wait`, async (t) => {
    const { seen, every, flood, pass } = simulate(t, { share });
    every(5, QUIET);
    flood(8, { ...LONG, tenant });
    await pass(5000);
    assert.equal(seen.waits, 0);
  });
}

test('on a node without idle time, a tenant gets its share, at twice the price', async (t) => {
  const { flood, pass } = simulate(t, { share: 20 });
  flood(2, { ...SHORT, tenant: '' });
  flood(64, SHORT);
  await pass(2000);
  assertWithin((await pass(5000))('a'), 9, 11);
});

test('beside a quiet tenant, short calls at full throttle get half the share', async (t) => {
  const { every, flood, pass } = simulate(t);
  every(5, QUIET);
  flood(64, SHORT);
  await pass(2000);
  assertWithin((await pass(5000))('a'), 4.7, 5.3);
});

test('beside a quiet tenant, long work gets a sixth of the share, until that one leaves', async (t) => {
  const { every, flood, pass } = simulate(t);
  const leave = every(50, QUIET);
  flood(2, LONG);
  await pass(2000);
  assertWithin((await pass(20_000))('a'), 1.5, 1.8);
  leave();
  await pass(1100);
  assertWithin((await pass(1000))('a'), 95, 100);
});

for (const load of [SHORT, { ...LONG, costMs: 10 }]) {
  test(`two busy tenants halve the node for ${load.lane} calls, whatever their clients`, async (t) => {
    const { flood, pass } = simulate(t);
    flood(64, load);
    flood(4, { ...load, tenant: 'b' });
    await pass(10_000);
    const percentOf = await pass(10_000);
    for (const tenant of ['a', 'b']) assertWithin(percentOf(tenant), 40, 50);
  });
}

test('the clients of a tenant take turns', async (t) => {
  const { every, flood, pass } = simulate(t);
  every(5, QUIET);
  flood(64, { ...SHORT, client: 'browser' });
  flood(2, { ...SHORT, client: 'backend' });
  await pass(2000);
  const percentOf = await pass(2000);
  assertWithin(percentOf('backend') / percentOf('browser'), 0.9, 1.1);
});

test('no debt lasts more than 4 s, and a refused call adds none', async (t) => {
  const { shares, seen, call, every, pass } = simulate(t);
  every(5, QUIET);
  await pass(50);
  shares.pay('a', 'long', 1e9);
  for (let i = 0; i < 100; i++) void call({ ...LONG, costMs: 100 });
  assert.equal((await pass(3900))('a'), 0);
  assert.equal((await pass(1000))('a'), 10);
  await pass(3200);
  const retries = new Set(seen.refusals.map((error) => error.retryAfterSeconds));
  assert.deepEqual([seen.refusals.length, [...retries]], [99, [4]]);
  assert.equal(shares.enter('a', 'long', { costMs: 1 }), null);
});

test('beside eight calls a second, the reserves are 500 ms and 1 s; overlapping calls pay once', async (t) => {
  const { shares, every, pass } = simulate(t);
  every(125, QUIET);
  await pass(900);
  for (let i = 0; i < 10; i++) shares.pay('a', 'long', 0, 0);
  for (const [lane, leftMs] of Object.entries({ short: 500, long: 100 }) as [Lane, number][]) {
    const waits = [leftMs, 1, 1].map((costMs) => shares.enter('a', lane, { costMs }) !== null);
    assert.deepEqual(waits, [false, false, true], lane);
  }
});

test('a steady load that fell into debt is free again within three minutes', async (t) => {
  const { shares, seen, every, pass } = simulate(t);
  every(100, QUIET);
  every(250, { ...LONG, costMs: 25 });
  await pass(1000);
  shares.pay('a', 'long', 2000);
  await pass(182_000);
  const { waits } = seen;
  await pass(5000);
  assert.deepEqual([waits > 0, seen.waits], [true, waits]);
});

test('a large call of the gateway pays for its size, and not for its duration', async (t) => {
  const shares = new Shares(loadConfig({}).tenantLimits);
  const pay = t.mock.method(shares, 'pay');
  const { app } = await startApp({}, { shares });
  t.after(() => app.close());
  const payload = JSON.stringify({ input: 'x'.repeat(200_000) });
  const headers = { 'fastpaca-tenant': 'a', 'content-type': 'application/json' };
  await app.inject({ method: 'POST', url: '/v1/embeddings', headers, payload });
  const paid = pay.mock.calls.map((call) => call.arguments);
  assert.deepEqual(paid, [['a', 'long', payload.length * RELAYED_BYTE_MS]]);
});
