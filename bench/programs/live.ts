/**
 * `npm run bench -- live`: whole turns with a streamed answer, on the store and on Redis. Prints
 * markdown for docs/benchmarks.md. Fails unless each reader gets each token once and in order.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Subject } from '../applications/subjects.ts';
import { FLAGS, optionsOf } from '../live/options.ts';
import { CALLS_A_SECOND } from '../live/plain.ts';
import { SPREAD_MS, TOKENS_A_SECOND } from '../live/turn.ts';
import { checked, startProgram } from '../program.ts';
import { BESIDE_COLUMNS, LIVE_COLUMNS } from '../report/columns.ts';
import { comparison, guarantees, progressLine, sourceLine } from '../report/markdown.ts';
import { inOrderOf, Runner, sampled, type Measurement, type Participant } from '../runner.ts';
import { fastpaca } from '../subjects/fastpaca.ts';

/** Largest load of the warm-up. */
const WARM_UP = { answers: 100, tokens: 100 };
/** A load that takes so much longer than its tokens has a reader that never ends. */
const OVERDUE_MS = 300_000;

type Size = Record<'answers' | 'tokens', number>;

const options = checked(() => optionsOf(startProgram('live', FLAGS)));
const { subjects, loads, runs, tokens, nodes, isBeside } = options;
const runner = new Runner({ ...options, store: fastpaca(), env: {} });
/** Processes that make the plain calls of --beside. */
const neighbours = new Map<Participant, Participant>();
let prefixes = 0;

const durationMs = (size: Size): number => SPREAD_MS + (size.tokens * 1000) / TOKENS_A_SECOND;

async function start(subject: Subject): Promise<Participant> {
  const started = await runner.start(subject, { workers: 1, messageBytes: 0 });
  if (typeof started === 'string') throw new Error(started);
  return started;
}

async function answer(participant: Participant, size: Size) {
  const command = { ...size, prefix: `live-${prefixes++}` };
  const load = sampled(participant, () => participant.application.send('answer', command));
  const overdue = sleep(durationMs(size) + OVERDUE_MS, null, { ref: false });
  const result = await Promise.race([load, overdue]);
  if (result !== null) return result;
  throw new Error(`${participant.subject.name} did not end ${size.answers} answers`);
}

async function measure(participant: Participant, size: Size) {
  const neighbour = neighbours.get(participant)?.application;
  if (neighbour === undefined) return answer(participant, size);
  const withPlainCalls = async <T>(work: () => Promise<T>) => {
    await neighbour.send('startPlain', { prefix: `plain-${prefixes++}` });
    return [await work(), await neighbour.send('stopPlain', {})] as const;
  };
  const [, alone] = await withPlainCalls(() => sleep(durationMs(size)));
  const [result, beside] = await withPlainCalls(() => answer(participant, size));
  return { ...result, plain: { alone, beside } };
}

const participants: Participant[] = [];
for (const subject of subjects) {
  const participant = await start(subject);
  participants.push(participant);
  if (isBeside) neighbours.set(participant, await start({ ...subject, program: 'plain' }));
}
for (const participant of participants) {
  const end = performance.now() + options.warmup * 1000;
  while (performance.now() < end) {
    const { subject, errors } = await measure(participant, {
      answers: Math.min(WARM_UP.answers, Math.max(...loads)),
      tokens: Math.min(WARM_UP.tokens, tokens),
    });
    if (errors.length > 0) throw new Error(`${subject} failed in the warm-up: ${errors[0]}`);
  }
}
const columns = isBeside ? BESIDE_COLUMNS : LIVE_COLUMNS;
const measurements: Measurement[] = [];
for (let run = 1; run <= runs; run++) {
  for (const answers of loads) {
    for (const participant of inOrderOf(run, participants)) {
      const load = answers.toLocaleString('en');
      const measurement = { ...(await measure(participant, { answers, tokens })), load, run };
      console.error(progressLine(measurement, columns));
      measurements.push(measurement);
    }
  }
}
await runner.stop();

const facts = [`Nodes: ${nodes}. An answer has ${tokens} tokens, ${TOKENS_A_SECOND} a second.`];
if (isBeside) facts.push(`Plain calls of each kind come up to ${CALLS_A_SECOND} times a second.`);
facts.push(sourceLine(runs, tokens / TOKENS_A_SECOND, ['live', ...process.argv.slice(2)]));
console.log(`${comparison(measurements, 'Answers at once', columns)}\n`);
console.log(`${guarantees(participants, 'Guarantee')}\n\n${facts.join(' ')}`);
if (measurements.some(({ errors }) => errors.length > 0)) process.exitCode = 1;
