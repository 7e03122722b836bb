/** Folders that are costly to fill and that no test changes, such as the source of a release. */
import { chmodSync, existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Removed when this process ends. Postgres runs as another user, who must be able to enter it. */
export function newSharedParent(): string {
  const parent = mkdtempSync(join(tmpdir(), 'fastpaca-shared-'));
  chmodSync(parent, 0o755);
  process.once('exit', () => rmSync(parent, { recursive: true, force: true }));
  return parent;
}

/** All files of a run of the long tests have one parent. */
let parent = process.env['TEST_SHARED'];

/** The folder of this name. The first caller fills it, under another path. */
export function sharedFolder(name: string, fill: (empty: string) => void): string {
  parent ??= newSharedParent();
  const folder = join(parent, name);
  if (existsSync(folder)) return folder;
  const draft = mkdtempSync(`${folder}-`);
  fill(draft);
  try {
    renameSync(draft, folder);
  } catch (error) {
    // Another process may have been faster.
    if (!existsSync(folder)) throw error;
  }
  return folder;
}
