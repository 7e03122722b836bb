/** The source of the released version, from the history of this repository. */
import { execFileSync, spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { SERVED_FORMAT_MIN } from '../../src/contexts/index.ts';
import { ROOT, SERVER_FLAGS } from './programs.ts';
import RELEASES from './releases.json' with { type: 'json' };
import { sharedFolder } from './shared-folders.ts';

/** The commit of each release, by its command format. */
export { RELEASES };
/** The release at which a rolling upgrade begins. */
export const PREVIOUS_RELEASE = RELEASES[SERVED_FORMAT_MIN];

/**
 * A folder with these paths of the release and today's packages. Tests share it, and with it
 * their compile cache, so none may change it.
 * @fastify/rate-limit is among the devDependencies only because releases import it.
 */
export function checkOutRelease(paths: readonly string[], release = RELEASES[1]): string {
  if (spawnSync('git', ['cat-file', '-e', release], { cwd: ROOT }).status !== 0) {
    throw new Error(`this clone lacks the released commit ${release}: run git fetch --unshallow`);
  }
  return sharedFolder(`released-${release}-${hash('sha1', paths.join()).slice(0, 8)}`, (dir) => {
    const tar = join(dir, 'source.tar');
    execFileSync('git', ['archive', '-o', tar, release, 'package.json', ...paths], { cwd: ROOT });
    execFileSync('tar', ['-xf', tar, '-C', dir]);
    symlinkSync(join(ROOT, 'node_modules'), join(dir, 'node_modules'));
  });
}

/** The main file of a release's server, for `NodeProcess.start`. */
export function releasedServer(release: string): string {
  const paths = ['src', 'raft', 'archiver', 'console', 'cli', 'sdk'];
  const folder = checkOutRelease(paths, release);
  // A release writes its compile cache only at a clean exit, and tests kill their nodes.
  sharedFolder(`compiled-${release}`, () => {
    execFileSync(process.execPath, [...SERVER_FLAGS, join(folder, 'src/node.ts')]);
  });
  return join(folder, 'src/main.ts');
}
