/**
 * Long run of the properties in test/providers/properties.long.ts:
 *
 *   npm run property -- providers [--windows 1000000] [--seed N]
 *
 * Prints what it did; a failure prints the smallest history that shows it and the seed that repeats it. Exit code 0
 * only if every rendering was valid.
 */
import * as fc from 'fast-check';
import { MemoryRows } from '../support/contexts-fixture.ts';
import { anyHistory } from '../providers/histories.ts';
import { RULES, requestOf } from '../providers/rules/index.ts';
import { PROVIDERS, renderFor } from '../../src/providers/provider-formats.ts';
import { inBatches } from './batches.ts';

const BATCH = 200;

await inBatches('windows', async (seed) => {
  let windows = 0;
  await fc.assert(
    fc.property(anyHistory, fc.nat(400), (history, budget) => {
      const rows = new MemoryRows();
      for (const command of history) {
        rows.run(command);
        for (const view of [rows.window(null, true), rows.window(budget)]) {
          if (!view.overBudget && view.usedTokens > Math.max(budget, view.tokenBudget)) throw new Error(`${view.usedTokens} tokens and not flagged over_budget`);
          for (const provider of PROVIDERS) RULES[provider](requestOf(renderFor(provider, view.elements)));
          windows += PROVIDERS.length;
        }
      }
    }),
    { numRuns: BATCH, seed },
  );
  return windows;
});
