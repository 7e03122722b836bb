/** `npm run bench -- remembered`: what it counts, and its runs on the sample and on a user's file. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { factsOf, spread } from '../../bench/remembered/facts.ts';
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

const directory = await mkdtemp(join(tmpdir(), 'fastpaca-bench-test-'));
const file = join(directory, 'own.jsonl');
const filler = Array.from({ length: 12 }, (_, i) =>
  said(i % 2 === 0 ? 'assistant' : 'user', ' word'.repeat(100)),
);
const messages = [said('user', 'My locker is B-204.'), said('user', 'Pin 7391.'), ...filler];
await writeFile(file, JSON.stringify({ messages }));
const model = createServer(({ headers, url = '' }, response) => {
  const isRight = headers.authorization === 'Bearer the-key' && url.startsWith('/v1/');
  const choices = [{ message: { content: 'The user has the locker B-204.' } }];
  response.writeHead(isRight ? 200 : 404).end(JSON.stringify({ choices }));
});
await once(model.listen(0, '127.0.0.1'), 'listening');
const origin = `http://127.0.0.1:${(model.address() as AddressInfo).port}`;
after(async () => {
  model.close().closeAllConnections();
  await rm(directory, { recursive: true });
});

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
