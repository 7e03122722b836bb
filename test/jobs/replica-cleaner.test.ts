/** Groups are cleaned in batches. Only steady work earns a rest. */
import assert from 'node:assert/strict';
import { syncBuiltinESMExports } from 'node:module';
import { test, type TestContext } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { ReplicaCleaner } from '../../src/jobs/replica-cleaner.ts';

const TICK_MS = 50;
const ASK_MS = 500;

interface Story {
  /** For each group, the time from which its leader asks. */
  readonly asksAtMs: readonly number[];
  /** The log of this group cannot be trimmed for ten seconds. */
  readonly blocked?: number;
  readonly workMs?: number;
  /** The process stands still in the middle of each batch. */
  readonly pausedMs?: number;
}

/** Cleans groups on a simulated clock. Returns the batches, with the seconds of rest before each. */
async function clean(t: TestContext, { asksAtMs, blocked, workMs = 0, pausedMs = 0 }: Story) {
  let now = 0;
  let endedAt = 0;
  t.mock.timers.enable({ apis: ['setTimeout'] });
  t.mock.method(performance, 'now', () => now);
  syncBuiltinESMExports();
  const batches: { groups: number[]; rest: number }[] = [];
  const cleaner = new ReplicaCleaner({
    host: {
      trimLog: () => undefined,
      status: (group) => ({
        firstIndex: group === blocked && now < 10_000 ? 1 : 2,
        fetchingSnapshot: false,
      }),
    },
    storage: {
      durableApplied: () => 1,
      purgeDeleted: async (traces) => {
        const groups = traces.map(({ group }) => group);
        if (groups.length === 0) return [];
        batches.push({ groups, rest: Math.floor((now - endedAt) / 1000) });
        now += pausedMs;
        await new Promise((resolve) => setTimeout(resolve, workMs));
        endedAt = now;
        return groups;
      },
    },
    logger: { warn: () => undefined },
  });
  const isClean = (atMs: number, group: number): boolean =>
    now >= atMs && cleaner.answer({ ask: 'clean', group, upTo: 1, contexts: ['c'] });
  while (now % ASK_MS !== 0 || asksAtMs.map(isClean).includes(false)) {
    now += TICK_MS;
    t.mock.timers.tick(TICK_MS);
    await turn();
  }
  await cleaner.job.close();
  t.mock.reset();
  t.mock.timers.reset();
  syncBuiltinESMExports();
  return batches;
}

const atOnce = (groups: number): number[] => Array.from({ length: groups }, () => 0);

test('groups whose leaders ask one after the other share a batch', async (t) => {
  const batches = await clean(t, { asksAtMs: [0, 500, 1000] });
  assert.deepEqual(batches, [{ groups: [0, 1, 2], rest: 1 }]);
});

test('a log that cannot be trimmed holds up only its own group', async (t) => {
  const [first, second] = await clean(t, { asksAtMs: atOnce(3), blocked: 0 });
  assert.deepEqual([first, second?.groups], [{ groups: [1, 2], rest: 1 }, [0]]);
});

test('after 30 s of work, the rest is four times as long as the work', async (t) => {
  const batches = await clean(t, { asksAtMs: atOnce(6 * 16), workMs: 10_000 });
  const rests = batches.map(({ rest }) => rest);
  assert.deepEqual(rests, [1, 0, 0, 0, 38, 40]);
});

test('a short pause of the process earns no rest, and a long one at most a minute', async (t) => {
  const restAfter = async (pausedMs: number) =>
    (await clean(t, { asksAtMs: atOnce(2 * 16), pausedMs }))[1]?.rest;
  assert.deepEqual([await restAfter(8000), await restAfter(3_600_000)], [0, 60]);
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
  await cleaner.job.close();
});

test('a node is not clean while it cannot delete its other copies', async () => {
  const { promise: logged, resolve: warn } = Promise.withResolvers<{ type: string }>();
  const cleaner = new ReplicaCleaner({
    host: { trimLog: () => undefined, status: () => ({ firstIndex: 2, fetchingSnapshot: false }) },
    storage: { durableApplied: () => 1, purgeDeleted: async () => [1] },
    deleteCopies: () => Promise.reject(new Error('no quorum')),
    logger: { warn },
  });
  const isClean = () => cleaner.answer({ ask: 'clean', group: 1, upTo: 1, contexts: ['c'] });
  assert.deepEqual([isClean(), (await logged).type, isClean()], [false, 'erasure_failed', false]);
  await cleaner.job.close();
});
