/** A package accepts no version of Node that one of its locked dependencies refuses. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { posix } from 'node:path';
import { test } from 'node:test';

interface Manifest {
  readonly engines?: { readonly node?: string };
  readonly dependencies?: Readonly<Record<string, string>>;
}

const require = createRequire(import.meta.url);
const semver: { subset: (inner: string, outer: string) => boolean } = require('semver');
const locked: Readonly<Record<string, Manifest>> = require('../../package-lock.json').packages;

function resolve(name: string, from: string): string {
  const path = posix.join(from, 'node_modules', name);
  if (path in locked) return path;
  assert.notEqual(from, '.', `${name} is not in the lock file`);
  return resolve(name, posix.dirname(from));
}

function rangeOf(folder: string): string {
  return require(posix.join('../..', folder, 'package.json')).engines.node;
}

test('each manifest names a Node that all its dependencies accept', () => {
  const refusals: string[] = [];
  for (const folder of ['', 'cli', 'sdk']) {
    const paths = new Set([folder]);
    // The loop also visits the paths that it adds. npm skips an optional dependency that refuses.
    for (const path of paths) {
      const { engines, dependencies = {} } = locked[path] ?? {};
      for (const name of Object.keys(dependencies)) paths.add(resolve(name, path));
      if (!semver.subset(rangeOf(folder), engines?.node ?? '*')) {
        refusals.push(`${folder}/package.json: ${path} needs ${engines?.node}`);
      }
    }
  }
  assert.deepEqual(refusals, []);
});

test('the manual names the Node of the manifests', () => {
  const places = {
    'README.md': '',
    'sdk/README.md': 'sdk',
    'docs/reference/cli.md': 'cli',
    'docs/install.md': '',
  };
  for (const [path, folder] of Object.entries(places)) {
    const text = readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
    assert.ok(text.includes(` ${rangeOf(folder).replace('>=', '')} or later`), path);
  }
});
