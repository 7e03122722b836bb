/** The campaign in the fixed set: a node, the power, the network and Postgres fail once each. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Fault } from './faults.ts';
import type { Event } from './journal.ts';
import { runRound } from './round.ts';

test('a round with four faults ends without a violation', async (t) => {
  const faults: Fault[] = ['kill-answering', 'power-all', 'cut', 'failover'];
  // A slow machine may call a failover off.
  const awaits: Event[] = ['failover repaired', 'cold conversation returns'];
  const { journal, report } = await runRound({ seed: 3, minutes: 0.5, faults, awaits }, t.signal);
  t.diagnostic(report);
  assert.equal(journal.violation, null);
  const absent = faults.filter((kind) => !journal.faults.has(kind));
  const missed = awaits.filter((event) => journal.missing.includes(event));
  assert.deepEqual([...absent, ...missed], []);
});
