/**
 * Seed of generated tests, so that a checkout passes always or never. Importing this file fixes it for fast-check.
 * TEST_SEED sets another one; the long runs in test/property pass their own.
 */
import fc from 'fast-check';

export const SEED = Number(process.env['TEST_SEED'] ?? 1);
if (!Number.isSafeInteger(SEED))
  throw new Error(`TEST_SEED must be a whole number, not ${process.env['TEST_SEED']}`);

fc.configureGlobal({ seed: SEED });

/** Rounds of a generated test that both tiers run: a file *.long.ts imports its *.test.ts. */
export const rounds = (short: number, long: number): number =>
  process.argv[1]?.endsWith('.long.ts') ? long : short;
