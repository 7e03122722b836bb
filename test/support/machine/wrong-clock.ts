/** Clock jumps of a running server, by preloading wrong-clock.c. */
import { writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { NodeProcess } from '../processes.ts';
import { buildPreload } from './faulty-disk.ts';

export interface WrongClock {
  /** Environment that changes the clock of a node. */
  env(node: NodeProcess): Record<string, string>;
  /** The clock of the node's machine is off by so many seconds from now on. */
  jump(node: NodeProcess, seconds: number): Promise<void>;
}

export async function buildWrongClock(dir: string): Promise<WrongClock> {
  const library = await buildPreload(dir, 'wrong-clock');
  const file = (node: NodeProcess) => `${node.dir}.clock`;
  return {
    env(node) {
      writeFileSync(file(node), Buffer.alloc(8));
      return { LD_PRELOAD: library, WRONG_CLOCK: file(node) };
    },
    async jump(node, seconds) {
      // Written in place: the server has mapped the file.
      const clock = await open(file(node), 'r+');
      await clock.write(new Uint8Array(BigInt64Array.of(BigInt(seconds)).buffer), 0, 8, 0);
      await clock.close();
    },
  };
}
