/** No test is left out of `.ci/run all` or of the workflow, and no part outgrows its budget. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { parse } from 'yaml';
import { filesOf, matching, PART_NAMES, stepsOf } from '../support/long/parts.ts';
import { PROMISES } from '../support/long/promises.ts';
import { canRunTogether, jobsOf } from '../support/long/schedule.ts';
import { shardsOf } from '../support/long/shards.ts';
import { withTimes } from '../support/long/times.ts';

const parts = new Map(
  ['check', 'short', 'python', ...PART_NAMES].map((part) => [part, stepsOf(part)]),
);
const all = stepsOf('all');
const fixed = filesOf('fixed');

test('each step is in one part, and a name without a test is refused', () => {
  assert.deepEqual([...parts.values()].flat().toSorted(), all.toSorted());
  assert.throws(() => filesOf('test/storage/missing.long.ts'), /No test matches/);
});

test('.ci/run names every part, and the workflow every shard', () => {
  const script = /^PARTS=\((.*)\)$/m.exec(readFileSync('.ci/run', 'utf8'));
  assert.deepEqual(script?.[1]?.split(' '), [...parts.keys()]);
  const workflow = parse(readFileSync('.github/workflows/test.yml', 'utf8'));
  assert.deepEqual(workflow.jobs.test.strategy.matrix.shard, ['1/4', '2/4', '3/4', '4/4']);
});

test('each step is in one shard, however many there are', () => {
  for (const count of [1, 2, 4, 7, all.length + 1]) {
    const shards = shardsOf(all, count);
    assert.equal(shards.length, count);
    assert.deepEqual(shards.flat().toSorted(), all.toSorted());
    assert.equal(shards.filter((shard) => shard.length > 0).length, Math.min(count, all.length));
  }
});

test('the order in which a machine lists the files changes no shard', () => {
  const reversed = shardsOf(all.toReversed(), 4).map((shard) => shard.toReversed());
  assert.deepEqual(reversed, shardsOf(all, 4));
});

test('.ci/run refuses bad arguments before its first step', () => {
  const shards = ['', '0/4', '5/4', '1/0', '1', '1/4 core'].map((shard) => `all --shard ${shard}`);
  for (const line of [...shards, '--shard 1/4', 'core --shard 1/4', 'al']) {
    // Without a PATH, an accepted line could install nothing.
    const options = { encoding: 'utf8', env: { PATH: '/nonexistent' } } as const;
    const { status, stdout, stderr } = spawnSync(
      '/bin/bash',
      ['.ci/run', ...line.split(' ')],
      options,
    );
    assert.deepEqual([status, stdout], [2, ''], line);
    assert.match(stderr, /Write all --shard I\/N|Unknown part: al\./);
  }
});

test('the fixed set has the test of each promise', () => {
  for (const file of matching(Object.values(PROMISES))) assert.ok(fixed.includes(file), file);
});

test('each part and the fixed set keep to their budgets in CONTRIBUTING.md', () => {
  const rows = readFileSync('CONTRIBUTING.md', 'utf8').matchAll(/^\| `?(.+?)`? \|.* (\d+) \|$/gm);
  const budgets = new Map([...rows].map(([, name, minutes]) => [name, Number(minutes)]));
  for (const [name, steps] of new Map(parts).set('The fixed set', fixed)) {
    const minutes = withTimes(steps).reduce((sum, { cpuSeconds }) => sum + cpuSeconds / 60, 0);
    const budget = budgets.get(name) ?? 0;
    assert.ok(
      minutes <= budget,
      `${name} takes ${minutes.toFixed(1)} of ${budget} CPU minutes. Test variants without processes.`,
    );
  }
});

test('a cluster runs beside neither another cluster nor very large texts', () => {
  const runsBeside = (name: string): boolean =>
    canRunTogether(jobsOf(['test/cluster/cluster.long.ts', `test/${name}.long.ts`]));
  const neighbours = [
    'cluster/members/five',
    'sdk/adapters/oversize',
    'torture/short-round',
    'storage/wal',
  ];
  assert.deepEqual(neighbours.filter(runsBeside), ['storage/wal']);
});
