/**
 * `npm run test:faults -- [NAME...]`: plants each fault in a process of its own, and runs its test.
 * A fault is caught only if that test passes without the fault and fails with it. So a fault that
 * keeps a module from loading is not caught.
 */
import { join } from 'node:path';
import { run } from 'node:test';
import { ROOT } from '../support/programs.ts';
import { FAULTS, occurrences, type Fault } from './faults.ts';

const TIMEOUT_MS = 120_000;

function faultNamed(name: string): Fault {
  const fault = FAULTS[name];
  if (fault !== undefined) return fault;
  console.error(`There is no fault "${name}". The faults: ${Object.keys(FAULTS).join(', ')}`);
  process.exit(2);
}

/** Runs the tests of these faults. The result tells for each test that has ended whether it passed. */
async function runTests(faults: readonly Fault[], execArgv: string[] = []) {
  const passed = new Map<string, boolean>();
  const events = run({
    files: [...new Set(faults.map(({ file }) => join(ROOT, file)))],
    testNamePatterns: faults.map(({ test }) => `^${test.replaceAll(/[^\w ]/g, '\\$&')}$`),
    execArgv,
    timeout: TIMEOUT_MS,
    forceExit: true,
  });
  for await (const { type, data } of events) {
    // Several suites may have a test of one name.
    if (type === 'test:pass' && !passed.has(data.name)) passed.set(data.name, true);
    if (type === 'test:fail') passed.set(data.name, false);
  }
  return passed;
}

/** Null if the fault is caught. `sound`: the results without any fault. */
async function problemOf(name: string, sound: Map<string, boolean>): Promise<string | null> {
  const fault = faultNamed(name);
  const count = occurrences(fault);
  if (count !== 1) return `its text occurs ${count} times in ${fault.source}`;
  const test = `"${fault.test}" of ${fault.file}`;
  if (sound.get(fault.test) !== true) return `${test} does not pass without the fault`;
  const plant = new URL(`plant.ts?${name}`, import.meta.url).href;
  const passed = (await runTests([fault], [`--import=${plant}`])).get(fault.test);
  if (passed === undefined) return `${test} did not run to its end`;
  return passed ? `it survives ${test}` : null;
}

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(FAULTS);
const sound = await runTests(names.map(faultNamed));
for (const name of names) {
  const problem = await problemOf(name, sound);
  console.log(problem === null ? `caught ${name}` : `FAILED ${name}: ${problem}`);
  if (problem !== null) process.exitCode = 1;
}
