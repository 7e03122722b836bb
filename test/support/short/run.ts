/** `npm test`: runs all *.test.ts, and measures their coverage if COVERAGE is set. */
import { globSync } from 'node:fs';
import { run } from 'node:test';
import report from '../reporter.ts';
import { filesIn, runsAlone } from './together.ts';

const coverage = {
  coverage: true,
  coverageIncludeAll: true,
  coverageIncludeGlobs: '{archiver,raft,src,cli/src,sdk/src}/**/*.ts',
};

run({
  files: [...globSync('test/support/short/*.part.ts'), ...filesIn('*').filter(runsAlone)],
  // One more than two cores, because some tests wait.
  concurrency: 3,
  timeout: 600_000,
  ...(process.env['COVERAGE'] ? coverage : {}),
})
  .on('test:summary', ({ success }) => {
    if (!success) process.exitCode = 1;
  })
  .compose(report)
  .pipe(process.stdout);
