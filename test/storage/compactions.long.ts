/** The throttle on a real LevelDB, with a given free space. On real volumes: large-volume.long.ts. */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { openDatabase } from '../../src/storage/database.ts';
import { DiskSpace } from '../../src/storage/disk-space.ts';
import { DurableWriter } from '../../src/storage/durable-writer.ts';
import { Throttle } from '../../src/storage/full-disk-throttle.ts';
import { limitsOf } from '../../src/storage/volume.ts';
import { until } from '../support/processes.ts';
import { newDirectory } from './stores.ts';

const MIB = 1024 * 1024;
const LARGE_BYTES = 100 * 1024 * MIB;
const ROW = Buffer.alloc(MIB / 4, 'row');
const SPACES = [2, 3, 4, 5];
const LIMITS = { freeSoftBytes: 2 * MIB, freeHardBytes: MIB, ballastBytes: 0 };
/** The bound is 16 MiB. The last batch and the rounding of the levels come on top. */
const PEAK_BYTES_MAX = 22 * MIB;

async function open(t: TestContext, writeBufferSize: number, totalBytes = LARGE_BYTES) {
  const volume = { freeBytes: totalBytes };
  const statfs = t.mock.method(fs, 'statfsSync', () => {
    return { bsize: 1, blocks: totalBytes, bfree: volume.freeBytes, bavail: volume.freeBytes };
  });
  syncBuiltinESMExports();
  const sizes = { writeBufferSize, maxFileSize: MIB };
  const db = await openDatabase(newDirectory(), { ...sizes, createIfMissing: true });
  t.after(() => db.close());
  const disk = new DiskSpace(db.location, db, { ...LIMITS, limits: limitsOf(totalBytes) });
  const throttle = new Throttle(db, disk);
  const writer = new DurableWriter(db, { throttle, onError: assert.ifError, onSynced() {} });

  /** Returns the peak of the upper levels. */
  async function write(mebibytes: number): Promise<number> {
    let peakBytes = 0;
    for (let batch = 0; batch < mebibytes; batch++) {
      await writer.run((sink) => {
        for (const space of SPACES) sink.put(Uint8Array.of(space, batch), ROW);
      });
      await db.measureLevels();
      peakBytes = Math.max(peakBytes, db.levels.upperBytes);
    }
    return peakBytes;
  }

  async function assertBounded(mebibytes: number): Promise<void> {
    const peakBytes = await write(mebibytes);
    assert.ok(peakBytes <= PEAK_BYTES_MAX, `${peakBytes / MIB} MiB`);
    assert.equal((await db.keys().all()).length, SPACES.length * mebibytes);
  }

  async function assertHeldUntilFreed(): Promise<void> {
    const state = { isAdmitted: false };
    const admitted = throttle.admit(1024 * MIB)?.then(() => (state.isAdmitted = true));
    statfs.mock.resetCalls();
    await until('ten measurements', () => state.isAdmitted || statfs.mock.callCount() >= 10);
    assert.equal(state.isAdmitted, false);
    volume.freeBytes = totalBytes;
    assert.equal(await admitted, true);
  }
  return { volume, statfs, db, disk, throttle, write, assertBounded, assertHeldUntilFreed };
}

test('a disk with space holds no write, and is measured once for each mebibyte', async (t) => {
  const { statfs, throttle, write } = await open(t, 12 * MIB);
  await write(30);
  statfs.mock.resetCalls();
  for (let batch = 0; batch < 2048; batch++) await throttle.admit(1024);
  assert.equal(statfs.mock.callCount(), 2);
});

test("no property is read while the thread pool waits for LevelDB's mutex", async (t) => {
  const { db, disk, throttle } = await open(t, 12 * MIB);
  await db.put(Uint8Array.of(2), ROW);
  const mutex = Promise.withResolvers<number>();
  t.mock.method(db, 'approximateSize', () => mutex.promise);
  const getProperty = t.mock.method(db, 'getProperty');
  const admitted = throttle.admit(MIB);
  disk.canCompact();
  await setImmediate();
  assert.equal(getProperty.mock.callCount(), 0);
  mutex.resolve(0);
  await admitted;
  assert.ok(db.levels.upperBytes >= ROW.length);
});

test('fast writes do not pile up beside the compaction of a range', async (t) => {
  const { db, assertBounded } = await open(t, MIB, 128 * MIB);
  const state = { isWriting: true };
  const compact = async (): Promise<void> => {
    while (state.isWriting) await db.compactRange(Uint8Array.of(2), Uint8Array.of(4));
  };
  const compacted = compact();
  await assertBounded(150).finally(() => (state.isWriting = false));
  await compacted;
});

test('with little free space, level 0 is merged before LevelDB would merge it', async (t) => {
  const { volume, assertBounded } = await open(t, 12 * MIB);
  volume.freeBytes = 48 * MIB;
  await assertBounded(40);
});

test('a write fails if the compaction that it waits for has failed', async (t) => {
  const { volume, db, throttle, write } = await open(t, 64 * MIB);
  await write(1);
  await db.flush();
  // LevelDB keeps a new table open, and would not notice its loss.
  await db.close();
  await db.open();
  for (const table of fs.globSync('*.ldb', { cwd: db.location })) {
    fs.rmSync(join(db.location, table));
  }
  await write(20);
  await db.flush();
  await db.measureLevels();
  assert.equal(db.levels.level1Bytes, 20 * MIB);
  volume.freeBytes = 48 * MIB;
  await assert.rejects(async () => throttle.admit(MIB), { code: 'LEVEL_IO_ERROR' });
});

test('below the hard limit, small writes pass and large ones wait', async (t) => {
  const { volume, throttle, assertHeldUntilFreed } = await open(t, MIB);
  volume.freeBytes = MIB / 2;
  await throttle.admit(MIB);
  await assertHeldUntilFreed();
});

test('large writes wait while a compaction does not fit', async (t) => {
  const { volume, write, assertHeldUntilFreed } = await open(t, 64 * MIB);
  await write(20);
  volume.freeBytes = 10 * MIB;
  await assertHeldUntilFreed();
});

test('the store halts if a compaction does not fit, but not for the copy that one is writing', async (t) => {
  const { volume, db, disk, write } = await open(t, 64 * MIB);
  const stateWith = (freeBytes: number): string => {
    volume.freeBytes = freeBytes;
    disk.refresh();
    return disk.state;
  };
  await write(24);
  assert.equal(stateWith(4 * MIB), 'hard');
  assert.equal(stateWith(28 * MIB), 'ok');
  const compacted = db.compactRange(Uint8Array.of(2), Uint8Array.of(6));
  assert.equal(stateWith(4 * MIB), 'ok');
  assert.equal(stateWith(MIB / 2), 'hard');
  await compacted;
  assert.equal(db.isCompactingRange, false);
});

test('a flush, which copies no table, does not lower the limit of a halt', async (t) => {
  const { volume, db, disk, write } = await open(t, 64 * MIB);
  await write(24);
  volume.freeBytes = 4 * MIB;
  const flushed = db.flush();
  disk.refresh();
  assert.equal(disk.state, 'hard');
  await flushed;
});
