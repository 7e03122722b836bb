/** `npm run bench -- remembered`: what it counts, and its runs on the sample and on a user's file. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { factsOf, spread } from '../../bench/remembered/facts.ts';
import { newDirectory } from '../storage/stores.ts';
import { json, say, serveModel } from '../support/model/index.ts';
import { execute, ROOT } from '../support/programs.ts';

const said = (role: string, text: string) => ({ role, parts: [{ type: 'text', text }] });
const bench = (...args: string[]) =>
  execute('scripts/run.ts', ['bench', 'remembered', ...args], {
    cwd: ROOT,
    env: { FASTPACA_UPSTREAM_KEY: 'the-key' },
  });
/** Unasked and asked for, of each row. */
const sharesIn = (out: string) =>
  [...out.matchAll(/\| (\d+)% \| (\d+)% \|/g)].map((row) => row.slice(1).map(Number));

const directory = newDirectory();
const file = join(directory, 'own.jsonl');
const filler = Array.from({ length: 12 }, (_, i) =>
  said(i % 2 === 0 ? 'assistant' : 'user', ' word'.repeat(100)),
);
const messages = [said('user', 'My locker is B-204.'), said('user', 'Pin 7391.'), ...filler];
await writeFile(file, JSON.stringify({ messages }));
const { origin, close } = await serveModel((seen) => {
  const isRight = seen.headers.authorization === 'Bearer the-key' && seen.path.startsWith('/v1/');
  if (isRight) say(seen, 'The user has the locker B-204.', { tokens: undefined });
  else json(seen, {}, 404);
});
after(() => close());

test('a value counts once, and its question gives no value away', () => {
  const facts = factsOf([
    said('system', 'It is 2026.'),
    said('user', 'In 2026, 2 wheels of B-204 cost 1,034.50. B-204!'),
  ]);
  assert.deepEqual(
    facts.map(({ value }) => value),
    ['B-204', '1,034.50'],
  );
  assert.match(facts[0]?.question ?? '', /^\D*wheels\D*$/);
  assert.deepEqual(spread([1, 2, 3, 4, 5, 6], 3), [1, 3, 5]);
  assert.deepEqual(spread([1, 2], 3), [1, 2]);
});

test('without arguments it plays the sample, and names its stand-in', async () => {
  const { out, err } = await bench();
  assert.match(out, /sample[^]*a stand-in, not a model/, err);
  const [plain = 0, summary = 0, recall = 0, both = 0] = sharesIn(out).map((row) => row[1]);
  assert.ok(plain < summary && plain < recall && plain < both, out);
});

test("it measures a user's file with a user's model", async () => {
  const { out, err } = await bench(
    file,
    '--url',
    `${origin}/v1`,
    '--model',
    'm',
    '--budget',
    '800',
  );
  assert.match(out, /2 values in 1 context[^]*Summaries: m\n/, err);
  assert.equal(sharesIn(out).join(' '), '0,0 50,50 0,100 50,100');
});

test('a model that fails ends the run with its reason, and wrong arguments are refused', async () => {
  const failed = await bench('--url', `${origin}/wrong`, '--model', 'm', '--wait', '2');
  assert.deepEqual([failed.code, /No summary came in 2 s[^]*404/.test(failed.err)], [1, true]);
  for (const args of [['--model', 'm'], ['--recall', '400'], [join(directory, 'none')]]) {
    assert.equal((await bench(...args)).code, 2);
  }
});
