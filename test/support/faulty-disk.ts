/** Slow or failing disk of a running server, by preloading faulty-disk.c. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { NodeProcess } from './processes.ts';

export interface FaultyDisk {
  /** Environment that loads the fault into a node. */
  env(node: NodeProcess): Record<string, string>;
  /** Every sync of the node's from now on: takes so many milliseconds longer, fails (`eio`), or is as it should be (``). */
  say(node: NodeProcess, sickness: string): Promise<void>;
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
      return { LD_PRELOAD: library, FAULTY_DISK: file(node) };
    },
    say: (node, sickness) => writeFile(file(node), sickness),
  };
}
