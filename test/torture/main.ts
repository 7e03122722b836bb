/** `npm run torture`: one round of the campaign. README.md describes it. */
import { randomInt } from 'node:crypto';
import { Command } from 'commander';
import { FAULTS } from './faults.ts';
import { runRound } from './round.ts';

const program = new Command('npm run torture --')
  .option('--minutes <number>', 'time of load and faults', '2')
  .option('--seed <digits>', 'chooses nodes, faults and operations', String(randomInt(1_000_000)))
  .option('--faults <kinds>', 'comma-separated', FAULTS.join());
const given = program.parse().opts<{ minutes: string; seed: string; faults: string }>();
const refuse = (problem: string): never => program.error(problem, { exitCode: 2 });
const [minutes, seed] = [Number(given.minutes), Number(given.seed)];
if (!(minutes >= 0)) refuse(`--minutes must be a number from 0 on, not ${given.minutes}`);
if (!/^\d{1,6}$/.test(given.seed)) refuse(`--seed must have 1 to 6 digits, not ${given.seed}`);
const faultOf = (name: string) =>
  FAULTS.find((kind) => kind === name) ?? refuse(`'${name}' is none of ${FAULTS.join(', ')}`);
const faults = given.faults.split(',').map(faultOf);

const interrupted = new AbortController();
for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => interrupted.abort());
console.error(`Running seed ${seed} for ${minutes} minutes`);
const { journal, report } = await runRound({ seed, minutes, faults }, interrupted.signal);
console.log(report);
process.exitCode = journal.violation === null ? 0 : 1;
