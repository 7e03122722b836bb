/** `npm test`: runs all *.test.ts, and measures their coverage if COVERAGE is set. */
import { globSync } from 'node:fs';
import { resolve } from 'node:path';
import { run } from 'node:test';
import report from '../reporter.ts';
import { ROUNDS } from '../seed.ts';

const coverage = {
  coverage: true,
  coverageIncludeAll: true,
  coverageIncludeGlobs: '{archiver,raft,src,cli/src,sdk/src}/**/*.ts',
};

const files = globSync('test/support/short/*.part.ts').toSorted();
/** A process that exits early with code 0 counts as passed, but sends no summary. */
const unfinished = new Set(files.map((file) => resolve(file)));

run({
  files,
  // One more than two cores, because some tests wait.
  concurrency: 3,
  execArgv: [
    // Few tests run for long enough to repay V8's top compiler, and most of their objects die young.
    '--max-opt=2',
    '--min-semi-space-size=32',
    // A full collection marks all that earlier files have loaded. By default, buffers cause many.
    '--external-memory-accounted-in-global-limit',
    '--initial-old-space-size=256',
    '--single-threaded-gc',
    '--no-flush-bytecode',
  ],
  timeout: 600_000 * ROUNDS,
  ...(process.env['COVERAGE'] ? coverage : {}),
})
  .on('test:summary', ({ file, success }) => {
    if (file !== undefined) return void unfinished.delete(file);
    for (const each of unfinished) console.log(`FAILED ${each} ended before its last test`);
    if (!success || unfinished.size > 0) process.exitCode = 1;
  })
  .compose(report)
  .pipe(process.stdout);
