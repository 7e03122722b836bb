import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { seeded } from '../property/texts.ts';
import '../support/seed.ts';
import { getEncodingNameForModel } from 'js-tiktoken/lite';
import cl100k from 'js-tiktoken/ranks/cl100k_base';
import gpt2 from 'js-tiktoken/ranks/gpt2';
import o200k from 'js-tiktoken/ranks/o200k_base';
import p50kEdit from 'js-tiktoken/ranks/p50k_edit';
import { Encoding } from '../../src/ingest/tokenizer/tokens.ts';
import { buildRankTable, rankIn } from '../../src/ingest/tokenizer/tokens-table.ts';
import { SLICE_BYTES } from '../../src/ingest/tokenizer/tokens.ts';
import { BYTE_BIAS, HASH_FACTOR } from '../../src/ingest/tokenizer/tokens-table.ts';
import { encodingOf, isKnownModel, KNOWN_MODELS } from '../../src/ingest/tokenizer/models.ts';
import { pairOf, type Pair } from './token-pairs.ts';

const O200K = pairOf('o200k_base', o200k, 64);
const PAIRS: readonly Pair[] = [O200K, pairOf('cl100k_base', cl100k, 64), pairOf('gpt2', gpt2, 1), pairOf('p50k_edit', p50kEdit, 4096)];

const TEXTS: readonly string[] = [
  '', ' ', '\n', 'a', 'Hello, world!', "I'm sure they'LL've done it, won't they?", 'HTTPServer parseJSON CamelCase snake_case SCREAMING_CASE',
  'The 12345678 quick 3.14159 brown 1e-9 foxes', '   leading\n\n\n  and \t trailing   \r\n ', '<|endoftext|> and <|fim_prefix|> are plain text here',
  '日本語のテキストと한국어 텍스트와 中文文本。', 'Привет, мир! Γειά σου Κόσμε', 'שלום עולם مرحبا بالعالم नमस्ते दुनिया', '👩‍👩‍👧‍👦🇩🇪👍🏽 emoji — “quotes” … ½ ² ①',
  'e\u0301 o\u0308 combining', '\u0000\u0001\u007f\u0080\u00ff', 'lone \ud800 surrogates \udfff\ud83d', 'function f(x) {\n\treturn x ** 2; // square\n}\n',
  'data:image/png;base64,iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==',
  '{"type":"tool_call","toolCallId":"call_1","input":{"a":[1,2,{"b":null}]}}', `${'ab'.repeat(60)} ${'='.repeat(200)}\n${'-'.repeat(97)}`,
];

test('counts equal the reference on texts of every kind, in every encoding, cold and cached', () => {
  for (const { name, ours, reference } of PAIRS) {
    for (const round of ['cold', 'cached']) for (const text of TEXTS) assert.equal(ours.count(text), reference(text), `${name} ${round}: ${text.slice(0, 60)}`);
  }
});

test('counts equal the reference on arbitrary strings', async () => {
  const unit = fc.oneof(fc.constantFrom(...'aAbeEtz09 \n\r\t\'"/.,_-<|>sS', "'s", "'Re", 'ing', ' the', ' The', '. ', '中', 'é', '\u0301', 'ǅ', 'ʰ', '٣', '\u00a0', '\u2028', '😀', '\ud800', '\udc00'), fc.string({ unit: 'binary', maxLength: 3 }));
  for (const { name, ours, reference } of PAIRS) {
    await fc.assert(fc.property(fc.array(unit, { maxLength: 60 }), (units) => assert.equal(ours.count(units.join('')), reference(units.join('')), name)), { numRuns: 150 });
  }
});

test('long pieces without a break are exact up to the slice, through the scan and through the heap', () => {
  const pick = seeded(7);
  const letters = (length: number): string => Array.from({ length }, () => String.fromCharCode(97 + pick(26))).join('');
  for (const length of [95, 96, 97, 98, 300, 700]) {
    for (const text of [letters(length), 'a'.repeat(length), 'ab'.repeat(length / 2), '='.repeat(length), ' '.repeat(length)]) {
      assert.equal(O200K.ours.count(text), O200K.reference(text), `${length} of ${text.slice(0, 8)}`);
    }
  }
  const ideographs = Array.from({ length: 200 }, () => String.fromCharCode(0x4e00 + pick(3000))).join('');
  assert.equal(O200K.ours.count(ideographs), O200K.reference(ideographs));
});

