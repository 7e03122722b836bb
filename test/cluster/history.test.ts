/** Metrics of the last hour, as the console shows them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { align, quantile, SampleRing, SERIES, type Sample } from '../../src/cluster/history.ts';

const sample = (messages: number): Sample =>
  ({
    ...Object.fromEntries(SERIES.map((name) => [name, 0])),
    messages_per_second: messages,
  }) as Sample;

test('a latency comes from the observations between two readings of a histogram', () => {
  const before = [
    [1, 5],
    [10, 5],
    [100, 5],
    [Infinity, 5],
  ] as const;
  const after = [
    [1, 5],
    [10, 55],
    [100, 105],
    [Infinity, 105],
  ] as const;
  assert.equal(quantile(0.5, before, after), 10);
  assert.equal(quantile(0.75, before, after), 55);
  assert.equal(quantile(0.99, before, before), null);
  assert.equal(
    quantile(0.99, before, [
      [1, 5],
      [10, 5],
      [100, 5],
      [Infinity, 6],
    ]),
    100,
  );
});

test('a node keeps an hour of samples, with gaps where it took none', () => {
  const ring = new SampleRing();
  ring.add(7, sample(1));
  ring.add(10, sample(2));
  assert.deepEqual(
    [ring.read().first, ring.read().series.messages_per_second],
    [7, [1, null, null, 2]],
  );
  for (let interval = 11; interval < 1000; interval++) ring.add(interval, sample(interval));
  const { first, series } = ring.read();
  assert.deepEqual(
    [first, series.messages_per_second.length, series.messages_per_second.at(-1)],
    [640, 360, 999],
  );
  ring.add(5000, sample(3));
  assert.deepEqual([ring.read().first, ring.read().series.messages_per_second], [5000, [3]]);
  ring.add(4000, sample(4));
  assert.deepEqual([ring.read().first, ring.read().series.messages_per_second], [4000, [4]]);
});

test('samples of all nodes have the same times, also of one that is down or has just started', () => {
  const ringOf = (...intervals: number[]): ReturnType<SampleRing['read']> => {
    const ring = new SampleRing();
    for (const interval of intervals) ring.add(interval, sample(interval + 0.123456));
    return ring.read();
  };
  const { from, nodes } = align(
    new Map([
      ['a', ringOf(100, 101, 102)],
      ['down', ringOf(98, 99)],
      ['started', ringOf(102)],
      ['empty', ringOf()],
    ]),
  );
  assert.equal(from, new Date(980_000).toISOString());
  assert.deepEqual(
    nodes.map(({ id, messages_per_second }) => [id, messages_per_second]),
    [
      ['a', [null, null, 100.1, 101.1, 102.1]],
      ['down', [98.12, 99.12, null, null, null]],
      ['started', [null, null, null, null, 102.1]],
      ['empty', [null, null, null, null, null]],
    ],
  );
  assert.deepEqual(
    align(
      new Map([
        ['first', ringOf(100, 101)],
        ['next', ringOf(100)],
      ]),
    ).nodes.map((node) => node.messages_per_second),
    [[100.1], [100.1]],
  );
  // A node that was down for hours is not shown, and does not shift the others.
  assert.deepEqual(
    align(
      new Map([
        ['a', ringOf(5000)],
        ['old', ringOf(1)],
      ]),
    ).nodes.map((node) => node.messages_per_second.filter((value) => value !== null)),
    [[5000], []],
  );
});
