/** The filters over a group's marks: they never deny a stored mark, and deny nearly all others. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { MarkFilters } from '../../src/replication/mark-filters.ts';
import { until } from '../support/mesh.ts';

const GROUP = 7;

function marksOf(name: string, length: number): string[] {
  return Array.from({ length }, (_, i) => `${name}-${i}`);
}

/** Filters over the marks of one group. A page of a scan takes a turn of the event loop. */
function open(marks: readonly string[]) {
  const disk = { marks: new Set(marks), isBroken: false };
  const filters = new MarkFilters({
    async keys(_group, _table, _context, { after, limit }) {
      const later = [...disk.marks].filter((mark) => after === null || mark > after);
      await nextTurn();
      if (disk.isBroken) throw new Error('the disk has failed');
      return later.sort().slice(0, limit);
    },
  });
  const store = (mark: string): void => {
    disk.marks.add(mark);
    filters.add(GROUP, mark);
  };
  const denied = (some: Iterable<string>) => [...some].filter((mark) => filters.lacks(GROUP, mark));
  const isSharp = (): boolean => denied(marksOf('missing', 1000)).length > 970;
  return { disk, filters, store, denied, isSharp };
}

test('a filter denies nothing until its scan has ended, and no stored mark after it', async () => {
  const { disk, store, denied, isSharp } = open(marksOf('old', 1700));
  assert.deepEqual(denied(['missing']), []);
  // These sort before the page that the scan has reached.
  for (const mark of marksOf('during', 10)) {
    await nextTurn();
    store(mark);
  }
  await until('the scan', isSharp);
  store('later');
  assert.deepEqual(denied(disk.marks), []);
});

test('a filter stays sharp while marks come and go', async () => {
  const { disk, store, denied, isSharp } = open([]);
  await until('the first scan', isSharp);
  for (const [i, mark] of marksOf('new', 20_000).entries()) {
    store(mark);
    if (i % 4 > 0) disk.marks.delete(mark);
    if (i % 200 > 0) continue;
    await nextTurn();
    assert.deepEqual(denied(disk.marks), []);
  }
  await until('a larger filter', isSharp);
  assert.ok(denied(marksOf('new', 4000)).length > 2900, 'deleted marks are forgotten');
});

test('a group whose rows were replaced is scanned again', async () => {
  const { disk, filters, denied, isSharp } = open(marksOf('old', 10));
  await until('the scan', isSharp);
  disk.marks = new Set(marksOf('snapshot', 10));
  filters.forget(GROUP);
  assert.deepEqual(denied(disk.marks), []);
  await until('the next scan', isSharp);
  assert.deepEqual(denied(disk.marks), []);
});

test('after a scan that has failed, the filter denies nothing, and other groups get theirs', async () => {
  const { disk, filters, denied } = open(marksOf('old', 10));
  disk.isBroken = true;
  denied(['missing']);
  for (let i = 0; i < 3; i++) await nextTurn();
  disk.isBroken = false;
  await until('the scan of another group', () => filters.lacks(GROUP + 1, 'missing'));
  assert.deepEqual(denied([...disk.marks, 'missing']), []);
});
