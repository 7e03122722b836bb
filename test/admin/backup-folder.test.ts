/** Manifests of backups that this program cannot restore. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { BackupFolder } from '../../src/admin/backup-folder.ts';
import { MANIFEST } from '../../src/base/backup-stream.ts';
import { newDirectory } from '../storage/stores.ts';

function open(manifest: object): Promise<BackupFolder> {
  const folder = newDirectory();
  writeFileSync(join(folder, MANIFEST), JSON.stringify(manifest));
  return BackupFolder.open(folder);
}

test('a backup of a later format asks for a later version, whatever fields it has', async () => {
  await assert.rejects(open({ format: 4, parts: [] }), /backup format 4.*run a later version/);
});

test('a manifest of a known format without its fields is damaged', async () => {
  await assert.rejects(open({ format: 2, parts: [] }), /is damaged/);
});
