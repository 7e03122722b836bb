/** No long test is left out of `.ci/run all` or of the workflow. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { parse } from 'yaml';
import { filesOf, PART_NAMES } from '../support/long/parts.ts';
import { canRunTogether, jobsOf } from '../support/long/schedule.ts';

test('each long test is in one part, and a name without a test is refused', () => {
  assert.deepEqual(PART_NAMES.flatMap(filesOf).toSorted(), filesOf('test').toSorted());
  assert.throws(() => filesOf('test/storage/missing.long.ts'), /No test matches/);
});

test('.ci/run and the workflow name every part', () => {
  const parts = ['check', 'short', 'python', ...PART_NAMES];
  const script = /^PARTS=\((.*)\)$/m.exec(readFileSync('.ci/run', 'utf8'));
  assert.deepEqual(script?.[1]?.split(' '), parts);
  const workflow = parse(readFileSync('.github/workflows/test.yml', 'utf8'));
  assert.deepEqual(workflow.jobs.test.strategy.matrix.part, parts);
});

test('a cluster runs beside neither another cluster nor very large texts', () => {
  const runsBeside = (name: string): boolean =>
    canRunTogether(jobsOf(['test/cluster/cluster.long.ts', `test/${name}.long.ts`]));
  const neighbours = [
    'cluster/members/five',
    'sdk/adapters/oversize',
    'torture/torture',
    'storage/wal',
  ];
  assert.deepEqual(neighbours.filter(runsBeside), ['storage/wal']);
});
