/** Listings by id: they read in time slices, and are ahead of the index that they begin with. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { findById } from '../../../src/catalog/context-scan.ts';
import { idsIn, said, Site } from '../../catalog/changes/site.ts';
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

test('a page in either direction has the contexts that are not indexed yet', async (t) => {
  const site = await Site.open();
  t.after(() => site.close());
  const [first = '', ...indexed] = idsIn(0, 12).toSorted();
  const last = indexed.pop() ?? '';
  for (const id of indexed) site.run(id, said());
  await site.indexes.update([0]);
  for (const id of [first, last]) site.run(id, said());
  const selection = { prefix: '', terms: [], status: null, order: 'id' } as const;
  const page = async (descending: boolean) => {
    const query = { ...selection, descending, after: null, limit: 2 };
    const { positions } = await findById(site.storage, [0], query, site.indexes);
    return positions.map(({ id }) => id);
  };
  assert.deepEqual(await page(false), [first, indexed[0]]);
  assert.deepEqual(await page(true), [last, indexed.at(-1)]);
});
