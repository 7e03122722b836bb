/** The checks and the arithmetic of `npm run bench -- live`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseOptions } from '../../bench/live/options.ts';
import { tables, type Measurement } from '../../bench/live/report.ts';
import { allSubjects } from '../../bench/live/subjects.ts';
import { Turn } from '../../bench/live/turn.ts';
import { Latencies } from '../../bench/load/latencies.ts';

/** Returns the number of tokens that were timed. */
async function readAs(...texts: string[]): Promise<number> {
  const waits = { reader: new Latencies(), page: new Latencies() };
  const turn = new Turn('a', 3, waits);
  await turn.generate(({ delta }) => turn.reader.read(delta));
  for (const text of texts) turn.page.read(text);
  turn.page.check(3);
  return waits.page.count;
}

test('a reader must get each token once and in order, alone or joined', async () => {
  assert.equal(await readAs('0 ', '1 2 '), 3);
  await assert.rejects(readAs('0 ', '1 '), /read 2 of 3 tokens/);
  await assert.rejects(readAs('0 ', '2 ', '1 '), /read "2 " in place of token 1/);
  await assert.rejects(readAs('0 1 2 ', '2 '), /read "2 " in place of token 3/);
});

test('the ratio compares CPU time, and a failed run leaves no figures', () => {
  const [client, redis] = allSubjects();
  assert.ok(client && redis);
  const base = {
    answers: 20,
    run: 1,
    idleSeconds: 0,
    page: null,
    errors: [],
    reader: { p50: 1, p99: 2 },
  };
  const measurements: Measurement[] = [
    { ...base, subject: client, seconds: 20, serverSeconds: 20, cpuSeconds: 10 },
    { ...base, subject: redis, seconds: 10, serverSeconds: 5, cpuSeconds: 5 },
  ];
  const failing = measurements.map((one) => ({
    ...one,
    answers: 40,
    errors: one.subject === redis ? ['lost'] : [],
  }));
  const [table = ''] = tables([...measurements, ...failing], {
    answers: [20, 40],
    subjects: [client, redis],
  });
  assert.deepEqual(table.split('\n').slice(2), [
    '| 20 | client | 1.00 | 1.50 | 3.00 | 1.00 | 2.00 | 20.0 |',
    '|  | redis | 0.500 | 1.00 | – | 1.00 | 2.00 | 10.0 |',
    '| 40 | client | 1.00 | 1.50 | – | 1.00 | 2.00 | 20.0 |',
    '|  | redis: failed in 1 of 1 runs | – | – | – | – | – | – |',
  ]);
});

test('bad options are refused by name', () => {
  const parse =
    (...args: string[]) =>
    () =>
      parseOptions(['--subjects', 'client', ...args]);
  assert.throws(parse('--answers', '20,0'), /--answers: "0" is no whole number/);
  assert.throws(parse('--subjects', 'store'), /"store" is none of client, redis/);
  assert.throws(parse('--subjects', 'redis', '--beside'), /redis runs on Redis/);
  assert.throws(parse('--against', import.meta.dirname), /is no checkout/);
});
