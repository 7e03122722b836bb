/** Finds the Postgres of this machine for tests that start a server. */
import { spawnSync } from 'node:child_process';
import { existsSync, globSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';

const OLDEST_SUPPORTED = 14;

/** The first folder with a supported server that the user can run: PATH, then Debian's newest. */
export function machinePostgres(user: { uid?: number; gid?: number }): string | undefined {
  const onPath = (process.env['PATH'] ?? '').split(delimiter).map((folder) => resolve(folder));
  const debian = globSync('/usr/lib/postgresql/*/bin').sort().reverse();
  return [...onPath, ...debian].find((folder) => {
    if (!existsSync(join(folder, 'initdb'))) return false;
    const { stdout } = spawnSync(join(folder, 'postgres'), ['--version'], { ...user, cwd: '/' });
    return Number(/\(PostgreSQL\) (\d+)/.exec(String(stdout))?.[1]) >= OLDEST_SUPPORTED;
  });
}
