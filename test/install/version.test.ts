/** All manifests have the version of the root package.json, and scripts/version.ts keeps it so. */
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { execute, ROOT, type Ended } from '../support/programs.ts';
import { newDirectory } from '../storage/stores.ts';

/** Occurrences of the version in each file. */
const COPIES = {
  'cli/package.json': 1,
  'sdk/package.json': 1,
  'package-lock.json': 4,
  'helm/Chart.yaml': 2,
  'sdk/python/pyproject.toml': 2,
};

function run(cwd: string, ...args: string[]): Promise<Ended> {
  return execute('scripts/version.ts', args, { cwd, env: {} });
}

function checkoutWith(version: string): string {
  const dir = newDirectory();
  for (const file of Object.keys(COPIES)) cpSync(join(ROOT, file), join(dir, file));
  writeFileSync(join(dir, 'package.json'), JSON.stringify({ version }));
  return dir;
}

test('all manifests have one version', async () => {
  assert.deepEqual(await run(ROOT, '--check'), { code: 0, out: '', err: '' });
});

test('a new version fails the check until it is copied', async () => {
  const dir = checkoutWith('77.88.99');
  const { code, err } = await run(dir, '--check');
  assert.equal(code, 1);
  assert.equal((await run(dir)).code, 0);
  for (const [file, count] of Object.entries(COPIES)) {
    assert.ok(err.includes(file), err);
    assert.equal(readFileSync(join(dir, file), 'utf8').match(/77\.88\.99/g)?.length, count, file);
  }
  assert.equal((await run(dir, '--check')).code, 0);
});

test('a pre-release is refused', async () => {
  const { code, err } = await run(checkoutWith('1.0.0-next.1'));
  assert.equal(code, 1);
  assert.match(err, /1\.0\.0-next\.1; use three numbers/);
});

test('no file changes if one has lost its version', async () => {
  const dir = checkoutWith('77.88.99');
  writeFileSync(join(dir, 'helm/Chart.yaml'), 'name: fastpaca\n');
  assert.match((await run(dir)).err, /Chart\.yaml has no version/);
  assert.doesNotMatch(readFileSync(join(dir, 'cli/package.json'), 'utf8'), /77\.88\.99/);
});
