/**
 * `npm run bench -- live`: whole turns with a streamed answer, on the store and on Redis. Prints
 * markdown for docs/benchmarks.md. Fails unless each reader gets each token once and in order.
 */
import { tmpdir } from 'node:os';
import { parseOptions, USAGE, type Options } from './live/options.ts';
import { CALLS_A_SECOND } from './live/plain.ts';
import { tables } from './live/report.ts';
import { Runner } from './live/runner.ts';
import { TOKENS_A_SECOND } from './live/turn.ts';
import { isInMemory } from './measure/proc.ts';
import { table } from './report/markdown.ts';
import { machineName } from './report/results.ts';

function optionsOrExit(args: string[]): Options {
  if (args.includes('--help')) {
    console.log(USAGE);
    process.exit(0);
  }
  try {
    return parseOptions(args);
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`);
    process.exit(2);
  }
}

const args = process.argv.slice(2);
const options = optionsOrExit(args);
if (isInMemory(tmpdir()))
  console.error(`warning: ${tmpdir()} is in memory, where syncing is free; set TMPDIR`);
// Each server, directory and application has an exit listener, which a signal alone would skip.
process.setMaxListeners(100);
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));

const runner = new Runner(options);
const measurements = await runner.run();
const { subjects, tokens, nodes, runs, isBeside } = options;
const facts = [
  `An answer has ${tokens} tokens, ${TOKENS_A_SECOND} a second.`,
  ...(isBeside
    ? [`Another process makes up to ${CALLS_A_SECOND} plain calls of each kind a second.`]
    : []),
  `${new Date().toISOString().slice(0, 10)}, ${machineName()}.`,
  `Servers: ${runner.versions.join(', ')}; nodes: ${nodes}; runs: ${runs} (medians).`,
  `\`npm run bench -- ${['live', ...args].join(' ')}\``,
];
const guarantees = table(
  ['Subject', 'Guarantee'],
  subjects.map(({ name, guarantee }) => [name, guarantee]),
);
console.log([...tables(measurements, options), guarantees, facts.join(' ')].join('\n\n'));
if (measurements.some(({ errors }) => errors.length > 0)) process.exitCode = 1;
