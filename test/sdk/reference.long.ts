/** The reference of the client is generated from its types and comments. UPDATE_REFERENCE=1 writes it again after a change. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { copyFile, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { newDirectory } from '../storage/stores.ts';

const run = promisify(execFile);
const SDK = join(import.meta.dirname, '../../sdk');
const FILE = join(SDK, 'reference.md');

test('sdk/reference.md is in step with the types and comments of the client', async () => {
  const out = newDirectory();
  const { stderr } = await run(process.execPath, ['node_modules/typedoc/bin/typedoc', '--out', out], { cwd: SDK });
  assert.equal(stderr, '');
  const made = join(out, 'reference.md');
  if (process.env['UPDATE_REFERENCE'] === '1') await copyFile(made, FILE);
  const [stored, current] = await Promise.all([FILE, made].map((file) => readFile(file, 'utf8')));
  assert.ok(stored === current, 'run UPDATE_REFERENCE=1 node --test test/sdk/reference.long.ts');
});
