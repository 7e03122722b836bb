/** The bytes that a short disk asks to shed, on a real LevelDB and a simulated volume. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { openDatabase } from '../../src/storage/database.ts';
import { DiskSpace } from '../../src/storage/disk-space.ts';
import { Reclaimer } from '../../src/storage/reclaimer.ts';
import { limitsOf } from '../../src/storage/volume.ts';
import { until } from '../support/processes.ts';
import { newDirectory, SILENT } from './stores.ts';

const MIB = 1024 * 1024;
/** Short below 100 MiB of free space. */
const TOTAL_BYTES = 400 * MIB;

async function open(t: TestContext, freeMib: number) {
  const db = await openDatabase(newDirectory(), { createIfMissing: true });
  // The output of a running compaction and an obsolete table are alike: no level lists them.
  const table = join(db.location, '999999.ldb');
  const statfs = t.mock.method(fs, 'statfsSync', () => {
    const free = freeMib * MIB - (fs.statSync(table, { throwIfNoEntry: false })?.size ?? 0);
    return { bsize: 1, blocks: TOTAL_BYTES, bfree: free, bavail: free };
  });
  syncBuiltinESMExports();
  const limits = limitsOf(TOTAL_BYTES);
  const options = { freeSoftBytes: 2 * MIB, freeHardBytes: MIB, ballastBytes: 0, limits };
  const disk = new DiskSpace(db.location, db, options);
  const reclaimer = new Reclaimer({
    db,
    disk,
    limits,
    writer: undefined as never,
    groups: new Map(),
    hasSnapshots: () => false,
    logger: SILENT,
  });
  t.after(async () => {
    await reclaimer.close();
    await db.close();
    statfs.mock.restore();
    syncBuiltinESMExports();
  });
  await disk.measure();
  const addTable = (mebibytes: number) => fs.writeFileSync(table, Buffer.alloc(mebibytes * MIB));
  return { db, disk, reclaimer, addTable };
}

test('the tables of a running compaction do not raise the excess', async (t) => {
  const { disk, reclaimer, addTable } = await open(t, 92);
  assert.equal(reclaimer.excessBytes, 8 * MIB);
  addTable(12);
  disk.refresh();
  assert.equal(reclaimer.excessBytes, 8 * MIB);
  await disk.measure();
  assert.equal(reclaimer.excessBytes, 8 * MIB);
});

test('a disk that is short only by obsolete tables deletes them, and sheds nothing', async (t) => {
  const { disk, reclaimer, addTable } = await open(t, 102);
  addTable(6);
  await disk.measure();
  assert.equal(disk.missingBytes, 4 * MIB);
  assert.equal(reclaimer.excessBytes, 0);
  reclaimer.start();
  await until('the space to return', () => disk.missingBytes === 0);
});

test('obsolete tables wait while the disk has no space for a compaction', async (t) => {
  const { db, disk, reclaimer, addTable } = await open(t, 102);
  addTable(6);
  await disk.measure();
  db.levels = { ...db.levels, upperBytes: disk.freeBytes + 1 };
  const flush = t.mock.method(db, 'flush');
  const pause = t.mock.method(reclaimer.job, 'pause', async () => false);
  pause.mock.mockImplementationOnce(async () => true);
  reclaimer.start();
  await until('the end of one round', () => pause.mock.callCount() === 2);
  assert.equal(flush.mock.callCount(), 0);
});
