/** Reads by iterators that stop early: they give the first rows, and never an older version. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { Database, firstOf, openDatabase } from '../../src/storage/database.ts';
import { sealKey } from '../../src/storage/derived-rows.ts';
import { Storage } from '../../src/storage/index.ts';
import { confOf, newDirectory, withRows } from './stores.ts';

const NAMES = ['a', 'b', 'c', 'd'];
const RANGE = { gte: Buffer.from('a'), lt: Buffer.from('z') };
const textsOf = (rows: Uint8Array[][]) => rows.map((row) => Buffer.concat(row).toString());

async function writeTable(db: Database, value: string): Promise<void> {
  for (const name of NAMES) await db.put(Buffer.from(name), Buffer.from(value));
  await db.flush();
}

test('the first rows end at the limit, or after one read if they are bounded', async () => {
  const db = await openDatabase(newDirectory(), { createIfMissing: true });
  await writeTable(db, '1');
  const small = { ...RANGE, highWaterMarkBytes: 3 };
  assert.deepEqual(textsOf(await firstOf(db.iterator(small), 3)), ['a1', 'b1', 'c1']);
  assert.deepEqual(textsOf(await firstOf(db.iterator(small), 3, true)), ['a1', 'b1']);
  assert.deepEqual(textsOf(await firstOf(db.iterator({ ...RANGE, reverse: true }), 1)), ['d1']);
  assert.equal((await firstOf(db.iterator(RANGE), Infinity)).length, NAMES.length);
  await db.close();
});

test('an unreadable block fails a read that would stop before the end', async () => {
  const directory = newDirectory();
  const before = await openDatabase(directory, { createIfMissing: true });
  await writeTable(before, 'old');
  await writeTable(before, 'new');
  await before.close();
  const tables = readdirSync(directory).filter((name) => name.endsWith('.ldb'));
  const newest = join(directory, tables.sort().at(-1) ?? '');
  const bytes = readFileSync(newest);
  // After the last value come one restart point, their number, and the type of the block.
  bytes[bytes.lastIndexOf('new') + 'new'.length + 8] = 0x7f;
  writeFileSync(newest, bytes);
  const db = await openDatabase(directory, { createIfMissing: false });
  assert.deepEqual(textsOf(await db.iterator({ ...RANGE, limit: 1 }).all()), ['aold']);
  for (const reverse of [false, true]) {
    const reading = firstOf(db.iterator({ ...RANGE, reverse }), 1);
    await assert.rejects(reading, { code: 'LEVEL_CORRUPTION' });
  }
  await db.close();
});

test('derived rows are read by their names, in any order', async () => {
  const storage = await Storage.open(newDirectory());
  await storage.createGroups([{ group: 0, replica: 1, conf: confOf([1]), index: 1, term: 1 }]);
  const rows = (await storage.derived.reset(0)) ?? assert.fail();
  await rows.write(new Map(['eb', 'ebb', 'ed'].map((name) => [name, Buffer.from(name)])));
  const values = await rows.getMany(['ed', 'ea', 'eb', 'ec', 'ebb', 'ez']);
  assert.deepEqual(
    values.map((value) => value && Buffer.from(value).toString()),
    ['ed', undefined, 'eb', undefined, 'ebb', undefined],
  );
  await storage.close();
});

test('a reset scans no new store, and deletes derived rows even if their seal is gone', async (t) => {
  const directory = newDirectory();
  const row = new Map([['e', Buffer.of(1)]]);
  const first = await Storage.open(directory);
  await first.createGroups([{ group: 0, replica: 1, conf: confOf([1]), index: 1, term: 1 }]);
  const { mock } = t.mock.method(Database.prototype, 'keys');
  await first.derived.reset(0);
  assert.equal(mock.callCount(), 0);
  await first.derived.of(0)?.write(row);
  assert.deepEqual(await (await first.derived.reset(0))?.getMany(['e']), [undefined]);
  await first.derived.of(0)?.write(row);
  await first.close();
  await withRows(directory, (db) => db.del(sealKey(0)));
  const second = await Storage.open(directory);
  assert.deepEqual(await (await second.derived.reset(0))?.getMany(['e']), [undefined]);
  await second.close();
});
