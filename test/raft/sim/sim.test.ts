/** Simulated clusters over a few seeds. sim.long.ts runs many, and every mutant. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runFarm, violations } from './farm.ts';

const SEEDS = 10;

test(`simulated clusters keep every invariant over ${SEEDS} seeds of faults`, async () => {
  const { findings, acks } = await runFarm({ from: 1, seeds: SEEDS });
  assert.equal(findings.length, 0, violations(findings));
  assert.ok(acks > 50 * SEEDS, `only ${acks} proposals were acknowledged`);
});
