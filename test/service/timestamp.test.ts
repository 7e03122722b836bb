/** Times in answers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { timestamp } from '../../src/queries/render.ts';
import '../support/seed.ts';

test('a timestamp is what toISOString gives', async () => {
  const times = fc.oneof(
    fc.date({ noInvalidDate: true }).map(Number),
    fc.maxSafeNat().map((n) => n % 4e12),
  );
  await fc.assert(
    fc.property(times, (ms) => assert.equal(timestamp(ms), new Date(ms).toISOString())),
    { numRuns: 2000 },
  );
});
