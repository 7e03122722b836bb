/** A folder's files fit on one screen. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { dirname } from 'node:path';
import { test } from 'node:test';

const FILES_MAX = 30;

test(`no folder has more than ${FILES_MAX} files`, () => {
  const files = execFileSync('git', ['ls-files'], { encoding: 'utf8' }).trimEnd().split('\n');
  const crowded = [...Map.groupBy(files, dirname)]
    .filter(([, inside]) => inside.length > FILES_MAX)
    .map(([folder, inside]) => `${folder} has ${inside.length} files: split it by subject`);
  assert.deepEqual(crowded, []);
});
