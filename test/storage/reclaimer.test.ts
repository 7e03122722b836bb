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

async function open(
  t: TestContext,
  freeMib: number,
  { dataMib = 200, totalBytes = TOTAL_BYTES, softMib = 2 } = {},
) {
  const db = await openDatabase(newDirectory(), { createIfMissing: true });
  // A sparse file stands for the tables of the store's rows.
  const data = join(db.location, '999998.ldb');
  fs.writeFileSync(data, '');
  fs.truncateSync(data, dataMib * MIB);
  t.mock.method(db, 'approximateSize', async () => dataMib * MIB);
  // The output of a running compaction and an obsolete table are alike: no level lists them.
  const table = join(db.location, '999999.ldb');
  const statfs = t.mock.method(fs, 'statfsSync', () => {
    const free = freeMib * MIB - (fs.statSync(table, { throwIfNoEntry: false })?.size ?? 0);
    return { bsize: 1, blocks: totalBytes, bfree: free, bavail: free };
  });
  syncBuiltinESMExports();
  const limits = limitsOf(totalBytes);
  const options = { freeSoftBytes: softMib * MIB, freeHardBytes: MIB, ballastBytes: 0, limits };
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

const TERABYTE = 1_000_000 * MIB;
const SHARES: [
  name: string,
  totalBytes: number,
  freeMib: number,
  dataMib: number,
  sheds: boolean,
][] = [
  ['a tiny store on a disk that others have filled to 80%', TERABYTE, 200_000, 1, false],
  ['a small store on a disk that has just become short', TERABYTE, 249_990, 1000, false],
  ['a tiny store on a disk that others have filled', TERABYTE, 0, 20, false],
  ['a tiny store on a disk that has just begun to refuse appends', TERABYTE, 510, 20, false],
  ['a store that can make a full disk take appends again', TERABYTE, 300, 1000, true],
  ['a store that is a tenth of a short disk', TERABYTE, 200_000, 100_000, true],
  ['a store that fills a small disk', 1000 * MIB, 540, 390, true],
  ['a store that has filled its disk', 600 * MIB, 0, 400, true],
];
for (const [name, totalBytes, freeMib, dataMib, sheds] of SHARES) {
  test(`${name} sheds ${sheds ? 'rows' : 'nothing'}`, async (t) => {
    const { disk, reclaimer } = await open(t, freeMib, { dataMib, totalBytes, softMib: 512 });
    assert.ok(disk.lastingMissingBytes > 0);
    assert.equal(reclaimer.excessBytes > 0, sheds);
  });
}

test('the tables of a running compaction do not raise the excess', async (t) => {
  const { disk, reclaimer, addTable } = await open(t, 92, { dataMib: 50 });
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
