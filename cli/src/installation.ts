/**
 * Location of the server's code, in a checkout and in @fastpaca/cli. The package `fastpaca` and the
 * binary have scripts/build/installation.ts instead.
 */
import { existsSync } from 'node:fs';

/** Modules of the server. `node` and `cluster` run when they are loaded. null: not installed. */
export type Entries = Readonly<
  Record<'node' | 'cluster' | 'backup', (() => Promise<unknown>) | null>
>;

export const ENTRIES: Entries = {
  node: entryAt('src/main.ts'),
  cluster: entryAt('src/admin/local-cluster.ts'),
  backup: entryAt('src/admin/backup-entry.ts'),
};

function entryAt(path: string): Entries['node'] {
  const url = new URL(`../../${path}`, import.meta.url);
  return existsSync(url) ? () => import(url.href) : null;
}
