/** Conversations cool in time while writes fill real, small volumes. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import type { NodeProcess } from '../support/processes.ts';
import { FILE_BYTES, MIB, startSite } from './small-volumes.ts';

const VOLUMES = Number(process.env['TEST_VOLUMES'] ?? 1.1);

function writtenBytes({ pid }: NodeProcess): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'latin1'))?.[1]);
}

test(`three nodes take ${VOLUMES} times the size of a volume, and refuse no write`, async (t) => {
  const site = await startSite(t, { volumeMib: 144, softMib: 2, hardMib: 1, ballastMib: 0 });
  const perHour = 8;
  const hours = Math.ceil((VOLUMES * site.volumeBytes) / FILE_BYTES / perHour);
  for (let hour = 0; hour < hours; hour++) {
    await site.write(perHour);
    await site.passMinutes(60);
    // In a real hour, the nodes would have freed most of their 64 MiB for compactions.
    await site.untilFree(60 * MIB);
  }
  const count = hours * perHour;
  const hotShare = ((count - (await site.cold()).length) * FILE_BYTES) / site.volumeBytes;
  const amplification = writtenBytes(site.cluster.node(0)) / (count * FILE_BYTES);
  t.diagnostic(JSON.stringify({ count, hotShare, amplification }));
  assert.ok(hotShare > 0.2, `hot conversations fill only ${hotShare} of a volume`);
  await site.readBack();
});
