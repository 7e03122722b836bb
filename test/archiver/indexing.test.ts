import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { Queryable } from '../../archiver/postgres.ts';
import { ArchiveSearch } from '../../archiver/search.ts';
import { KeptLog } from '../support/archive/memory-archive.ts';

test('a flush during the last step of the indexing is indexed too', async () => {
  let unindexed = 0;
  async function step() {
    const ranges = unindexed;
    unindexed = 0;
    return { rows: [{ ranges, hasUnchecked: false }] };
  }
  const pool = { query: step } as unknown as Queryable;
  const options = { log: new KeptLog(), random: () => 0.5, isUpToDate: async () => true };
  const search = new ArchiveSearch({ ...options, pool, indexer: pool });

  search.index();
  unindexed++;
  search.index();
  await setImmediate();

  assert.equal(unindexed, 0);
});
