/**
 * Long run of the properties in test/contexts/properties.long.ts and history.long.ts.
 *
 *   npm run property -- windows [--cases 1000000] [--seed N]
 *
 * A case is one window checked. A failure prints the smallest history that
 * shows it and the seed that repeats it. Exit code 0 only if every window was right.
 */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { MemoryRows, policy, put } from '../support/contexts-fixture.ts';
import { checkHistory, commands, replay } from '../contexts/models/windows.ts';
import type { Command } from '../../src/contexts/index.ts';
import { inBatches } from './batches.ts';

/** Histories run from one seed. */
const BATCH = 25;

/** Applies the commands once more, from copies: a second replica. */
function assertReplicasAgree(given: readonly Command[], first: MemoryRows): void {
  const second = new MemoryRows();
  for (const command of [put({ tokenBudget: 300, policy: policy({ limit: 12 }) }), ...given]) second.run(structuredClone(command));
  assert.deepEqual(second.stored, first.stored);
}

await inBatches('cases', async (seed) => {
  let windows = 0;
  await fc.assert(
    fc.property(commands, fc.nat(300), (given, budget) => {
      const rows = replay(given, budget);
      windows += rows.windows + checkHistory(given, budget).windows;
      assertReplicasAgree(given, rows);
    }),
    { numRuns: BATCH, seed },
  );
  return windows;
});
