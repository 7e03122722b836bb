/** Builds the binary and the package, and installs them as a user would. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import manifest from '../../package.json' with { type: 'json' };
import { ROOT } from '../support/programs.ts';

/** Has a space in its name, and exists until this process ends. */
export function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'fastpaca built '));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Returns the path of the executable. */
export function installBinary(): string {
  execFileSync('npm', ['run', '--silent', 'build:binary'], { cwd: ROOT });
  const path = join(newFolder(), 'fastpaca');
  copyFileSync(join(ROOT, `build/fastpaca-linux-${process.arch}`), path);
  return path;
}

/** Returns the folder of an application that depends on the package. */
export function installPackage(): string {
  const folder = newFolder();
  execFileSync('npm', ['pack', '--pack-destination', folder], { cwd: ROOT });
  return install(join(folder, `fastpaca-${manifest.version}.tgz`));
}

/** Returns the path of this version of Node. */
export function installNode(version: string): string {
  const name = `node-linux-${process.arch}`;
  return join(install(`${name}@${version}`), 'node_modules', name, 'bin/node');
}

function install(specifier: string): string {
  const cwd = newFolder();
  writeFileSync(join(cwd, 'package.json'), '{"type":"module"}');
  const options = ['--ignore-scripts', '--prefer-offline', '--no-audit'];
  execFileSync('npm', ['install', ...options, specifier], { cwd });
  return cwd;
}
