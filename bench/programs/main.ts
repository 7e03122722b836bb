/**
 * `npm run bench`: compares the store with other subjects on this machine, in interleaved runs,
 * and prints medians as markdown. `--help` lists the options; scenarios.ts has the scenarios.
 */
import { writeFileSync } from 'node:fs';
import { Passes } from '../applications/passes.ts';
import { FLAGS, optionsOf } from '../options.ts';
import { checked, startProgram } from '../program.ts';
import { LOAD_COLUMNS } from '../report/columns.ts';
import { comparison, guarantees, sourceLine } from '../report/markdown.ts';
import type { Measurement } from '../runner.ts';

/** Arguments that repeat one scenario of this run. */
function argumentsOf(name: string): string[] {
  const isKept = (arg: string, i: number, args: string[]): boolean =>
    !arg.startsWith('--scenario') && args[i - 1] !== '--scenario';
  return ['--scenario', name, ...process.argv.slice(2).filter(isKept)];
}

const options = checked(() => optionsOf(startProgram('[NAME]', FLAGS)));
const measured: Record<string, Measurement[]> = {};
for (const chosen of options.comparisons) {
  const { name, title } = chosen.scenario;
  const { measurements, participants } = await new Passes({ ...options, ...chosen }).run();
  const source = sourceLine(options.runs, options.seconds, argumentsOf(name));
  console.log(`\n### ${title}\n\n${comparison(measurements, 'Load', LOAD_COLUMNS)}\n`);
  console.log(`${guarantees(participants, 'State of an acknowledged message')}\n\n${source}`);
  // After each scenario, so that an interrupted run keeps its results.
  measured[name] = measurements;
  if (options.out !== undefined) writeFileSync(options.out, JSON.stringify(measured, null, 1));
  if (measurements.some(({ errors }) => errors.length > 0)) process.exitCode = 1;
}
