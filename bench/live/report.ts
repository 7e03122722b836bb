/** Progress lines and markdown tables of `live`. */
import { figure, table } from '../report/markdown.ts';
import { median } from '../report/summary.ts';
import type { Options } from './options.ts';
import type { Subject } from './subjects.ts';
import type { LoadResult, PlainResult } from './types.ts';

export interface Measurement extends LoadResult {
  readonly subject: Subject;
  readonly answers: number;
  readonly run: number;
  /** null where the system has no /proc. */
  readonly serverSeconds: number | null;
  /** CPU time of the other subjects' servers meanwhile. It counts for no subject. */
  readonly idleSeconds: number | null;
  readonly plain?: { readonly alone: PlainResult; readonly beside: PlainResult };
}

type Figure = number | null | undefined;
type Column = readonly [head: string, of: (one: Measurement) => Figure];

const divide = (a: Figure, b: Figure): number | null => (a == null || !b ? null : a / b);
const cpuInAll = (one: Measurement | undefined): Figure =>
  one?.serverSeconds == null ? null : one.serverSeconds + one.cpuSeconds;

const WAITS: readonly Column[] = [
  ['Token to reader, p50 ms', ({ reader }) => reader?.p50],
  ['p99', ({ reader }) => reader?.p99],
  ['To the page, p99', ({ page }) => page?.p99],
  ['Seconds', ({ seconds }) => seconds],
];

function cpuColumns(all: readonly Measurement[]): Column[] {
  const counterpartOf = ({ subject, answers, run }: Measurement): Measurement | undefined =>
    all.find(
      (other) =>
        other.subject.name === subject.counterpart &&
        other.answers === answers &&
        other.run === run &&
        other.errors.length === 0,
    );
  return [
    ['Cores of the servers', (one) => divide(one.serverSeconds, one.seconds)],
    ['Cores in all', (one) => divide(cpuInAll(one), one.seconds)],
    // By CPU time, because a subject that falls behind spreads its work over more seconds.
    ['CPU in all, against Redis', (one) => divide(cpuInAll(one), cpuInAll(counterpartOf(one)))],
  ];
}

function plainColumns(call: keyof PlainResult, title: string): Column[] {
  return [
    [`${title} alone, p99 ms`, ({ plain }) => plain?.alone[call]],
    ['Beside', ({ plain }) => plain?.beside[call]],
    ['Ratio', ({ plain }) => divide(plain?.beside[call], plain?.alone[call])],
  ];
}

/** Plain calls use the servers too, so a run with them has no CPU figures. */
function columnsOf(all: readonly Measurement[]): Column[] {
  const columns = all.some(({ plain }) => plain)
    ? [...plainColumns('append', 'Appends'), ...plainColumns('window', 'Window reads')]
    : cpuColumns(all);
  return [...columns, ...WAITS].filter(([, of]) => all.some((one) => of(one) != null));
}

export function progressLine(one: Measurement): string {
  const figures = columnsOf([one]).map(
    ([head, of]) => `${head.toLowerCase()} ${figure(of(one) ?? null)}`,
  );
  if (one.idleSeconds !== null)
    figures.push(`cores of idle servers ${figure(one.idleSeconds / one.seconds)}`);
  if (one.errors.length > 0) figures.push(`FAILED in ${one.errors.length} turns: ${one.errors[0]}`);
  return `run ${one.run}, ${one.answers} answers, ${one.subject.name}: ${figures.join('; ')}`;
}

/** One table for each pair of subjects. A row with a failed run shows no figures. */
export function tables(
  all: readonly Measurement[],
  { answers, subjects }: Pick<Options, 'answers' | 'subjects'>,
): string[] {
  const pairs = Map.groupBy(subjects, ({ name, counterpart }) => counterpart ?? name);
  return [...pairs.values()].map((pair) => {
    const measured = all.filter(({ subject }) => pair.includes(subject));
    const columns = columnsOf(measured);
    const row = (load: number, subject: Subject): string[] => {
      const runs = measured.filter((one) => one.subject === subject && one.answers === load);
      const failed = runs.filter(({ errors }) => errors.length > 0).length;
      const name =
        subject.name + (failed > 0 ? `: failed in ${failed} of ${runs.length} runs` : '');
      const cells = columns.map(([, of]) =>
        failed > 0 ? null : median(runs.map((one) => of(one) ?? null)),
      );
      return [subject === pair[0] ? load.toLocaleString('en') : '', name, ...cells.map(figure)];
    };
    return table(
      ['Answers at once', 'Subject', ...columns.map(([head]) => head)],
      answers.flatMap((load) => pair.map((subject) => row(load, subject))),
    );
  });
}
