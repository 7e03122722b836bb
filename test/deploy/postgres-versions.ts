/**
 * Installed versions of Postgres: Debian's, and those in $POSTGRES_VERSIONS/VERSION/bin, which every
 * user must be able to read. To install one:
 *
 *   micromamba create -p $POSTGRES_VERSIONS/18 -c conda-forge postgresql=18
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';

/** The folder of the programs; null if the test was skipped for lack of them. */
export function needPostgres(t: TestContext, version: number): string | null {
  const roots = [process.env['POSTGRES_VERSIONS'], '/usr/lib/postgresql'].filter(
    (root) => root !== undefined,
  );
  const bin = roots
    .map((root) => join(root, String(version), 'bin'))
    .find((folder) => existsSync(join(folder, 'postgres')));
  if (bin === undefined)
    t.skip(`Postgres ${version} not found: see test/deploy/postgres-versions.ts`);
  return bin ?? null;
}
