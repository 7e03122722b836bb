/** The sweep of departures. erasure.long.ts has that of expired contexts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DAY_MS } from '../../src/base/time.ts';
import { decodeCommand, departedHashes } from '../../src/contexts/index.ts';
import { Sweeper } from '../../src/jobs/sweeper.ts';
import { idIn, said, Site } from '../catalog/changes/site.ts';
import { PURGE } from '../contexts/models/restores.ts';
import { SILENT } from '../storage/stores.ts';

test("the hash of a purged context's owner is gone in the sweep after two days", async (t) => {
  const site = await Site.open();
  t.after(() => site.close());
  const context = idIn(0);
  const sweeper = new Sweeper({
    host: { isLeader: (group) => group === 0, status: () => ({ applied: 1 }) },
    storage: site.storage,
    router: {
      hasFormat: () => true,
      propose: async (_group, data) => site.run(context, decodeCommand(data) ?? assert.fail()),
    },
    erasure: { checkReplicas: () => assert.fail() },
    archive: { erase: () => assert.fail(), cleanIndex: () => assert.fail() },
    logger: SILENT,
    now: () => site.now,
  });
  const hashesAfter = async (days: number): Promise<number> => {
    site.now += days * DAY_MS;
    await sweeper.advance();
    return departedHashes(site.machine.rowsOf(context), context).length;
  };
  site.run(context, said('ada'));
  site.run(context, PURGE);
  assert.deepEqual([await hashesAfter(1.9), await hashesAfter(0.7)], [1, 0]);
});
