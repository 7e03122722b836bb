/**
 * Simulated clusters over many seeds, and the mutants, which the checks must catch. SIM_SEEDS sets the number of seeds,
 * SIM_FROM the first one.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runFarm, violations } from './farm.ts';
import { MUTANTS, type Mutant } from './mutants.ts';
import { READ_CASES } from './read-cases.ts';
import { runSeed } from './run.ts';

const SEEDS = Number(process.env['SIM_SEEDS'] ?? 100);
const FROM = Number(process.env['SIM_FROM'] ?? 1);
const MUTANT_SEEDS = 1000;
/** Where the search begins for mutants that few seeds catch. An outdated entry only costs time. */
const LUCKY_SEEDS: Partial<Record<Mutant, number>> = { 'count-before-sync': 56, 'vote-twice': 126 };
const FAULTS = ['crashes', 'cuts', 'partitions', 'resets', 'jumps', 'transfers', 'wipes', 'rots', 'rollbacks', 'joins', 'drains', 'removals', 'selfRemovals', 'newAddresses', 'halfLinks', 'isolatedLeaders', 'slowParts', 'changes', 'refused', 'dropped', 'duplicated'];

describe('simulated clusters', () => {
  it(`keep every invariant over ${SEEDS} seeds of faults, and converge when the faults stop`, async () => {
    const { findings, seeds, acks, repeated, faults, readCases } = await runFarm({ from: FROM, seeds: SEEDS });
    assert.equal(findings.length, 0, violations(findings));
    assert.equal(seeds, SEEDS);
    // Seeds that do nothing would violate nothing.
    assert.ok(acks > 50 * SEEDS, `only ${acks} proposals were acknowledged`);
    if (SEEDS < 100) return;
    assert.ok(repeated > 0);
    for (const fault of FAULTS) assert.ok((faults[fault] ?? 0) > 0, `no ${fault} happened`);
    for (const name of READ_CASES) assert.ok((readCases[name] ?? 0) > SEEDS, `only ${readCases[name]} reads in the case ${name}`);
  });

  for (const mutant of MUTANTS) {
    it(`violate an invariant with the mutant ${mutant}`, (t) => {
      const seeds = Array.from({ length: MUTANT_SEEDS }, (_, i) => FROM - 1 + (LUCKY_SEEDS[mutant] ?? 1) + i);
      const caught = seeds.find((seed) => runSeed({ seed, mutant }).violation !== null);
      assert.ok(caught !== undefined, `${mutant} was not caught in ${MUTANT_SEEDS} seeds`);
      t.diagnostic(`seed ${caught} catches it`);
    });
  }
});
