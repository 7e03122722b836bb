/** The rest between two cleanings follows the work, and neither a wait nor a pause of the process. */
import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { ReplicaCleaner } from '../../src/jobs/replica-cleaner.ts';

interface Story {
  /** The first group's log cannot be trimmed for this long. */
  readonly waitMs?: number;
  readonly workMs?: number;
  /** The process stands still in the middle of the work. */
  readonly pausedMs?: number;
}

/** Cleans two groups on a simulated clock, and returns the time between them. */
async function restAfter(t: TestContext, { waitMs = 0, workMs = 0, pausedMs = 0 }: Story) {
  let now = 0;
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] });
  t.mock.method(performance, 'now', () => now);
  syncBuiltinESMExports();
  const times: number[] = [];
  const cleaner = new ReplicaCleaner({
    host: {
      trimLog: () => undefined,
      status: () => ({ firstIndex: now < waitMs ? 1 : 2, fetchingSnapshot: false }),
    },
    storage: {
      durableApplied: () => 1,
      purgeDeleted: async (group) => {
        if (group === 1) {
          now += pausedMs;
          await new Promise((resolve) => setTimeout(resolve, workMs));
        }
        return times.push(now) > 0;
      },
    },
    logger: { warn: () => undefined },
  });
  for (const group of [1, 2]) cleaner.answer({ ask: 'clean', group, upTo: 1, contexts: ['c'] });
  while (times.length < 2) {
    now += 10;
    t.mock.timers.tick(10);
    await turn();
  }
  await cleaner.close();
  t.mock.reset();
  t.mock.timers.reset();
  syncBuiltinESMExports();
  return (times[1] ?? NaN) - (times[0] ?? NaN);
}

test('the rest is four times as long as the work', async (t) => {
  assert.equal(await restAfter(t, { workMs: 1000 }), 4000);
});

test('a wait for the log earns no rest', async (t) => {
  assert.equal(await restAfter(t, { waitMs: 5000, workMs: 100 }), 400);
});

test('a pause of the process earns less than a second, however long it was', async (t) => {
  assert.equal(await restAfter(t, { pausedMs: 8000, workMs: 10 }), 800);
});

test('a replica that cannot clean its disk logs erasure_failed, and is not clean', async () => {
  const { promise: logged, resolve: warn } = Promise.withResolvers<{ type: string }>();
  const cleaner = new ReplicaCleaner({
    host: { trimLog: () => undefined, status: () => ({ firstIndex: 2, fetchingSnapshot: false }) },
    storage: { durableApplied: () => 1, purgeDeleted: () => Promise.reject(new Error('EIO')) },
    logger: { warn },
  });
  const isClean = () => cleaner.answer({ ask: 'clean', group: 1, upTo: 1, contexts: ['c'] });
  assert.deepEqual([isClean(), (await logged).type, isClean()], [false, 'erasure_failed', false]);
  await cleaner.close();
});
