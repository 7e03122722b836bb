/** Slow or failing disk of a running server, and its loss of power, by preloading faulty-disk.c. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { readdir, readFile, stat, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { NodeProcess } from '../processes.ts';

export interface FaultyDisk {
  /** Environment that loads the fault into a node. */
  env(node: NodeProcess): Record<string, string>;
  /** Every sync of the node's from now on: takes so many milliseconds longer, fails (`eio`), or is as it should be (``). */
  say(node: NodeProcess, sickness: string): Promise<void>;
  /** Power loss of a killed node: LevelDB's files, which only grow, lose all that was written after their last sync. */
  dropUnsynced(node: NodeProcess): Promise<void>;
}

/** Builds `name`.c of this folder into `dir` for LD_PRELOAD. Needs Linux and a C compiler. */
export async function buildPreload(dir: string, name: string): Promise<string> {
  const library = join(dir, `${name}.so`);
  await promisify(execFile)('cc', ['-shared', '-fPIC', '-O1', '-o', library, join(import.meta.dirname, `${name}.c`), '-ldl']);
  return library;
}

export async function buildFaultyDisk(dir: string): Promise<FaultyDisk> {
  const library = await buildPreload(dir, 'faulty-disk');
  const file = (node: NodeProcess) => `${node.dir}.sickness`;
  return {
    env(node) {
      writeFileSync(file(node), '');
      return { LD_PRELOAD: library, FAULTY_DISK: file(node), SYNCED_SIZES: `${node.dir}.synced` };
    },
    say: (node, sickness) => writeFile(file(node), sickness),
    async dropUnsynced(node) {
      const lines = (await readFile(`${node.dir}.synced`, 'utf8')).matchAll(/^(\d+) (\d+) .*\/(.+)$/gm);
      // Folders are renamed, and both inodes and names are used again.
      const synced = new Map(Array.from(lines, ([, size, inode, name]) => [`${inode} ${name}`, Number(size)]));
      for (const name of await readdir(join(node.dir, 'db'))) {
        const path = join(node.dir, 'db', name);
        const { ino, size } = await stat(path);
        if (/^MANIFEST|\.(log|ldb)$/.test(name)) await truncate(path, Math.min(synced.get(`${ino} ${name}`) ?? 0, size));
      }
    },
  };
}
