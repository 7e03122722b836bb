/** The look into Postgres before the nodes delete a copy, with a scripted database. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { digestOf, encodeImage } from '../../../archiver/images/image.ts';
import { ImageStore } from '../../../archiver/images/store.ts';
import { StaleProof } from '../../../archiver/positions/ports.ts';
import type { MessageRange } from '../../../archiver/repair/counts.ts';
import { MissingRows } from '../../../archiver/repair/count-before-trim.ts';
import { rewrite } from '../../../archiver/repair/rewrite.ts';
import { removalOf } from '../../../src/contexts/index.ts';
import { memoryNode } from '../../support/archive/memory-positions.ts';
import { created, message, text, user } from '../../support/contexts-fixture.ts';

function setUp() {
  const rows = created({}, [user(), user(), user()]);
  const world = {
    lacking: [] as string[],
    isRefused: false,
    isSettled: false,
    asked: [] as MessageRange[],
  };
  const writer = {
    repair: null,
    isLive: true,
    isSettled: () => world.isSettled,
    written: () => ({ writer }),
  };
  const missing = new MissingRows({
    rowsOf: () => rows,
    writers: { of: () => writer as never },
    count: async (ranges) => {
      world.asked = [...ranges];
      return world.lacking;
    },
    async *rewrite() {
      if (world.isRefused) throw new Error('refused');
      world.lacking = [];
      yield;
    },
    onFound: () => undefined,
  });
  const mustStay = async (upto = 3) => (await missing.among([{ context: 'c', upto }])).has('c');
  return { rows, world, missing, mustStay };
}

test('messages that were written again stay for a grace of their own', async () => {
  const { world, missing, mustStay } = setUp();
  assert.equal(await mustStay(), false);
  world.lacking = ['c'];
  assert.deepEqual([await mustStay(), missing.areDue], [true, true]);
  await Array.fromAsync(missing.writeAgain());
  assert.deepEqual([await mustStay(), missing.areDue], [true, false]);
  world.isSettled = true;
  assert.equal(await mustStay(), false);
});

test('a context that is purged during the count is not reported as missing', async () => {
  const { rows, world, missing, mustStay } = setUp();
  world.lacking = ['c'];
  const counted = mustStay();
  rows.run({ type: 'purge', context: 'c' });
  assert.deepEqual([await counted, missing.areDue], [true, false]);
});

test('a rewrite that fails stays due', async () => {
  const { world, missing } = setUp();
  world.isRefused = true;
  missing.add('c');
  await assert.rejects(Array.fromAsync(missing.writeAgain()), /refused/);
  assert.equal(missing.areDue, true);
});

test('a rewrite ends if an erasure overtakes it', async () => {
  const { rows } = setUp();
  const query = () => assert.fail('it has written');
  const transact = async (_groups: unknown, work: (client: object) => unknown) => {
    rows.run({ type: 'edit', context: 'c', ...removalOf(2), erase: true });
    return work({ query });
  };
  const options = { node: { ...memoryNode(), rowsOf: () => rows }, writers: { transact } };
  await assert.rejects(Array.fromAsync(rewrite('c', {} as never, options as never)), StaleProof);
});

test('an edited message counts only with its edit, once that is flushed', async () => {
  const { rows, world, mustStay } = setUp();
  rows.run({
    type: 'edit',
    context: 'c',
    ...removalOf(2),
    message: message('user', [text('New')]),
  });
  const whole = { context: 'c', from: 1, end: 3, editedVersion: 0 };
  await mustStay(2);
  assert.deepEqual(world.asked, [whole]);
  const acks = [{ context: 'c', upto: 3, version: 4, configRevision: 0 }];
  rows.run({ type: 'ack_archived', context: 'c', acks, tailKeep: 3 });
  await mustStay(2);
  assert.deepEqual(world.asked, [whole, { context: 'c', from: 2, end: 3, editedVersion: 4 }]);
});

const manifest = await encodeImage([], async () => undefined);
const nameOf = (context: string) => ({ context, image: 2, digest: digestOf(manifest) });

/** Postgres lacks the image of `lost`, and a message of `short`. Each context has an outdated image. */
function imageStore() {
  const deleted = new Set<string>();
  const { head } = created({}, [user()]);
  async function query(sql: string, [ids]: [string[] | string]) {
    if (sql.includes('DELETE')) deleted.add(String(ids));
    if (sql.includes('outdated_at <'))
      return { rows: ['lost', 'whole'].map((context) => ({ context, image: 1 })) };
    if (!sql.includes('AS manifest')) return { rows: [] };
    return { rows: [...ids].map((id) => ({ manifest: id === 'lost' ? null : manifest })) };
  }
  const store = new ImageStore({
    reads: { query },
    writers: {
      of: () => ({ repair: null }),
      transact: (_groups: unknown, work: (client: object) => unknown) => work({ query }),
    },
    rowsOf: () => ({
      header: (context: string) => ({ ...head, cold: { phase: 'cold', ...nameOf(context) } }),
    }),
    missing: { among: async () => new Set(['short']) },
  } as never);
  return { store, deleted };
}

test('a context leaves only if Postgres still has its image and its messages', async () => {
  const names = ['lost', 'short', 'whole'].map(nameOf);
  assert.deepEqual(await imageStore().store.intact(names), [nameOf('whole')]);
});

test('an outdated image stays while Postgres lacks the later one', async () => {
  const { store, deleted } = imageStore();
  await store.deleteOutdated();
  assert.deepEqual([...deleted], ['whole']);
});
