/**
 * Long run of the mixed operations in test/contexts/edits.test.ts:
 *
 *   npm run property -- edits [--operations 1000000] [--seed N]
 *
 * Prints what it did. Stops at the first difference and prints the shortest conversation that shows it, and the seed that repeats
 * it. Exit code 0 only if there was none.
 */
import { parseArgs } from 'node:util';
import fc from 'fast-check';
import { conversations, converse } from '../contexts/models/conversation.ts';

/** Conversations run from one seed. */
const BATCH = 25;
const REPORT_MS = 30_000;

const { values } = parseArgs({ options: { operations: { type: 'string', default: '1000000' }, seed: { type: 'string' } } });
const wanted = Number(values.operations);
const first = values.seed === undefined ? Date.now() % 0x3fff_ffff : Number(values.seed);
if (!Number.isSafeInteger(wanted) || !Number.isSafeInteger(first)) throw new Error('--operations and --seed are whole numbers');
const began = performance.now();
const counts = new Map<string, number>();
let seed = first;
let conversed = 0;

function done(): number {
  return [...counts.values()].reduce((sum, count) => sum + count, 0);
}

function line(): string {
  const kinds = [...counts].sort(([, a], [, b]) => b - a).map(([type, count]) => `${type} ${count}`);
  return `${done()} operations in ${conversed} conversations, seeds ${first} to ${seed - 1}, ${((performance.now() - began) / 1000).toFixed(0)} s: ${kinds.join(', ')}`;
}

console.log(`seed ${first}, ${wanted} operations`);
for (let reportAt = began + REPORT_MS; done() < wanted; seed++) {
  const before = done();
  try {
    await fc.assert(fc.asyncProperty(conversations, fc.nat(300), (steps, budget) => converse(steps, budget, counts)), { numRuns: BATCH, seed });
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
    if (error instanceof Error && error.cause instanceof Error) console.error(error.cause.message);
    console.error(`a difference after ${before} operations; repeat it: npm run property -- edits --operations 1 --seed ${seed}`);
    process.exit(1);
  }
  conversed += BATCH;
  if (performance.now() < reportAt) continue;
  console.log(line());
  reportAt = performance.now() + REPORT_MS;
}
console.log(`${line()}\nno difference`);
