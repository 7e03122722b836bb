/** LevelDB's own log keeps no keys, which may be erased ones. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { openDatabase } from '../../src/storage/database.ts';
import { newDirectory } from './stores.ts';

const KEY = Buffer.from('ada@example.com');

test('the compaction of a range leaves no key in LOG, which may be missing', async (t) => {
  const db = await openDatabase(newDirectory(), { createIfMissing: true });
  t.after(() => db.close());
  const log = join(db.location, 'LOG');
  await db.put(KEY, KEY);
  await db.compactRange(KEY, KEY);
  assert.equal((await readFile(log)).includes(KEY), false);
  await rm(log);
  await db.flush();
});

test('the LOG of the last run is deleted', async () => {
  const directory = newDirectory();
  for (const createIfMissing of [true, false])
    await (await openDatabase(directory, { createIfMissing })).close();
  assert.equal(existsSync(join(directory, 'LOG.old')), false);
});
