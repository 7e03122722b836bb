/** Adapters that use private members of a framework accept no minor version above the tested one. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

const read = (path: string): string =>
  readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

function nextMinor(version = ''): string {
  const [major, minor] = version.split('.');
  return `${major}.${Number(minor) + 1}`;
}

test('the range of Mastra ends after the tested version', () => {
  const tested = JSON.parse(read('test/frameworks/package.json')).dependencies['@mastra/core'];
  const range = JSON.parse(read('sdk/package.json')).peerDependencies['@mastra/core'];
  assert.equal(range.split('<')[1], nextMinor(tested));
});

test('the range of google-adk ends after the tested version', () => {
  const tested = /^google-adk==(.+)$/m.exec(read('sdk/python/requirements.txt'));
  const bound = /"google-adk>=[\d.]+,<([\d.]+)"/.exec(read('sdk/python/pyproject.toml'));
  assert.equal(bound?.[1], nextMinor(tested?.[1]));
});
