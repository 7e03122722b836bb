/** Finds what deploy/tools/install.sh installs. A missing tool fails the test that asks for it. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { ROOT } from './programs.ts';

export const TOOLS = '/opt/fastpaca-test-tools';
const SYSTEM = ['/usr/sbin', '/usr/bin', ...(process.env['PATH'] ?? '').split(delimiter)];

/** Path of a program of the system, or of one in a conda-forge folder of install.sh. */
export function tool(name: string, folder?: string): string {
  const folders = folder === undefined ? SYSTEM : [join(TOOLS, folder, 'bin')];
  return installed(name, ...folders.map((each) => join(each, name)));
}

/** Path below the `node_modules` of deploy/tools. */
export function npmTool(path = ''): string {
  return installed(`The npm package ${path}`, join(ROOT, 'deploy/tools/node_modules', path));
}

/** The first of the paths that exists. */
export function installed(name: string, ...paths: string[]): string {
  const found = paths.find((path) => existsSync(path));
  if (found === undefined) throw new Error(`${name} is missing: run deploy/tools/install.sh`);
  return found;
}
