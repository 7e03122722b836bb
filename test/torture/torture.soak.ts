/** A round of the campaign that goes on until everything has occurred. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FAULTS, faultsFor } from './faults.ts';
import { REQUIRED } from './journal.ts';
import { runRound } from './round.ts';

test('a round with every fault, operation and check ends without a violation', async (t) => {
  // The small disk takes long, and has a round of its own.
  const kinds = FAULTS.filter((kind) => kind !== 'small-disk');
  // This seed has three nodes.
  const round = { seed: 3, minutes: 2, awaits: REQUIRED, faults: faultsFor(3, kinds) };
  const { journal, report } = await runRound(round, t.signal);
  t.diagnostic(report);
  assert.equal(journal.violation, null);
  const absent = round.faults.filter((kind) => !journal.faults.has(kind));
  assert.deepEqual([...absent, ...journal.missing], []);
});
