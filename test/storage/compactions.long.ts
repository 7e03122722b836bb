/** Writes wait for the levels that LevelDB rewrites at once. On real volumes: large-volume.long.ts. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { openDatabase, upperLevelBytes } from '../../src/storage/database.ts';
import { DiskSpace } from '../../src/storage/disk-space.ts';
import { DurableWriter } from '../../src/storage/durable-writer.ts';
import { Throttle } from '../../src/storage/throttle.ts';
import { limitsOf } from '../../src/storage/volume.ts';
import { newDirectory } from './stores.ts';

const MIB = 1024 * 1024;
const ROW = Buffer.alloc(MIB / 4, 'row');
const SPACES = [2, 3, 4, 5];
const NO_LIMITS = { freeSoftBytes: 0, freeHardBytes: 0, ballastBytes: 0 };
/** The bound is 16 MiB. The last batch and the rounding of the levels come on top. */
const PEAK_BYTES_MAX = 22 * MIB;

async function open(t: TestContext, writeBufferSize: number) {
  const sizes = { writeBufferSize, maxFileSize: MIB };
  const db = await openDatabase(newDirectory(), { ...sizes, createIfMissing: true });
  t.after(() => db.close());
  const disk = new DiskSpace(db.location, db, { ...NO_LIMITS, limits: limitsOf(128 * MIB) });
  const throttle = new Throttle(db, disk);
  const writer = new DurableWriter(db, { throttle, onError: assert.ifError, onSynced() {} });

  async function assertBounded(mebibytes: number): Promise<void> {
    let peakBytes = 0;
    for (let batch = 0; batch < mebibytes; batch++) {
      await writer.run((sink) => {
        for (const space of SPACES) sink.put(Uint8Array.of(space, batch), ROW);
      });
      peakBytes = Math.max(peakBytes, upperLevelBytes(db));
    }
    assert.ok(peakBytes <= PEAK_BYTES_MAX, `${peakBytes / MIB} MiB`);
    assert.equal((await db.keys().all()).length, SPACES.length * mebibytes);
  }
  return { db, assertBounded };
}

test('fast writes do not pile up beside the compaction of a range', async (t) => {
  const { db, assertBounded } = await open(t, MIB);
  const state = { isWriting: true };
  const compact = async (): Promise<void> => {
    while (state.isWriting) await db.compactRange(Uint8Array.of(2), Uint8Array.of(4));
  };
  const compacted = compact();
  await assertBounded(150).finally(() => (state.isWriting = false));
  await compacted;
});

test('level 0 is merged at the bound, before LevelDB would merge it', async (t) => {
  const { assertBounded } = await open(t, 12 * MIB);
  await assertBounded(40);
});
