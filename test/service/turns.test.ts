/** Recalls on few cores: one at a time, with rests only while others wait. Reads in time slices. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { findById } from '../../src/catalog/context-scan.ts';
import { TURN_MS_MAX, Turns } from '../../src/search/recall/turns.ts';
import { OneGroup } from './listed-rows.ts';

function open(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', () => Date.now());
  const turns = new Turns();
  /** For each recall that has started, the function that ends it. */
  const started: (() => void)[] = [];
  const ask = (): void => void turns.take().then((end) => started.push(end));
  const startedAfter = async (ms: number): Promise<number> => {
    t.mock.timers.tick(ms);
    await setImmediate();
    return started.length;
  };
  return { ask, startedAfter, endLast: () => started.at(-1)?.() };
}

test('a waiting recall starts after a rest, and a later one at once', async (t) => {
  const { ask, startedAfter, endLast } = open(t);
  ask();
  ask();
  assert.deepEqual([await startedAfter(0), await startedAfter(60)], [1, 1]);
  endLast();
  assert.deepEqual([await startedAfter(29), await startedAfter(1)], [1, 2]);
  await startedAfter(60);
  endLast();
  ask();
  assert.equal(await startedAfter(0), 3);
});

test('a recall that does not end delays the next by one turn', async (t) => {
  const { ask, startedAfter } = open(t);
  ask();
  ask();
  await startedAfter(0);
  assert.deepEqual([await startedAfter(TURN_MS_MAX - 1), await startedAfter(1)], [1, 2]);
});

test('a listing by metadata lets the event loop turn between its reads', async (t) => {
  const rows = new OneGroup();
  const { mock } = t.mock.method(rows, 'get');
  // Each read takes a millisecond.
  t.mock.method(performance, 'now', () => mock.callCount());
  const groups = Array.from({ length: 256 }, (_, group) => group);
  const selection = { prefix: '', terms: ['user'], status: null, order: 'id' } as const;
  const found = findById(rows, groups, {
    ...selection,
    descending: false,
    after: null,
    limit: 1,
  });
  await setImmediate();
  const early = mock.callCount();
  await found;
  assert.ok(early > 0 && early <= 2, `${early} reads`);
  assert.equal(mock.callCount(), groups.length);
});
