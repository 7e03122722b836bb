/** Listings read in time slices. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { findById } from '../../../src/catalog/context-scan.ts';
import { OneGroup } from './listed-rows.ts';
import { slices } from '../../../src/base/time-slices.ts';

test('a listing by metadata lets the event loop turn between its reads', async (t) => {
  const rows = new OneGroup();
  const { mock } = t.mock.method(rows, 'get');
  // Each read uses up a slice.
  t.mock.getter(slices, 'isOver', () => true);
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
  assert.ok(early <= 2, `${early} reads`);
  assert.equal(mock.callCount(), groups.length);
});
