/** Licences of the third-party code in a bundle. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** These ask for nothing but their notice. Another licence stops the build. */
const PERMITTED = ['MIT', 'ISC', 'BSD-2-Clause', 'BSD-3-Clause', 'Apache-2.0', '0BSD'];
const PACKAGE = /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/;

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly author?: string | { readonly name: string };
}

/** One section for each package that one of `files` belongs to. */
export function licensesOf(files: readonly string[]): string {
  const folders = new Set(files.flatMap((file) => PACKAGE.exec(file) ?? []));
  return [...new Set([...folders].map(licenseOf))].sort().join('');
}

export function section(title: string, text: string): string {
  return `${'='.repeat(80)}\n${title}\n\n${text.trim()}\n\n`;
}

function licenseOf(folder: string): string {
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8');
  const texts = (pattern: RegExp): string => {
    const files = readdirSync(folder).filter((file) => pattern.test(file));
    return files.map(read).join('\n');
  };
  const { name, version, license, author } = JSON.parse(read('package.json')) as Manifest;
  if (license === undefined || !PERMITTED.includes(license)) {
    throw new Error(`${name} has the licence ${license}; permitted: ${PERMITTED.join(', ')}`);
  }
  const holder = (typeof author === 'object' ? author.name : author) || `the authors of ${name}`;
  const text =
    texts(/^(licen[cs]e|copying|notice)/i) ||
    /^Copyright .*/ms.exec(texts(/^readme/i))?.[0] ||
    `By ${holder}. The package has no licence file; see https://spdx.org/licenses/${license}`;
  return section(`${name} ${version} (${license})`, text);
}
