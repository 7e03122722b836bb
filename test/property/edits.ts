/**
 * Long run of the mixed operations in test/contexts/edits.test.ts:
 *
 *   npm run property -- edits [--operations 1000000] [--seed N]
 *
 * Prints what it did. Stops at the first difference and prints the shortest conversation that shows it, and the seed that repeats
 * it. Exit code 0 only if there was none.
 */
import * as fc from 'fast-check';
import { conversations, converse } from '../contexts/models/conversation.ts';
import { inBatches } from './batches.ts';

/** Conversations run from one seed. */
const BATCH = 25;

const counts = new Map<string, number>();
const done = (): number => [...counts.values()].reduce((sum, count) => sum + count, 0);

await inBatches('operations', async (seed) => {
  const before = done();
  await fc.assert(fc.property(conversations, fc.nat(300), (steps, budget) => converse(steps, budget, counts)), { numRuns: BATCH, seed });
  return done() - before;
});
console.log([...counts].map(([type, count]) => `${type} ${count}`).join(', '));
