/** Streams of groups for backups, from a real store: complete, bounded, and behind erasures. */
import assert from 'node:assert/strict';
import type { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { buildConnector } from 'undici';
import { ArchiveReads } from '../../archiver/index.ts';
import { EntryType } from '../../raft/types.ts';
import { GroupBackups, SnapshotSender } from '../../src/replication/index.ts';
import { Storage } from '../../src/storage/index.ts';
import { until } from '../support/mesh.ts';
import { confOf, newDirectory } from '../storage/stores.ts';

const CONF = confOf([1]);

describe('streams of groups for backups', () => {
  let storage: Storage;
  let sender: SnapshotSender;
  let backups: GroupBackups;
  const router = { hosts: () => true, readsHere: () => true, barrier: async () => true };
  beforeEach(async () => {
    storage = await Storage.open(newDirectory());
    // 100 KB a row: a group takes several chunks.
    const rows = Array.from({ length: 30 }, (_, key) => ({ table: 'message' as const, context: 'c', key, value: Buffer.alloc(100_000, key) }));
    await storage.createGroups([0, 1, 2, 3, 4].map((group) => ({ group, replica: 1, conf: CONF, index: 1, term: 1, rows })));
    sender = new SnapshotSender(storage, () => performance.now());
    backups = new GroupBackups({ storage, sender, router, appliedIndex: () => 1, addresses: () => [], dialer: { connector: (timeout) => buildConnector({ timeout }) }, cold: new ArchiveReads(null), images: null, rowsOf: () => assert.fail('nothing is archived'), timeoutMs: 100 });
  });
  afterEach(async () => {
    await backups.close();
    await sender.close();
    await storage.close();
  });
  const open = (group: number): Promise<Readable> => backups.open(group, () => 'a client', false);

  it('end with the word that clients look for, and leave no snapshot open', async () => {
    const stream = await buffer(await open(0));
    assert.ok(stream.length > 3_000_000 && stream.toString('latin1').endsWith('\0\0\0\0complete'));
    await until('the snapshot to be closed', () => sender.open === 0);
  });

  it('begin when the replica has caught up, and never on one that cannot', async (t) => {
    const { mock } = t.mock.method(router, 'barrier', async (): Promise<boolean> => {
      storage.put(0, { table: 'message', context: 'c', key: 30, value: Buffer.from('acknowledged before') });
      return new Promise((resolve) => storage.write([], () => resolve(true)));
    });
    assert.ok((await buffer(await open(0))).includes('acknowledged before'));
    mock.mockImplementation(async () => false);
    await assert.rejects(open(0), { code: 'raft_unavailable' });
  });

  it('never have only some rows of an entry', async () => {
    const write = (...groups: Parameters<Storage['write']>[0]) => new Promise((resolve) => storage.write(groups, resolve));
    const entries = [{ term: 1, index: 2, type: EntryType.normal, data: Buffer.from('edit') }];
    await write({ group: 0, hardState: null, entries, snapshot: null, compactTo: 0 });
    storage.putAhead(0, { table: 'former', context: 'c', key: 0, value: Buffer.from('copied ahead') });
    await write();
    await assert.rejects(open(0), { code: 'overloaded' });
    await buffer(await open(1));
    storage.setApplied(0, { index: 2, term: 1, conf: null });
    await assert.rejects(open(0), { code: 'overloaded' });
    await write();
    assert.ok((await buffer(await open(0))).includes('copied ahead'));
  });

  it('are bounded: another one starts when one ends, read or not', async () => {
    const streams = await Promise.all([0, 1, 2, 3].map(open));
    await assert.rejects(open(4), { code: 'overloaded' });
    streams[0]?.destroy();
    await buffer(await open(4));
    for (const stream of streams) stream.destroy();
    await until('every snapshot to be closed', () => sender.open === 0);
  });

  it('wait for an erasure that their snapshots hold up', async () => {
    const running = await open(0);
    const purge = () => storage.purgeDeleted([{ group: 1, contexts: ['c'] }]);
    assert.deepEqual(await purge(), []);
    await assert.rejects(open(1), { code: 'overloaded', message: /erasure/ });
    await buffer(running);
    await until('the purge', async () => (await purge()).length === 1);
    await buffer(await open(1));
  });
});
