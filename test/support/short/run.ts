/** `npm test`: runs all *.test.ts, and measures their coverage if COVERAGE is set. */
import { globSync } from 'node:fs';
import { run } from 'node:test';
import { TEST_FLAGS } from '../programs.ts';
import report from '../reporter.ts';
import { ROUNDS } from '../seed.ts';

const coverage = {
  coverage: true,
  coverageIncludeAll: true,
  coverageIncludeGlobs: '{archiver,raft,src,cli/src,sdk/src}/**/*.ts',
};

run({
  files: globSync('test/support/short/*.part.ts').toSorted(),
  // One more than two cores, because some tests wait.
  concurrency: 3,
  execArgv: TEST_FLAGS,
  // Of a whole process, which in `.ci/run` shares its cores with other steps.
  timeout: 1_500_000 * ROUNDS,
  ...(process.env['COVERAGE'] ? coverage : {}),
})
  .compose(report)
  .pipe(process.stdout);
