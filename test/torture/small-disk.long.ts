/** A round of the campaign whose only fault is a small disk: once, or for some minutes in a soak. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ROUNDS } from '../support/seed.ts';
import { runRound } from './round.ts';

test('a disk that shrinks under writes and erasures never runs full', async (t) => {
  const round = { seed: 3, minutes: (ROUNDS - 1) / 4, faults: ['small-disk' as const], awaits: [] };
  const { journal, report } = await runRound(round, t.signal);
  t.diagnostic(report);
  assert.equal(journal.violation, null);
  assert.ok(journal.faults.has('small-disk'));
});
