/** No test is left out of `.ci/run all` or of the workflow, and no part outgrows its budget. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { parse } from 'yaml';
import { choose, SHARES } from '../support/long/choose.ts';
import { matching, PART_NAMES, stepsOf } from '../support/long/parts.ts';
import { PROMISES } from '../support/long/promises.ts';
import { shardsOf } from '../support/long/shards.ts';
import { withTimes } from '../support/long/times.ts';

const all = stepsOf('all');
const fixed = stepsOf('fixed');
const COMMIT = { commit: 'f'.repeat(40), isChanged: false };

test('each long test is in one part', () => {
  const files = all.filter((step) => step.endsWith('.ts'));
  assert.deepEqual(files.toSorted(), globSync('test/**/*.long.ts').toSorted());
});

test('the workflow runs every shard', () => {
  const workflow = parse(readFileSync('.github/workflows/test.yml', 'utf8'));
  assert.deepEqual(workflow.jobs.test.strategy.matrix.shard, ['1/4', '2/4', '3/4', '4/4']);
});

test('each step is in one shard, however many there are, and in any order of the files', () => {
  for (const count of [1, 2, 4, 7, all.length + 1]) {
    const shards = shardsOf(all, count);
    assert.deepEqual(shards.flat().toSorted(), all.toSorted());
    assert.equal(shards.filter((shard) => shard.length > 0).length, Math.min(count, all.length));
    assert.deepEqual(shardsOf(all.toReversed(), count), shards);
  }
  assert.deepEqual(choose(['all', '--shard', '2/4'], COMMIT).steps, shardsOf(all, 4)[1]);
});

test("without names, a run has the fixed set and the commit's share of all other steps", () => {
  const choices = Array.from({ length: SHARES }, (_, last) =>
    choose([], { commit: `${'f'.repeat(39)}${last}`, isChanged: false }),
  );
  const others = all.filter((step) => !fixed.includes(step));
  assert.deepEqual(choices.flatMap(({ share }) => share).toSorted(), others.toSorted());
  for (const { steps, share } of choices) {
    const needed = fixed.filter((step) => !share.some((whole) => step === `${whole}-sample`));
    assert.deepEqual(steps, [...needed, ...share].toSorted());
  }
});

test('a bad command line is refused with its cause', () => {
  const refusals = {
    al: /No test matches al/,
    'test/storage/missing.long.ts': /No test matches/,
    'all --shard 0/4': /Bad shard: 0\/4/,
    'all --shard 5/4': /Bad shard: 5\/4/,
    'all --shard 1': /Bad shard: 1\./,
    'all --again': /Unknown option '--again'/,
    'all --resume': /Commit your changes first/,
  };
  for (const [line, cause] of Object.entries(refusals)) {
    assert.throws(() => choose(line.split(' '), { ...COMMIT, isChanged: true }), cause, line);
  }
});

test('--help prints the usage, and installs nothing', () => {
  const { stdout, stderr } = spawnSync('.ci/run', ['--help'], { encoding: 'utf8' });
  assert.equal(stdout, '');
  assert.match(stderr, /^Usage: \.ci\/run .*--resume[^]*\bdrills\b/m);
});

test('the fixed set has the test of each promise', () => {
  for (const file of matching(Object.values(PROMISES))) assert.ok(fixed.includes(file), file);
});

test('each part and the fixed set keep to their budgets in CONTRIBUTING.md', () => {
  const rows = readFileSync('CONTRIBUTING.md', 'utf8').matchAll(/^\| `(\w+)` \|.* (\d+) \|$/gm);
  const budgets = new Map([...rows].map(([, name, minutes]) => [name, Number(minutes)]));
  for (const name of [...PART_NAMES, 'fixed']) {
    const minutes = withTimes(stepsOf(name)).reduce((sum, step) => sum + step.cpuSeconds / 60, 0);
    const budget = budgets.get(name) ?? 0;
    assert.ok(
      minutes <= budget,
      `${name} takes ${minutes.toFixed(1)} of ${budget} CPU minutes. Test variants without processes.`,
    );
  }
});
