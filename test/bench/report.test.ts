/** The arithmetic of the benchmarks' tables, their options, and the page's update. */
import assert from 'node:assert/strict';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { parseFlags } from '../../bench/flags.ts';
import { FLAGS, optionsOf } from '../../bench/options.ts';
import { pickColumns, pickRows } from '../../bench/manual/excerpts.ts';
import { LIVE_COLUMNS, LOAD_COLUMNS, type Column } from '../../bench/report/columns.ts';
import { comparison } from '../../bench/report/markdown.ts';
import { writeBlock } from '../../bench/report/page.ts';
import type { Measurement } from '../../bench/runner.ts';
import { newDirectory } from '../storage/stores.ts';

const parseOptions = (args: string[]) => optionsOf(parseFlags(FLAGS, args));

function measured(subject: string, facts: Partial<Measurement>): Measurement {
  const times = { seconds: 1, serverSeconds: 1, cpuSeconds: 0.5, latency: { p50: 1, p99: 2 } };
  const unknown = { otherSeconds: null, residentBytes: null };
  return { subject, load: 'a', run: 1, count: 1, errors: [], ...times, ...unknown, ...facts };
}

function rows(all: readonly Measurement[], columns: readonly Column[]): string[] {
  return comparison(all, 'Load', columns).split('\n').slice(2);
}

test('rows are medians over the runs, and ratios are taken within a run', () => {
  // The machine is twice as fast in the second run: rates differ, their ratio does not.
  const all = [1, 2, 1].flatMap((speed, run) => [
    measured('fastpaca', { run, count: 500 * speed }),
    measured('redis', { run, count: 1000 * speed, baseline: 'fastpaca' }),
  ]);
  assert.deepEqual(rows(all, LOAD_COLUMNS), [
    '| a | fastpaca | 500 (500–1,000) | 1.00 | 2.00 (2.00–2.00) | 3.00 | – | 2.00 | – |',
    '|  | redis | 1,000 (1,000–2,000) | 1.00 | 2.00 (2.00–2.00) | 1.50 | 0.50× | 1.00 | 2.00× |',
  ]);
});

test('live answers are compared by CPU time, and a failed run leaves no figures', () => {
  const client = { baseline: 'redis', seconds: 20, serverSeconds: 20, cpuSeconds: 10 };
  const redis = { seconds: 10, serverSeconds: 5, cpuSeconds: 5 };
  const all = [
    measured('client', client),
    measured('redis', redis),
    measured('client', { ...client, load: 'b' }),
    measured('redis', { ...redis, load: 'b', errors: ['lost'] }),
  ];
  assert.deepEqual(rows(all, LIVE_COLUMNS), [
    '| a | client | 1.00 | 1.50 | 3.00 | 1.00 | 2.00 | 20.0 |',
    '|  | redis | 0.500 | 1.00 | – | 1.00 | 2.00 | 10.0 |',
    '| b | client | 1.00 | 1.50 | – | 1.00 | 2.00 | 20.0 |',
    '|  | redis: failed in 1 of 1 runs | – | – | – | – | – | – |',
  ]);
});

test('loads are all combinations of the axes, labelled by those that vary', () => {
  const labels = (...args: string[]) =>
    parseOptions(['--scenario', 'window', ...args]).comparisons[0]?.points.map((one) => one.label);
  assert.deepEqual(labels('--messages-each', '0'), ['64 clients']);
  assert.deepEqual(labels('--clients', '1,2'), [
    '50 messages each, 1 client',
    '50 messages each, 2 clients',
    '400 messages each, 1 client',
    '400 messages each, 2 clients',
  ]);
});

test('--against gives each scenario the subjects that it knows, and refuses other names', () => {
  const { comparisons } = parseOptions(['--scenario', 'turns,client', '--against', 'etcd,redis']);
  const names = comparisons.map(({ subjects }) => subjects.map(({ name }) => name).join());
  assert.deepEqual(names, ['fastpaca,redis', 'fastpaca,etcd']);
  const parse = () => parseOptions(['--scenario', 'append', '--against', 'etcd']);
  assert.throws(parse, /etcd is no checkout and none of six-nodes/);
});

test('a scenario that is measured again replaces its section of the page and no other', () => {
  const docs = newDirectory();
  const file = join(docs, 'benchmarks.md');
  copyFileSync(new URL('../../docs/benchmarks.md', import.meta.url), file);
  writeBlock(file, 'turns', 'old turns');
  writeBlock(file, 'appends', 'appends');
  const before = readFileSync(file, 'utf8');
  writeBlock(file, 'turns', 'new turns');
  assert.equal(readFileSync(file, 'utf8'), before.replace('old turns', 'new turns'));
  assert.throws(() => writeBlock(file, 'window', ''), /lacks the markers/);
});

test('the manual picks rows and columns by their labels, and refuses missing ones', () => {
  const printed =
    'Text\n| A | B |\n|---|--:|\n| x | 1 |\n\n| A | B | C |\n|---|--:|--:|\n| y | 2 | 3 |\n|  | 4 | 5 |\n';
  const head = '| a | b |\n|---|--:|\n';
  assert.equal(pickColumns(printed, { A: 'a', C: 'b' }), `${head}| y | 3 |\n|  | 5 |`);
  assert.equal(pickRows(printed, ['a', 'b'], { y: 'Y', x: 'X' }), `${head}| Y | 2 |\n| X | 1 |`);
  assert.throws(() => pickColumns(printed, { D: 'd' }), /columns D/);
  assert.throws(() => pickRows(printed, [], { z: 'Z' }), /row "z"/);
});
