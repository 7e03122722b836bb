/** The amount that one pass cools for a short disk. With Postgres: cooling.long.ts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StoredImage } from '../../archiver/index.ts';
import { decodeCommand } from '../../src/contexts/index.ts';
import { Cooling, type CoolingOptions } from '../../src/jobs/cooling.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { MemoryRows, put } from '../support/contexts-fixture.ts';
import { SILENT } from '../storage/stores.ts';

const CONTEXTS = Array.from({ length: 100 }, (_, n) => `${n}`);
const GROUPS = CONTEXTS.map(groupOf);
const ROW = Buffer.alloc(10_000);
/** A little more than the image of one context. */
const CONTEXT_BYTES = 10_100;

interface Scenario {
  /** In contexts, given the number of images so far. */
  readonly demand: (stored: number) => number;
  /** True if a batch takes longer than the grace, so that its rows leave within the pass. */
  readonly isSlow: boolean;
}

async function storedByOnePass({ demand, isSlow }: Scenario): Promise<number> {
  const rows = new MemoryRows();
  for (const context of CONTEXTS) {
    rows.run({ ...put(), context });
    rows.stored.delete(`unarchived|${context}|`);
  }
  const writer = { isLive: true, isSettled: () => isSlow, propose: async () => true };
  const stored: StoredImage[] = [];
  const store: CoolingOptions['images']['store'] = async (contexts, begin) => {
    const from = stored.length;
    for (const context of contexts) {
      const image = (await begin(context)) ?? assert.fail(`${context} does not cool`);
      await Array.fromAsync(image.rows);
      stored.push({ context, image: image.image, written: { writer } } as never);
    }
    return stored.slice(from);
  };
  const cooling = new Cooling({
    storage: {
      get: (_group, table, context, key) => rows.get(table, context, key),
      allRows: async function* (_group, context) {
        yield { table: 'message', context, key: 1, value: ROW };
      },
      markDiverged: (_group, reason) => assert.fail(reason),
    },
    router: {
      hasFormat: () => true,
      propose: async (_group, bytes) => rows.run(decodeCommand(bytes) ?? assert.fail()).reply,
    },
    images: {
      store,
      writableGroups: () => new Set(GROUPS),
      intact: async (images) => [...images],
      deleteOutdated: async () => undefined,
    },
    checkArchive: async () => undefined,
    thaws: undefined as never,
    idle: async function* () {
      yield* CONTEXTS;
    },
    groups: () => GROUPS,
    bytesMax: () => demand(stored.length) * CONTEXT_BYTES,
    idleMs: 0,
    now: () => 1_800_000_000_000,
    logger: SILENT,
  });
  await cooling.pass();
  return stored.length;
}

test('a pass stores as much as the disks ask for, rounded up', async () => {
  assert.equal(await storedByOnePass({ demand: () => 10, isSlow: false }), 11);
});

test('rows that leave during a slow pass count towards its limit', async () => {
  assert.equal(await storedByOnePass({ demand: () => 10, isSlow: true }), 11);
});

test('a pass ends early if the demand falls', async () => {
  const demand = (stored: number): number => (stored === 0 ? 50 : 2);
  assert.equal(await storedByOnePass({ demand, isSlow: false }), 4);
});
