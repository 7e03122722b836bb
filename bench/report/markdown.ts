/** Tables and progress lines of a comparison. */
import { cpus, release, totalmem } from 'node:os';
import type { Measurement, Participant } from '../runner.ts';
import type { Column } from './columns.ts';
import { median, rowsOf, valuesOf } from './summary.ts';
import { figure, tableOf } from './table.ts';

export function comparison(
  all: readonly Measurement[],
  loadHead: string,
  columns: readonly Column[],
): string {
  const shown = columns.filter(([, field]) => valuesOf(field, all).length > 0);
  const rows = rowsOf(all).map((runs, i, others) => {
    const [{ load, subject }] = runs;
    const failed = runs.filter(({ errors }) => errors.length > 0).length;
    const cells = shown.map(([, field, show]) => {
      const values = valuesOf(field, runs, all);
      return show && values.length > 0 ? show(values) : figure(median(values));
    });
    const name = failed === 0 ? subject : `${subject}: failed in ${failed} of ${runs.length} runs`;
    return [others[i - 1]?.[0].load === load ? '' : load, name, ...cells];
  });
  return tableOf([loadHead, 'Subject', ...shown.map(([head]) => head)], rows, 2);
}

export function progressLine(one: Measurement, columns: readonly Column[]): string {
  const facts = columns.flatMap(([head, field]) => {
    const value = field(one, undefined);
    return value == null ? [] : [`${head}: ${figure(value)}`];
  });
  if (one.errors.length > 0) facts.push(`FAILED ${one.errors.length} times: ${one.errors[0]}`);
  return `Run ${one.run}, ${one.load}, ${one.subject}. ${facts.join('; ')}`;
}

export function guarantees(participants: readonly Participant[], head: string): string {
  const rows = participants.map(({ subject, guarantee }) => [subject.name, guarantee]);
  return tableOf(['Subject', head], rows, 2);
}

export function dayAndMachine(): string {
  return [
    new Date().toISOString().slice(0, 10),
    `${cpus().length} cores (${cpus()[0]?.model.trim() ?? 'unknown'})`,
    `${Math.round(totalmem() / 2 ** 30)} GiB`,
    `Linux ${release()}`,
    `Node ${process.versions.node}`,
  ].join(', ');
}

/** Day, machine and command of a table. */
export function sourceLine(runs: number, seconds: number, args: readonly string[]): string {
  const method = `medians of ${runs} ${runs === 1 ? 'run' : 'runs'} of ${seconds} s`;
  return `${dayAndMachine()}; ${method}. \`npm run bench -- ${args.join(' ')}\``;
}
