/**
 * Seed of generated tests, so that a checkout passes always or never. Importing this file fixes it for fast-check.
 * TEST_SEED sets another one; the long runs in test/property pass their own.
 */
import * as fc from 'fast-check';

export const SEED = Number(process.env['TEST_SEED'] ?? 1);
if (!Number.isSafeInteger(SEED))
  throw new Error(`TEST_SEED must be a whole number, not ${process.env['TEST_SEED']}`);

fc.configureGlobal({ seed: SEED });

/** Factor on the number of rounds of the slower generated tests. TEST_ROUNDS sets it. */
export const ROUNDS = Number(process.env['TEST_ROUNDS'] ?? 1);
if (!Number.isSafeInteger(ROUNDS) || ROUNDS < 1)
  throw new Error(`TEST_ROUNDS must be a positive whole number, not ${process.env['TEST_ROUNDS']}`);
