/** An idle node coalesces its timers, loads no unused modules and reads no unchanged files. */
import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { describe, it, type TestContext } from 'node:test';
import { IDLE_TICKS, Ticker } from '../../src/transport/timers.ts';
import { Expiry } from '../../src/jobs/expiry.ts';
import { Ingest } from '../../src/ingest/ingest.ts';
import { LongReads } from '../../src/reads/long-reads.ts';

describe('ticker', () => {
  const counting = (isIdle: () => boolean): { ticker: Ticker; wakes: () => number } => {
    let wakes = 0;
    return { ticker: new Ticker({ tickMs: 50, isIdle, onLate: () => void wakes++ }), wakes: () => wakes };
  };

  /** One call a step, from `now` on; the first was made. */
  const stepping = (t: TestContext, now: number, isIdle: () => boolean): { calls: () => number; wakes: () => number; stop: () => void } => {
    t.mock.timers.enable({ apis: ['setTimeout', 'Date'], now });
    const { ticker, wakes } = counting(isIdle);
    let calls = 0;
    const stop = ticker.every(50, () => void calls++);
    t.mock.timers.tick(50);
    return { calls: () => calls, wakes, stop };
  };

  it('wakes once for all that is due, and no more when nothing is left to do', (t) => {
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const { ticker, wakes } = counting(() => false);
    const calls = { often: 0, seldom: 0 };
    const stops = [ticker.every(50, () => void calls.often++), ticker.every(100, () => void calls.seldom++)];
    for (let i = 0; i < 4; i++) t.mock.timers.tick(50);
    assert.deepEqual(calls, { often: 4, seldom: 2 });
    assert.equal(wakes(), 4);
    for (const stop of stops) stop();
    t.mock.timers.tick(1000);
    assert.equal(wakes(), 4);
  });

  it('at rest wakes at multiples of its longest rest, and makes up for every step that it put off', (t) => {
    let isAtRest = true;
    const { calls, wakes, stop } = stepping(t, 1_000_000, () => isAtRest);
    t.mock.timers.tick(149);
    assert.equal(calls(), 1);
    t.mock.timers.tick(1);
    assert.equal(calls(), 4);
    t.mock.timers.tick(199);
    assert.equal(calls(), 4);
    t.mock.timers.tick(1);
    assert.equal(calls(), 4 + IDLE_TICKS);
    assert.equal(wakes(), 3);
    isAtRest = false;
    t.mock.timers.tick(IDLE_TICKS * 50);
    t.mock.timers.tick(50);
    assert.equal(calls(), 5 + 2 * IDLE_TICKS);
    assert.equal(wakes(), 5);
    stop();
  });

  it('does not wake just before such a moment and at it, nor makes more steps than that', (t) => {
    const { calls, wakes, stop } = stepping(t, 1_000_140, () => true);
    t.mock.timers.tick(209);
    assert.equal(calls(), 1);
    t.mock.timers.tick(1);
    assert.equal(calls(), 1 + IDLE_TICKS);
    assert.equal(wakes(), 2);
    stop();
  });
});

it('a token counter starts its worker with the first count', async (t) => {
  let workers = 0;
  const count = (): void => void workers++;
  process.on('worker', count);
  t.after(() => process.off('worker', count));
  const ingest = new Ingest({ defaultModel: 'gpt-4o', limits: { messageBytesMax: 1024, depthMax: 64 } });
  const reads = new LongReads();
  t.after(() => Promise.all([ingest.close(), reads.close()]));
  // The event comes a moment after the worker.
  await new Promise((resolve) => setImmediate(resolve));
  assert.equal(workers, 0);
  await ingest.command(Buffer.from('{"message":{"role":"user","parts":[]}}'), { kind: 'append', context: 'c', model: '', idempotencyKey: null, format: 1 }, () => 'a');
  assert.equal(workers, 1);
});

it('a group in which nothing was applied is searched for expired contexts and drafts once', async (t) => {
  let applied = 5;
  const searched: string[] = [];
  let laps = 0;
  const { promise: enough, resolve } = Promise.withResolvers<void>();
  const expiry = new Expiry({
    storage: {
      listed: async (group, table) => {
        searched.push(`${group} ${table}`);
        return [];
      },
      get: () => undefined,
    },
    host: {
      groups: () => {
        laps++;
        if (laps === 4) applied++;
        if (laps === 8) resolve();
        return [7];
      },
      isLeader: () => true,
      status: () => ({ applied }),
    },
    router: { hasFormat: () => true, propose: async () => undefined },
    logger: { warn: () => undefined },
    now: () => 0,
  });
  const sleep = t.mock.method(timers, 'setTimeout', () => timers.setImmediate(true));
  syncBuiltinESMExports();
  t.after(() => {
    sleep.mock.restore();
    syncBuiltinESMExports();
  });
  expiry.open();
  t.after(() => expiry.job.close());
  await enough;
  assert.equal(sleep.mock.calls[0]?.arguments[0], 5000, 'a context ends a few seconds after its ttl');
  assert.deepEqual(searched, ['7 expiring', '7 draft', '7 expiring', '7 draft'], 'in the first lap, and in the one after something was applied');
});
