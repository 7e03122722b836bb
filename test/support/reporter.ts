/**
 * Test reporter: a line per file with its duration, the slowest files, and coverage by module where it is measured. A failure is printed at
 * once, as the run may be cut off, and again at the end with the output of its file. A skipped test fails the run, and so does a file that ends early.
 */
import { relative, resolve } from 'node:path';
import type { TestEvent } from 'node:test/reporters';
import { inspect } from 'node:util';

type Failure = Extract<TestEvent, { readonly type: 'test:fail' }>['data'];
type Coverage = Extract<TestEvent, { readonly type: 'test:coverage' }>['data']['summary'];

const EARLY_CHARACTERS_MAX = 600;
const SLOWEST_FILES = 10;

interface FileResult {
  readonly failures: Failure[];
  output: string;
}

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  const files = new Map<string, FileResult>();
  const fileResult = (file = ''): FileResult => {
    // Output names a file as it was given, a failure by its full path.
    const result = files.get(resolve(file)) ?? { failures: [], output: '' };
    files.set(resolve(file), result);
    return result;
  };
  const skipped: string[] = [];
  const durations = new Map<string, number>();
  /** A process that exits early with code 0 counts as passed, but sends no summary. */
  const unfinished = new Set<string>();
  for await (const { type, data } of events) {
    switch (type) {
      case 'test:dequeue':
        if (resolve(data.name) === data.file) unfinished.add(data.file);
        break;
      case 'test:fail':
        // The failure of a file's last hook is in no summary.
        process.exitCode = 1;
        // A suite or file that fails only because of its tests adds nothing.
        if ('failureType' in data.details.error && data.details.error.failureType === 'subtestsFailed') break;
        fileResult(data.file).failures.push(data);
        yield `${described(data).slice(1, EARLY_CHARACTERS_MAX).trimEnd()}\n`;
        break;
      case 'test:pass':
        // A file that shares its process has no summary of its own.
        if (data.name.endsWith('.test.ts')) {
          durations.set(data.name, data.details.duration_ms);
          yield `ok     ${secondsOf(data.details.duration_ms)} s  ${data.name}\n`;
        }
        if (data.skip === undefined && data.todo === undefined) break;
        skipped.push(`${relative(process.cwd(), data.file ?? '')}: ${data.name} (${data.skip ?? data.todo})`);
        process.exitCode = 1;
        break;
      case 'test:coverage':
        yield* coverageTable(data.summary);
        break;
      case 'test:stdout':
      case 'test:stderr':
        fileResult(data.file).output += data.message;
        break;
      case 'test:summary': {
        const { file, success, counts, duration_ms } = data;
        // The failures of a shared process are filed under its test files, and its output is not.
        if (!success && file?.endsWith('.part.ts')) yield fileResult(file).output;
        const seconds = secondsOf(duration_ms);
        if (file === undefined) {
          for (const each of unfinished) yield `FAILED ${relative(process.cwd(), each)} ended before its last test\n`;
          if (!success || unfinished.size > 0) process.exitCode = 1;
          if (durations.size > 1) yield* slowest(durations);
          yield* summary(files, skipped, `${counts.passed} of ${counts.tests} tests passed, ${counts.skipped} skipped, in ${seconds.trim()} s\n`);
          break;
        }
        unfinished.delete(file);
        const name = relative(process.cwd(), file);
        if (!name.endsWith('.part.ts')) durations.set(name, duration_ms);
        yield `${success ? 'ok    ' : 'FAILED'} ${seconds} s  ${name} (${counts.passed} of ${counts.tests})\n`;
      }
    }
  }
}

function secondsOf(ms: number): string {
  return (ms / 1000).toFixed(1).padStart(6);
}

function* slowest(durations: ReadonlyMap<string, number>): Generator<string> {
  yield '\nSlowest files:\n';
  const sorted = [...durations].toSorted(([, a], [, b]) => b - a);
  for (const [name, ms] of sorted.slice(0, SLOWEST_FILES)) yield `       ${secondsOf(ms)} s  ${name}\n`;
}

function described({ file = '', line = 1, name, details }: Failure): string {
  return `\nFAILED ${relative(process.cwd(), file)}:${line} ${name}\n${inspect(details.error.cause ?? details.error, { depth: 10, maxArrayLength: 1000, maxStringLength: 20_000 })}\n`;
}

function* coverageTable({ files, workingDirectory }: Coverage): Generator<string> {
  const row = (name: string, cells: readonly string[]): string => `${name.padEnd(16)}${cells.map((cell) => cell.padStart(11)).join('')}\n`;
  const modules = Map.groupBy(files, ({ path }) => /^(src\/)?[^/]+(?=\/)/.exec(relative(workingDirectory, path))?.[0] ?? '');
  yield `\nCoverage by the files above and the nodes that they stop by SIGTERM, without other tests:\n${row('module', ['lines', 'branches', 'functions'])}`;
  for (const [module, members] of [...modules, ['all', files] as const]) {
    const shares = (['Line', 'Branch', 'Function'] as const).map((kind) => {
      const sum = (part: 'covered' | 'total'): number => members.reduce((count, file) => count + file[`${part}${kind}Count`], 0);
      return sum('total') === 0 ? '-' : `${((100 * sum('covered')) / sum('total')).toFixed(1)} %`;
    });
    yield row(module, shares);
  }
}

function* summary(files: ReadonlyMap<string, FileResult>, skipped: readonly string[], total: string): Generator<string> {
  for (const [file, { failures, output }] of files) {
    yield* failures.map(described);
    if (failures.length > 0 && output !== '') yield `\nOutput of ${relative(process.cwd(), file)}:\n${output}`;
  }
  if (skipped.length > 0) yield `\nFAILED, because these tests did not run:\n${skipped.map((test) => `  ${test}\n`).join('')}`;
  yield `\n${total}`;
}
