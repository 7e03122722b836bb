/** Listings by id: they read in time slices, and are ahead of the index that they begin with. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { findById } from '../../../src/catalog/context-scan.ts';
import { Listing } from '../../../src/catalog/listing.ts';
import { idsIn, said, Site } from '../../catalog/changes/site.ts';
import { ALONE, OneGroup } from './listed-rows.ts';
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

test('a page reads the messages for one preview in each slice', async (t) => {
  const rows = new OneGroup();
  for (const context of idsIn(0, 4)) rows.run({ ...said(), context });
  const listing = new Listing({ ...ALONE, rows });
  t.mock.getter(slices, 'isOver', () => true);
  const get = rows.get.bind(rows);
  const readInTurn = new Set<string>();
  const counts: number[] = [];
  t.mock.method(rows, 'get', (...name: Parameters<typeof get>) => {
    const [, table, context] = name;
    if (table === 'message' && !readInTurn.has(context)) {
      counts.push(readInTurn.add(context).size);
      void setImmediate().then(() => readInTurn.clear());
    }
    return get(...name);
  });
  const selection = {
    prefix: '',
    terms: [],
    status: null,
    order: 'id',
    descending: false,
  } as const;
  const page = { cursor: null, limit: 4, lastMessage: false, preview: true };
  await listing.page({ ...selection, ...page }, 'stale');
  assert.deepEqual(counts, [1, 1, 1, 1]);
});
