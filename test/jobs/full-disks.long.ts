/** The archive frees real volumes that another program has filled. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { SmallDisk } from '../support/machine/small-disk.ts';
import { call, until, type NodeProcess } from '../support/processes.ts';
import { MIB, startSite } from './small-volumes.ts';

/**
 * LevelDB may begin a compaction of 25 MiB before a node has measured its disk. With less space
 * below the hard limit, that compaction would end the process.
 */
const HARD_MIB = 28;

/** Takes the space in one step, and never that of the ballast which a halting node releases. */
async function leaveFree(disk: SmallDisk, bytes: number): Promise<void> {
  const length = Math.floor((await disk.freeBytes()) - bytes);
  if (length <= 0 || !existsSync(join(disk.dir, 'ballast'))) return;
  execFileSync('fallocate', ['--length', `${length}`, join(disk.dir, `filler-${randomUUID()}`)]);
}

/** A compaction that ends before the node has measured its disk frees space, so this fills again. */
function fillUntilHalted(node: NodeProcess, disk: SmallDisk): Promise<void> {
  const hasHalted = async (): Promise<boolean> => {
    await leaveFree(disk, (HARD_MIB - 1) * MIB);
    return (await node.log()).includes('"disk_full"');
  };
  const state = async () => `${await disk.freeBytes()} bytes are free\n${await node.logTail()}`;
  return until(`${node.name} to halt`, hasHalted, undefined, state);
}

test('full disks free themselves', async (t) => {
  const sizes = { volumeMib: 320, softMib: 56, hardMib: HARD_MIB, ballastMib: 24 };
  const site = await startSite(t, sizes);
  const { cluster, postgres, disks, volumeBytes } = site;
  await site.write(100);
  await site.untilQuiet();

  await t.test('nothing cools within an hour of a write', async () => {
    await site.passMinutes(50);
    await leaveFree(disks[2] as SmallDisk, volumeBytes / 4 - 8 * MIB);
    await site.untilQuiet();
    assert.deepEqual(await site.cold(), []);
  });

  await t.test('one short disk cools the oldest conversations of other leaders too', async () => {
    await site.passMinutes(11);
    await until('a conversation to cool', async () => (await site.cold()).length > 0);
    await site.untilFree(volumeBytes / 4);
    await site.untilQuiet();
    const cold = await site.cold();
    t.diagnostic(`cold: ${cold.join(' ')}`);
    assert.ok(cold.length <= 70, `too many have cooled: ${cold.join(' ')}`);
    // Each leader takes its own oldest, so one with few conversations reaches younger ones.
    assert.deepEqual(cold.slice(0, 10), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    const leaders = await Promise.all(cold.map((n) => cluster.leaderOf(`${n}`)));
    assert.ok(leaders.some((leader) => leader !== cluster.node(2)));
  });

  await t.test('nodes at the hard limit return with Postgres', async () => {
    await postgres.stop('fast');
    await Promise.all(disks.map((disk, i) => fillUntilHalted(cluster.node(i), disk)));
    await postgres.run();
    // The others may get enough space from the garbage that they still have.
    await until('the third node to resume', async () =>
      (await cluster.node(2).log()).includes('the archive can take conversations'),
    );
    await cluster.ready();
    await site.untilFree(62 * MIB);
    await site.untilQuiet();
    await cluster.ready();
    await until('writes to be taken', async () => {
      const { text } = await call(`${cluster.node(0).url}/v1/cluster`);
      const nodes: { disk?: { state: string } }[] = JSON.parse(text).nodes;
      return nodes.every(({ disk }) => disk?.state === 'ok');
    });
    await site.write(3);
    await site.readBack();
  });
});
