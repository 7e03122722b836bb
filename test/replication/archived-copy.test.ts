/** The copy of archived messages for a backup, where the archive lacks those of its snapshot. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ArchiveReads } from '../../archiver/index.ts';
import { encodeHeader, type ContextHeader } from '../../src/contexts/index.ts';
import { ArchivedCopy, TrimmedContexts } from '../../src/replication/archived-copy.ts';
import { created, user } from '../support/contexts-fixture.ts';

const saved = { ...created({}, [user(), user()]).head, archivedSeq: 1, trimmedSeq: 1 };

/** Whether the copy is complete. */
async function copyWhile(header: ContextHeader): Promise<boolean> {
  const trimmed = new TrimmedContexts();
  trimmed.add([{ table: 'header', context: 'c', value: encodeHeader(saved) }]);
  const rows = { header: () => header, config: () => undefined, get: () => undefined };
  const copy = new ArchivedCopy({
    images: null,
    cold: new ArchiveReads(null),
    currentRows: async () => rows,
  });
  await Array.fromAsync(copy.blocks(trimmed));
  return copy.covers(trimmed);
}

test('a context that was purged and restored since needs another snapshot, and is no failure', async () => {
  await assert.rejects(copyWhile(saved), { isPermanent: true });
  assert.equal(await copyWhile({ ...saved, restored: { incarnation: 1, run: 1 } }), false);
});
