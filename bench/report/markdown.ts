/** Tables and progress lines of a comparison. */
import { cpus, release, totalmem } from 'node:os';
import type { Measurement, Participant } from '../runner.ts';
import type { Column } from './columns.ts';
import { median, rowsOf, valuesOf } from './summary.ts';

const NONE = '–';

/** Three digits that matter; whole numbers from 100 on. */
export function figure(value: number | null): string {
  if (value === null) return NONE;
  if (value >= 100) return Math.round(value).toLocaleString('en');
  return value.toFixed(value >= 10 ? 1 : value >= 1 ? 2 : 3);
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  return [head, head.map((_, i) => (i < 2 ? '--' : '--:')), ...rows].map(line).join('\n');
}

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
  return table([loadHead, 'Subject', ...shown.map(([head]) => head)], rows);
}

export function progressLine(one: Measurement, columns: readonly Column[]): string {
  const facts = columns.flatMap(([head, field, show]) => {
    const value = show ? null : field(one, undefined);
    return value == null ? [] : [`${head}: ${figure(value)}`];
  });
  if (one.errors.length > 0) facts.push(`FAILED ${one.errors.length} times: ${one.errors[0]}`);
  return `Run ${one.run}, ${one.load}, ${one.subject}. ${facts.join('; ')}`;
}

export function guarantees(participants: readonly Participant[], head: string): string {
  const rows = participants.map(({ subject, guarantee }) => [subject.name, guarantee]);
  return table(['Subject', head], rows);
}

/** Day, machine and command of a table. */
export function sourceLine(runs: number, seconds: number, args: readonly string[]): string {
  const facts = [
    new Date().toISOString().slice(0, 10),
    `${cpus().length} cores (${cpus()[0]?.model.trim() ?? 'unknown'})`,
    `${Math.round(totalmem() / 2 ** 30)} GiB`,
    `Linux ${release()}`,
    `Node ${process.versions.node}`,
  ];
  const method = `medians of ${runs} ${runs === 1 ? 'run' : 'runs'} of ${seconds} s`;
  return `${facts.join(', ')}; ${method}. \`npm run bench -- ${args.join(' ')}\``;
}
