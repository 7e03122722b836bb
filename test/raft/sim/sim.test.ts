/** Simulated clusters over a few seeds. sim.long.ts runs many, and every mutant. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runFarm, violations } from './farm.ts';
import { READ_CASES } from './read-cases.ts';

const SEEDS = 10;

test(`simulated clusters keep every invariant over ${SEEDS} seeds of faults`, async () => {
  const { findings, acks, readCases } = await runFarm({ from: 1, seeds: SEEDS });
  assert.equal(findings.length, 0, violations(findings));
  assert.ok(acks > 50 * SEEDS, `only ${acks} proposals were acknowledged`);
  for (const name of READ_CASES) assert.ok((readCases[name] ?? 0) > 0, `no read in the case ${name}`);
});
