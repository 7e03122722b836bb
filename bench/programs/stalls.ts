/**
 * Measures how long the largest commands hold a node's event loop. The cases are in
 * test/support/largest. Prints markdown tables for docs/benchmarks.md.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { build, CASES, LARGEST_APPEND, play } from '../../test/support/largest/index.ts';
import type { NamedCase } from '../../test/support/largest/index.ts';
import { atLeast, flag, listOf, optional, positive } from '../flags.ts';
import { MeasuredMachine, type Stall } from '../measure/stalls.ts';
import { refuse, startProgram, temporary } from '../program.ts';
import { REQUEST_CASES } from '../requests/cases.ts';
import { measureRequests } from '../requests/stalls.ts';
import { figure, tableOf } from '../report/table.ts';

/** The manual's bound. A slower machine is judged by its plain append of the largest size. */
const STALL_MS_MAX = 500;

const { messages, share, only } = startProgram('stalls', {
  messages: flag(listOf(atLeast(100)), '100,100000', 'lengths of the conversations'),
  share: flag(positive, '1', 'share of each limit that the commands use'),
  only: optional((text) => new RegExp(text), 'regular expression for the titles of the cases'),
});
const chosen = CASES.filter(({ title }) => only?.test(title) ?? true);
const requests = REQUEST_CASES.filter(({ title }) => only?.test(`request: ${title}`) ?? true);
if (chosen.length + requests.length === 0) refuse('--only matches no case');
const cases = [...new Set([LARGEST_APPEND, ...chosen])];
if (messages.some((length) => length % 4 !== 0)) refuse('--messages must be multiples of 4');
if (share > 1) refuse('--share must be at most 1');

interface Measurement extends Stall {
  readonly one: NamedCase;
  readonly length: number;
}

const mib = (bytes: number): number => bytes / 2 ** 20;
const directory = join(temporary(), 'node');
const measurements: Measurement[] = [];

for (const length of messages) {
  for (const [conversation, itsCases] of Map.groupBy(cases, (one) => one.conversation)) {
    const builder = await MeasuredMachine.open(directory);
    build(conversation, builder, { length, share });
    // After a restart, the rows are in LevelDB's files, and not in its write buffer.
    await builder.close();
    const machine = await MeasuredMachine.open(directory);
    for (const one of itsCases) {
      machine.checkpoint();
      await play(one, machine, { length, share }).catch((cause: unknown) => {
        throw new Error(`${one.title} (${length} messages)`, { cause });
      });
      const { stall } = machine;
      measurements.push({ ...stall, one, length });
      const sizes = `${figure(mib(stall.commandBytes))} MiB, holds ${figure(mib(stall.heldBytes))}`;
      const took = `${figure(stall.cpuMs)} of ${figure(stall.totalMs)} ms`;
      console.error(`${took}, ${sizes}; ${length} messages; ${one.title}`);
      await machine.reset();
    }
    await machine.close();
    rmSync(directory, { recursive: true });
  }
}

function longest(some: readonly Measurement[]): Measurement | undefined {
  return some.toSorted((a, b) => b.cpuMs - a.cpuMs)[0];
}

function rowOf(label: string, some: readonly Measurement[]) {
  const stalls = messages.map((n) => longest(some.filter(({ length }) => length === n))?.cpuMs);
  const { name = '', conversation } = longest(some)?.one ?? {};
  const heldBytes = Math.max(...some.map((one) => one.heldBytes));
  return [label, ...stalls, mib(heldBytes), `${name}; ${conversation?.name}`];
}

const lengths = messages.map((length) => `${length.toLocaleString('en')} messages, ms`);
const byType = Map.groupBy(measurements, ({ one }) => one.type);
const types = [...new Set(cases.map(({ type }) => type))];
const rows = types.map((type) => rowOf(`\`${type}\``, byType.get(type) ?? []));
const head = ['Command', ...lengths, 'Most memory, MiB', 'Its longest case'];
console.log(tableOf(head, [...rows, rowOf('All commands', measurements)]));

const baselineMs = longest(measurements.filter(({ one }) => one === LARGEST_APPEND))?.cpuMs ?? 0;
const over = measurements.filter(({ cpuMs }) => cpuMs > Math.max(STALL_MS_MAX, baselineMs));
console.log(`\nA plain append of the largest size stalls for ${figure(baselineMs)} ms.`);
console.log(`Cases above both that and ${STALL_MS_MAX} ms: ${over.length}`);
for (const { cpuMs, length, one } of over)
  console.log(`- ${figure(cpuMs)} ms; ${length} messages; ${one.title}`);
if (requests.length > 0) await measureRequests(requests, share);
