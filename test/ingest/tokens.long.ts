/** Counts of very long texts. Measuring their coverage in the first tier would take minutes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import o200k from 'js-tiktoken/ranks/o200k_base';
import { buildRankTable } from '../../src/ingest/tokenizer/tokens-table.ts';
import { Encoding } from '../../src/ingest/tokenizer/tokens.ts';

const table = buildRankTable(o200k.bpe_ranks);
const encoding = new Encoding(o200k.pat_str, table, 64);

test('texts of many megabytes neither fail nor change at the cuts between words', () => {
  const words = 'some words in a row '.repeat(200_000);
  const one = encoding.count('some words in a row ');
  // The last space stands alone; all others belong to the word behind them.
  assert.equal(encoding.count(words), 200_000 * (one - 1) + 1);
  assert.ok(encoding.count('中'.repeat(8 << 20)) > 0);
  assert.equal(
    encoding.count('😀'.repeat((1 << 20) + 1)),
    encoding.count('😀'.repeat(1 << 19)) * 2 + encoding.count('😀'),
  );
});
