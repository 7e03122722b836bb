/** The example of raft/README.md runs as it is printed. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { newDirectory } from '../storage/stores.ts';

const raft = join(import.meta.dirname, '../../raft');

test('the example of raft/README.md replicates an entry to three replicas', async () => {
  const directory = newDirectory();
  const [, example = ''] = /```js\n(.*?)```/s.exec(await readFile(join(raft, 'README.md'), 'utf8')) ?? [];
  await writeFile(join(directory, 'example.mjs'), example.replaceAll("from './", `from '${pathToFileURL(raft)}/`));
  const { stdout } = await promisify(execFile)(process.execPath, [join(directory, 'example.mjs')]);
  assert.deepEqual(stdout.trim().split('\n').sort(), [1, 2, 3].map((id) => `replica ${id} applies hello`));
});
