/** Takes the place of cli/src/installation.ts in the package and in the binary. */
import { isSea } from 'node:sea';
import type { Entries } from '../../cli/src/installation.ts';
import manifest from '../../package.json' with { type: 'json' };

export const VERSION = manifest.version;
export const PROGRAM_ARGUMENTS = isSea() ? [] : process.argv.slice(1, 2);
export const ENTRIES: Entries = {
  node: () => import('../../src/main.ts'),
  cluster: () => import('../cluster.ts'),
};
