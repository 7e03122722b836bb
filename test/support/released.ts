/** The source of the released version, from the history of this repository. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SERVED_FORMAT_MIN } from '../../src/contexts/index.ts';
import RELEASES from './releases.json' with { type: 'json' };

/** The commit of each release, by its command format. */
export { RELEASES };
/** The release at which a rolling upgrade begins. */
export const PREVIOUS_RELEASE = RELEASES[SERVED_FORMAT_MIN];
const ROOT = join(import.meta.dirname, '../..');

/**
 * A folder with these paths of the release and today's packages, until this process ends.
 * @fastify/rate-limit is among the devDependencies only because releases import it.
 */
export function checkOutRelease(paths: readonly string[], release = RELEASES[1]): string {
  if (spawnSync('git', ['cat-file', '-e', release], { cwd: ROOT }).status !== 0) {
    throw new Error(`this clone lacks the released commit ${release}: run git fetch --unshallow`);
  }
  const dir = mkdtempSync(join(tmpdir(), 'fastpaca-released-'));
  process.once('exit', () => rmSync(dir, { recursive: true, force: true }));
  const tar = join(dir, 'source.tar');
  execFileSync('git', ['archive', '-o', tar, release, 'package.json', ...paths], { cwd: ROOT });
  execFileSync('tar', ['-xf', tar, '-C', dir]);
  symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));
  return dir;
}

/** The main file of a release's server, for `NodeProcess.start`. */
export function releasedServer(release: string): string {
  const paths = ['src', 'raft', 'archiver', 'console', 'cli', 'sdk'];
  return join(checkOutRelease(paths, release), 'src/main.ts');
}
