/** Finds what test/tools/install.sh installs. A missing tool fails the test that asks for it. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

export const TOOLS = '/opt/fastpaca-test-tools';
const SYSTEM = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin', '/usr/bin'];
/** For programs in Go, such as helm, restic and tsc: a short life needs few garbage collections. */
export const LAZY_GC = { GOGC: '400' };

/** Path of a program of the system, or of one in a conda-forge folder of install.sh. */
export function tool(name: string, folder?: string): string {
  const folders = folder === undefined ? SYSTEM : [join(TOOLS, folder, 'bin')];
  return installed(name, ...folders.map((each) => join(each, name)));
}

/** Path below the `node_modules` of test/tools. */
export function npmTool(path = ''): string {
  return installed(`The npm package ${path}`, join(TOOLS, 'checkers/node_modules', path));
}

/** The first of the paths that exists. */
export function installed(name: string, ...paths: string[]): string {
  const found = paths.find((path) => existsSync(path));
  if (found === undefined) throw new Error(`${name} is missing: run test/tools/install.sh`);
  return found;
}
