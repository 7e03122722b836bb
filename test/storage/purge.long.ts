/** Deleted rows are removed from the files: the tests search the raw bytes of the data directory. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Level } from 'level';
import type { GroupWrite } from '../../raft/ports.ts';
import { Storage } from '../../src/storage/storage.ts';
import { until } from '../support/mesh.ts';
import { confOf, newDirectory, writeGroups } from './stores.ts';

const GROUP = 7;
const CONF = confOf([1]);
const SECRET = 'kestrel-under-the-bridge';

describe('purging deleted rows from the files', () => {
  let directory = '';
  let storage: Storage;
  let index = 0;

  beforeEach(async () => {
    directory = newDirectory();
    storage = await Storage.open(directory, { scrubRowsPerSecond: 0 });
    index = 0;
    for (const group of [GROUP, GROUP + 1]) await storage.createGroups([{ group, replica: 1, conf: CONF, index: 0, term: 0 }]);
  });

  afterEach(() => storage.close());

  const write = (change: Partial<GroupWrite>): Promise<void> => writeGroups(storage, { group: GROUP, hardState: { term: 1, vote: 0, commit: 0 }, ...change });

  /** A message as a log entry and as a row, in two synced writes. */
  async function say(context: string, key: number, text: string): Promise<void> {
    const value = Buffer.from(`${text} ${randomBytes(32).toString('hex')}`);
    await write({ entries: [{ term: 1, index: ++index, type: 0, data: value }] });
    storage.put(GROUP, { table: 'message', context, key, value });
    storage.setApplied(GROUP, { index, term: 1, conf: null });
    await write({});
  }

  async function erase(context: string, from: number, to: number): Promise<void> {
    for (let key = from; key <= to; key++) storage.put(GROUP, { table: 'message', context, key, value: null });
    await write({ compactTo: index + 1 });
  }

  async function filesWith(text: string): Promise<string[]> {
    const found: string[] = [];
    for (const file of await readdir(join(directory, 'db'))) if ((await readFile(join(directory, 'db', file))).includes(text)) found.push(file);
    return found;
  }

  const purge = (groups = [GROUP]): Promise<number[]> => storage.purgeDeleted(groups.map((group) => ({ group, contexts: ['c'] })));
  const purged = (): Promise<void> => until('the purge', async () => (await purge()).length === 1);

  it('removes the rows of a context and its log entries', async () => {
    await say('c', 1, SECRET);
    assert.notDeepEqual(await filesWith(SECRET), []);
    await erase('c', 1, 1);
    assert.notDeepEqual(await filesWith(SECRET), [], 'a deletion alone hides it only');
    await purged();
    assert.deepEqual(await filesWith(SECRET), []);
  });

  it('removes a deleted replica each time, and only once it is deleted', async () => {
    const sweep = (): Promise<number[]> => storage.purgeDeleted([{ group: GROUP, contexts: [] }]);
    for (const replica of [2, 3]) {
      await say('c', 1, SECRET);
      assert.deepEqual(await sweep(), []);
      await storage.deleteGroup(GROUP);
      assert.notDeepEqual(await filesWith(SECRET), []);
      await until('the purge', async () => (await sweep()).length === 1);
      assert.deepEqual(await filesWith(SECRET), []);
      await storage.createGroups([{ group: GROUP, replica, conf: CONF, index: 0, term: 0 }]);
      index = 0;
    }
  });

  it('removes rows that a restart wrote to a file beside their deletion, and nothing else', async () => {
    for (let key = 1; key <= 50; key++) {
      await say('c', key, SECRET);
      await say('b', key, 'a neighbour');
      await say('c2', key, 'a namesake');
    }
    await erase('c', 1, 50);
    for (let life = 0; life < 2; life++) {
      await storage.close();
      storage = await Storage.open(directory, { scrubRowsPerSecond: 0 });
    }
    await purged();
    assert.deepEqual(await filesWith(SECRET), []);
    for (const context of ['b', 'c2']) assert.equal((await storage.rows(GROUP, 'message', context, { limit: 100 })).length, 50);
  });

  it('removes rows from all levels', async () => {
    const filler = (): Buffer => randomBytes(64 * 1024);
    for (let round = 0; round < 12; round++) {
      await say('c', round + 1, SECRET);
      for (const context of ['a', 'z']) for (let key = 0; key < 8; key++) storage.put(GROUP, { table: 'message', context, key: round * 8 + key, value: filler() });
      await write({});
      if (round % 4 === 3) {
        await storage.close();
        storage = await Storage.open(directory, { scrubRowsPerSecond: 0, writeBufferBytes: 256 * 1024 });
      }
    }
    await erase('c', 1, 12);
    await purged();
    assert.deepEqual(await filesWith(SECRET), []);
    assert.equal((await storage.rows(GROUP, 'message', 'z', { limit: 200 })).length, 96);
  });

  it('compacts small groups together, and not table by table', async (t) => {
    await say('c', 1, SECRET);
    await erase('c', 1, 1);
    await write({});
    const { mock } = t.mock.method(Level.prototype, 'compactRange');
    assert.deepEqual(await purge([GROUP + 1, GROUP]), [GROUP + 1, GROUP]);
    assert.equal(mock.callCount(), 4, 'two flushes and two passes');
    assert.deepEqual(await filesWith(SECRET), []);
  });

  it('leaves most tables alone when it is repeated in a large database', async () => {
    const value = randomBytes(1024 * 1024);
    for (let key = 0; key < 160; key++) {
      storage.put(GROUP, { table: 'message', context: 'b', key, value });
      await write({});
    }
    let before: string[] = [];
    const tables = async (): Promise<string[]> => (await readdir(join(directory, 'db'))).filter((name) => name.endsWith('.ldb'));
    for (let key = 1; key <= 3; key++) {
      before = await tables();
      await say('c', key, SECRET);
      await erase('c', key, key);
      await purged();
    }
    const kept = (await tables()).filter((name) => before.includes(name));
    assert.ok(kept.length > before.length / 2, `${kept.length} of ${before.length}`);
    assert.deepEqual(await filesWith(SECRET), []);
  });

  for (const when of ['before the deletion', 'during the compaction']) {
    it(`removes rows and files that a scan kept, which began ${when}`, async (t) => {
      const scans = t.mock.method(Level.prototype, 'iterator');
      await say('c', 1, SECRET);
      await storage.rows(GROUP, 'message', 'c', { limit: 1 });
      const db = scans.mock.calls[0]?.this as Level;
      const { compactRange } = db;
      let scan = when === 'before the deletion' ? db.iterator() : undefined;
      await erase('c', 1, 1);
      await write({});
      t.mock.method(db, 'compactRange', async (start: string, end: string) => {
        await compactRange.call(db, start, end);
        // After the first flush, a table has the row.
        scan ??= db.iterator();
      });
      // A purge that does not wait for the scan ends first.
      const purging = purge();
      await Promise.race([purging, delay(500)]);
      await scan?.close();
      assert.deepEqual(await purging, [GROUP]);
      assert.deepEqual(await filesWith(SECRET), []);
    });
  }

  it('cleans no group while a snapshot is open', async () => {
    await say('c', 1, SECRET);
    const snapshot = storage.openSnapshot(GROUP + 1);
    await erase('c', 1, 1);
    // Deletions of log entries ride along with writes.
    for (let i = 0; i < 3; i++) await write({});
    for (let i = 0; i < 3; i++) assert.deepEqual(await purge(), []);
    await snapshot.close();
    await purged();
    assert.deepEqual(await filesWith(SECRET), []);
  });
});
