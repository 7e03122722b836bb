/** Takes the place of cli/src/installation.ts in the package and in the binary. */
import type { Entries } from '../../cli/src/installation.ts';

export const ENTRIES: Entries = {
  node: () => import('../../src/main.ts'),
  cluster: () => import('../../src/admin/local-cluster.ts'),
  backup: () => import('../../src/admin/backup-entry.ts'),
};
