/** Test reporter: a line per file with its duration, then every failure with its full error and the output of its file. */
import { relative } from 'node:path';
import type { TestEvent } from 'node:test/reporters';
import { inspect } from 'node:util';

type Failure = Extract<TestEvent, { readonly type: 'test:fail' }>['data'];

interface FileResult {
  readonly failures: Failure[];
  output: string;
}

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  const files = new Map<string, FileResult>();
  const fileResult = (file = ''): FileResult => {
    const result = files.get(file) ?? { failures: [], output: '' };
    files.set(file, result);
    return result;
  };
  const skipped: string[] = [];
  for await (const { type, data } of events) {
    switch (type) {
      case 'test:fail':
        // A suite or file that fails only because of its tests adds nothing.
        if (!('failureType' in data.details.error) || data.details.error.failureType !== 'subtestsFailed') fileResult(data.file).failures.push(data);
        break;
      case 'test:pass':
        if (data.skip !== undefined) skipped.push(`${data.name}${typeof data.skip === 'string' ? `: ${data.skip}` : ''}`);
        break;
      case 'test:stdout':
      case 'test:stderr':
        fileResult(data.file).output += data.message;
        break;
      case 'test:summary': {
        const { file, success, counts, duration_ms } = data;
        const seconds = (duration_ms / 1000).toFixed(1).padStart(6);
        if (file !== undefined) yield `${success ? 'ok    ' : 'FAILED'} ${seconds} s  ${relative(process.cwd(), file)} (${counts.passed} of ${counts.tests})\n`;
        else yield* summary(files, skipped, `${counts.passed} of ${counts.tests} tests passed, ${counts.skipped} skipped, in ${seconds.trim()} s\n`);
      }
    }
  }
}

function* summary(files: ReadonlyMap<string, FileResult>, skipped: readonly string[], total: string): Generator<string> {
  for (const [file, { failures, output }] of files) {
    for (const { name, line, details } of failures) {
      yield `\nFAILED ${relative(process.cwd(), file)}:${line ?? 1} ${name}\n${inspect(details.error.cause ?? details.error, { depth: 10, maxArrayLength: 1000, maxStringLength: 20_000 })}\n`;
    }
    if (failures.length > 0 && output !== '') yield `\nOutput of ${relative(process.cwd(), file)}:\n${output}`;
  }
  if (skipped.length > 0) yield `\nSkipped:\n${skipped.map((test) => `  ${test}\n`).join('')}`;
  yield `\n${total}`;
}
