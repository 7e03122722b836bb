/** `fastpaca` in a checkout, on a Node that is too old for its sources. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import manifest from '../../cli/package.json' with { type: 'json' };
import { newDirectory } from '../storage/stores.ts';

const ROOT = join(import.meta.dirname, '../..');
const OLD = 'data:text/javascript,Object.defineProperty(process, "versions", { value: { ...process.versions, node: "20.20.2" } })';

const onOldNode = (folder: string): { status: number | null; stdout: string; stderr: string } =>
  spawnSync(process.execPath, ['--import', OLD, join(folder, 'cli/fastpaca.js'), 'cluster', 'secret'], { encoding: 'utf8' });

function assertRuns(folder: string): void {
  const { status, stdout, stderr } = onOldNode(folder);
  assert.deepEqual([status, stderr], [0, '']);
  assert.match(stdout, /^[0-9a-f]{64}\n$/);
}

test('fastpaca runs on the Node of npm ci where the one that starts it is too old', () => assertRuns(ROOT));

test('fastpaca says in one line what to do where no other Node is installed, and runs on that of a service', () => {
  const folder = newDirectory();
  for (const path of ['package.json', 'cli/fastpaca.js', 'cli/package.json', 'cli/src', 'sdk/src', 'src']) cpSync(join(ROOT, path), join(folder, path), { recursive: true });
  const { status, stdout, stderr } = onOldNode(folder);
  assert.deepEqual([status, stdout], [1, '']);
  assert.match(stderr, /^fastpaca: needs Node 26 or newer, and this is 20\.20\.2\. Run npm ci[^\n]*\n$/);
  mkdirSync(join(folder, 'bin'));
  symlinkSync(process.execPath, join(folder, 'bin/node'));
  // As after `npm prune --omit=dev`, which removes the package `node`.
  for (const scope of ['@bomb.sh', '@noble']) mkdirSync(join(folder, 'node_modules', scope), { recursive: true });
  for (const name of Object.keys(manifest.dependencies)) symlinkSync([join(ROOT, 'cli/node_modules', name), join(ROOT, 'node_modules', name)].find(existsSync) ?? '', join(folder, 'node_modules', name));
  assertRuns(folder);
});
