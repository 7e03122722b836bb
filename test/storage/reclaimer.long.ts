/** Deleted rows return their space without further writes. Short disks: test/jobs/disk-pressure. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Storage } from '../../src/storage/index.ts';
import { until } from '../support/processes.ts';
import { confOf, newDirectory, writeGroups } from './stores.ts';

const ROW = Buffer.alloc(100_000, 'row');
const ROWS = 100;

for (const [place, writeBufferBytes] of [
  ['tables', 1e6],
  ['the write buffer', 64e6],
] as const) {
  test(`rows in ${place} leave the files once they are counted as garbage`, async (t) => {
    const storage = await Storage.open(newDirectory(), { writeBufferBytes });
    t.after(() => storage.close());
    await storage.createGroups([{ group: 0, replica: 1, conf: confOf([1]), index: 1, term: 1 }]);
    storage.reclaimer.start();
    for (let key = 0; key < ROWS; key++) {
      storage.put(0, { table: 'message', context: 'a', key, value: ROW });
      if (key % 10 === 9) await writeGroups(storage);
    }
    await until('the rows to be measured', () => storage.stats().sizeBytes >= ROWS * ROW.length);
    for (let key = 1; key < ROWS; key++) {
      storage.put(0, { table: 'message', context: 'a', key, value: null });
      storage.countGarbage(0, ROW.length);
    }
    await writeGroups(storage);
    await until('the files to shrink', () => storage.stats().sizeBytes < 2 * ROW.length);
    assert.ok(ROW.equals(storage.get(0, 'message', 'a', 0) ?? Buffer.alloc(0)));
  });
}
