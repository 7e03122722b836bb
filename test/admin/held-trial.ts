/**
 * Preloaded into a trial restore, which then never ends by itself. The first IDLE_REMOVALS calls of
 * `rmSync` do nothing and report no error, as when LevelDB renames a file at the same time.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { basename } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const { rmSync } = fs;
const { rename } = fs.promises;
let idleRemovals = Number(process.env['IDLE_REMOVALS']);

fs.rmSync = (path, options) => {
  if (idleRemovals-- <= 0) rmSync(path, options);
};
fs.promises.rename = (from, to) =>
  basename(String(to)) === 'db' ? sleep(600_000) : rename(from, to);
syncBuiltinESMExports();