test('pieces above the slice are the sum of their slices, cut between characters', () => {
  const slice = 'xq'.repeat(SLICE_BYTES / 2);
  const one = O200K.ours.count(slice);
  assert.equal(O200K.ours.count(slice + slice + 'xq'), 2 * one + O200K.ours.count('xq'));
  // 3-byte characters do not divide the slice: 5461 of them fit.
  const wide = '中'.repeat(Math.floor(SLICE_BYTES / 3));
  assert.equal(O200K.ours.count(wide + wide), 2 * O200K.ours.count(wide));
});

test('a sequence that shares a hash with a token is not taken for it', () => {
  const table = buildRankTable(o200k.bpe_ranks);
  const pick = seeded(3);
  const bytes = new Uint8Array(8);
  // Bytes that UTF-8 never uses, so no such token exists; among so many, some share length and hash with one.
  for (let round = 0; round < 1_500_000; round++) {
    const length = 4 + pick(5);
    let hash = 0;
    for (let i = 0; i < length; i++) {
      bytes[i] = 0xf8 + pick(8);
      hash = (Math.imul(hash, HASH_FACTOR) + (bytes[i] ?? 0) + BYTE_BIAS) | 0;
    }
    if (rankIn(table, bytes, 0, length, hash) !== -1) assert.fail(`found ${bytes.slice(0, length).join()}`);
  }
});

test('a table from another thread reads the same, and ranks of another form are refused', () => {
  const built = buildRankTable(gpt2.bpe_ranks);
  const again = new Encoding(gpt2.pat_str, structuredClone(built), 16);
  assert.equal(again.count('Hello, world!'), 4);
  for (const { buffer } of [built.slots, built.offsets, built.bytes]) assert.ok(buffer instanceof SharedArrayBuffer);
  assert.throws(() => buildRankTable('IQ== Ig=='));
});

test('every model of the reference maps to its encoding; others to the fallback', () => {
  const models = [
    'gpt2', 'davinci', 'text-davinci-003', 'code-davinci-edit-001', 'babbage-002', 'davinci-002', 'gpt-4', 'gpt-4-0314', 'gpt-4-32k', 'gpt-4-turbo', 'gpt-4-vision-preview',
    'gpt-3.5-turbo', 'gpt-3.5-turbo-instruct', 'gpt-35-turbo', 'text-embedding-3-large', 'gpt-4o', 'gpt-4o-mini', 'gpt-4.1', 'gpt-4.1-nano', 'gpt-4.5-preview', 'gpt-5', 'gpt-5-mini', 'o1', 'o3-mini',
  ] as const;
  for (const model of models) assert.equal(encodingOf(model), getEncodingNameForModel(model), model);
  for (const model of models) assert.ok(isKnownModel(model), model);
  assert.equal(encodingOf('some-model-of-2031'), 'o200k_base');
  assert.equal(encodingOf('ft:gpt-3.5-turbo-0125:org::id'), 'cl100k_base');
  for (const name of ['o200k_base', 'cl100k_base', 'p50k_base', 'p50k_edit', 'r50k_base', 'gpt2']) assert.equal(encodingOf(name), name);
  assert.equal(SLICE_BYTES, 16_384);
});

test('every model that the reference lists is known by a name or a family; what is only like one is not', () => {
  const source = readFileSync(new URL('../../node_modules/js-tiktoken/dist/lite.cjs', import.meta.url), 'utf8');
  const listed = [...source.matchAll(/case "([^"]+)"/g)].map((match) => match[1] ?? '');
  assert.ok(listed.length > 90, String(listed.length));
  for (const model of listed) assert.ok(isKnownModel(model) && isKnownModel(`ft:${model}:org::id`), model);
  for (const model of listed) assert.equal(encodingOf(model), getEncodingNameForModel(model as never), model);
  assert.ok(isKnownModel('gpt-35-turbo-16k'));
  for (const name of KNOWN_MODELS) assert.ok(isKnownModel(name.replace('…', '2026')), name);
  for (const other of ['', 'claude-x', 'gpt-4-', 'gpt-4x1', 'xgpt-4', 'gpt-4 ', 'gpt-4\n', 'gpt-4o-é', 'ft:', 'ft:claude-x', 'ft:ft:gpt-4', 'gpt-4:o', 'o2']) assert.ok(!isKnownModel(other), other);
});
