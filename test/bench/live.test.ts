/** The checks of `npm run bench -- live`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseFlags } from '../../bench/flags.ts';
import { FLAGS, optionsOf } from '../../bench/live/options.ts';
import { Turn } from '../../bench/live/turn.ts';
import { Latencies } from '../../bench/load/latencies.ts';

const parseOptions = (args: string[]) => optionsOf(parseFlags(FLAGS, args));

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
