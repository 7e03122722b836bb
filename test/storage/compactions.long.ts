/** Writes beside the compaction of a range, as in a sweep or an erasure. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Database, openDatabase, upperLevelBytes } from '../../src/storage/database.ts';
import { DurableWriter } from '../../src/storage/durable-writer.ts';
import { Storage } from '../../src/storage/index.ts';
import { newDirectory } from './stores.ts';

const MIB = 1024 * 1024;
const ROW = Buffer.alloc(MIB / 4, 'row');
const BATCHES = 150;

test('fast writes do not pile up in the levels that LevelDB rewrites at once', async (t) => {
  const sizes = { writeBufferSize: MIB, maxFileSize: MIB, upperLevelBytesMax: 16 * MIB };
  const db = await openDatabase(newDirectory(), { ...sizes, createIfMissing: true });
  t.after(() => db.close());
  const writer = new DurableWriter(db, assert.ifError, () => undefined);
  const state = { isWriting: true, peakBytes: 0 };
  const compact = async (): Promise<void> => {
    while (state.isWriting) await db.compactRange(Uint8Array.of(1), Uint8Array.of(3));
  };
  const compacted = compact();
  for (let batch = 0; batch < BATCHES; batch++) {
    await writer.run((sink) => {
      for (const space of [1, 2, 3, 4]) sink.put(Uint8Array.of(space, batch), ROW);
    });
    state.peakBytes = Math.max(state.peakBytes, upperLevelBytes(db));
  }
  state.isWriting = false;
  await compacted;
  // The write buffers come on top of the limit.
  assert.ok(state.peakBytes <= 22 * MIB, `${state.peakBytes / MIB} MiB`);
  assert.equal((await db.keys().all()).length, 4 * BATCHES);
});

test("a store's database has the bound of its volume", async (t) => {
  const open = t.mock.method(Database.prototype, 'open');
  const storage = await Storage.open(newDirectory());
  t.after(() => storage.close());
  const db = open.mock.calls[0]?.this;
  assert.ok(db instanceof Database);
  assert.equal(db.upperLevelBytesMax, storage.limits.upperLevelBytes);
});
