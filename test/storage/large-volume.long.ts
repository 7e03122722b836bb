/** The default limits, on a real volume that has the largest write buffers and little free space. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Storage } from '../../src/storage/index.ts';
import { until } from '../support/processes.ts';
import { SmallDisk } from '../support/machine/small-disk.ts';
import { confOf, newDirectory, writeGroups } from './stores.ts';

const MIB = 1024 * 1024;
const LIMITS = { freeSoftBytes: 512 * MIB, freeHardBytes: 128 * MIB, ballastBytes: 64 * MIB };
const GROUPS = [0, 1, 2, 3, 4, 5, 6, 7];
const ROW = Buffer.alloc(MIB / GROUPS.length, 'row');

async function openVolume(t: TestContext) {
  const disk = await SmallDisk.mount(join(newDirectory(), 'volume'), 17 * 1024);
  const storage = await Storage.open(disk.dir, LIMITS);
  t.after(async () => {
    await storage.close();
    await disk.unmount();
  });
  const start = { replica: 1, conf: confOf([1]), index: 1, term: 1 };
  await storage.createGroups(GROUPS.map((group) => ({ group, ...start })));
  const written = { mebibytes: 0, longestMs: 0 };

  async function writeMebibyte(): Promise<void> {
    const row = { table: 'message', context: 'a', key: written.mebibytes++, value: ROW } as const;
    for (const group of GROUPS) storage.put(group, row);
    await writeGroups(storage);
    written.longestMs = Math.max(written.longestMs, Math.round(storage.stats().lastBatchMs));
  }

  async function leaveFree(bytes: number): Promise<void> {
    const length = (await disk.freeBytes()) - bytes;
    execFileSync('fallocate', ['--length', `${length}`, join(disk.dir, 'filler')]);
  }

  const erase = () => storage.purgeDeleted([{ group: 3, contexts: ['a'] }]);

  /** Writes as fast as the store takes it. */
  async function writeUntil(isOver: () => boolean, isErasing: boolean): Promise<void> {
    const state = { isErasing };
    const erasing = (async () => {
      while (state.isErasing) await erase().then(() => sleep(50));
    })();
    try {
      while (!isOver()) await writeMebibyte();
    } finally {
      state.isErasing = false;
      await erasing;
    }
    t.diagnostic(JSON.stringify(written));
  }
  return { disk, storage, written, writeMebibyte, leaveFree, erase, writeUntil };
}

for (const isErasing of [false, true]) {
  const beside = isErasing ? 'erasures' : "LevelDB's own compactions";

  test(`writes beside ${beside} reach the hard limit, and never a full disk`, async (t) => {
    const { storage, written, writeMebibyte, leaveFree, writeUntil } = await openVolume(t);
    // Four write buffers fit above the hard limit, but not their copy.
    await leaveFree(440 * MIB);
    await writeUntil(() => storage.spaceState === 'hard', isErasing);
    assert.ok(written.mebibytes > 150, `it halts after only ${written.mebibytes} MiB`);
    // A node goes on writing until it has handed over its groups.
    const haltAt = performance.now() + 3000;
    while (performance.now() < haltAt) await writeMebibyte();
  });
}

test('the store halts if another program takes the space for its next compaction', async (t) => {
  const { disk, storage, writeMebibyte, leaveFree, erase, writeUntil } = await openVolume(t);
  await writeUntil(() => storage.stats().level0Files === 3, false);
  await leaveFree(150 * MIB);
  assert.deepEqual(await erase(), []);
  assert.equal(storage.spaceState, 'hard');
  await writeMebibyte();
  await disk.free();
  await until('the store to have space', () => storage.hasRoom);
  assert.deepEqual(await erase(), [3]);
});
