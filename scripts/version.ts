/**
 * Copies the version of the root package.json into the manifests that cannot refer to it.
 * `npm version` runs this. With --check it only reports copies that differ.
 */
import { readFileSync, writeFileSync } from 'node:fs';

const MANIFEST = /(?<=^ {2}"version": ")[^"]+/m;
const COPIES: Readonly<Record<string, readonly RegExp[]>> = {
  'cli/package.json': [MANIFEST],
  'sdk/package.json': [MANIFEST],
  'package-lock.json': [/(?<="name": "(?:fastpaca|@fastpaca\/\w+)",\s+"version": ")[^"]+/g],
  'helm/Chart.yaml': [/(?<=^version: ).+/m, /(?<=^appVersion: ")[^"]+/m],
  'sdk/python/pyproject.toml': [/(?<=^version = ")[^"]+/m, /(?<="fastpaca-server==)[^"]+/],
};

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

const args = process.argv.slice(2);
if (args.some((arg) => arg !== '--check')) fail('Usage: scripts/version.ts [--check]');

const { version }: { version: string } = JSON.parse(readFileSync('package.json', 'utf8'));
// npm and pip spell pre-releases differently.
if (!/^\d+\.\d+\.\d+$/.test(version)) {
  fail(`The version in package.json is ${version}; use three numbers, such as 1.2.0`);
}

const outdated = new Map<string, string>();
for (const [file, patterns] of Object.entries(COPIES)) {
  const before = readFileSync(file, 'utf8');
  let after = before;
  for (const pattern of patterns) {
    if (after.search(pattern) < 0) fail(`${file} has no version that matches ${pattern}`);
    after = after.replace(pattern, version);
  }
  if (after !== before) outdated.set(file, after);
}

if (args.includes('--check') && outdated.size > 0) {
  const files = [...outdated.keys()].join(', ');
  fail(`The version is not ${version} in ${files}; run node scripts/version.ts`);
}
for (const [file, text] of outdated) writeFileSync(file, text);
