/** The hash of JSON text agrees with the comparison of parsed values. */
import '../support/seed.ts';
import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { hashOfBytes, hashOfJson } from '../../src/messages/content-hashes.ts';
import { normalJson } from '../../src/messages/turns.ts';

const hashOf = (text: string): string => hashOfJson(Buffer.from(text));

/** Spellings of few values, so that different texts are often equal. */
const NUMBERS = ['0', '-0', '0.0', '0e5', '1', '1.0', '10e-1', '-1', '0.1', '0.10000000000000001'];
const LONG_NUMBERS = ['1e15', '1000000000000000', '9007199254740992', '9007199254740993'];
const STRINGS = ['""', '"a"', '"\\u0061"', '"/\\n"', '"\\/\\u000a"', '"\\"\\\\"', '"1"'];
const WIDE_STRINGS = ['"é😀"', '"\\u00e9\\ud83d\\ude00"'];
const anyString = fc.constantFrom(...STRINGS, ...WIDE_STRINGS);
const anyComma = fc.constantFrom(',', ' ,\n\t');
const { value: anyText } = fc.letrec<{ value: string }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 2 },
    fc.oneof(anyString, fc.constantFrom(...NUMBERS, ...LONG_NUMBERS, 'true', 'false', 'null')),
    fc
      .tuple(fc.array(tie('value'), { maxLength: 2 }), anyComma)
      .map(([values, comma]) => `[${values.join(comma)} ]`),
    fc
      .tuple(fc.array(fc.tuple(anyString, tie('value')), { maxLength: 3 }), anyComma)
      .map(([members, comma]) => `{ ${members.map((member) => member.join(' : ')).join(comma)}}`),
  ),
}));

it('is equal exactly for texts with the same value', async () => {
  const byValue = new Map<string, string>();
  const byHash = new Map<string, string>();
  const property = fc.property(anyText, (element) => {
    const text = `[${element}]`;
    const [value, hash] = [normalJson(text), hashOf(text)];
    assert.equal(hashOf(value), hash, text);
    assert.equal(byValue.getOrInsert(value, hash), hash, text);
    assert.equal(byHash.getOrInsert(hash, value), value, text);
  });
  await fc.assert(property, { numRuns: 5000 });
});

it('counts the last of two members with one name, also in a large object', () => {
  const members = Array.from({ length: 40 }, (_, i) => `"m${i}":${i}`).join();
  assert.equal(hashOf(`{"m7":[1],${members}}`), hashOf(`{${members}}`));
  assert.notEqual(hashOf(`{${members},"m7":[1]}`), hashOf(`{${members}}`));
});

it('gives short decimals the value that a parser gives them', async () => {
  const property = fc.property(fc.nat(999_999), fc.nat(9_999_999), (whole, fraction) => {
    assert.equal(hashOf(`[${whole}.${fraction}]`), hashOf(`[${whole}.${fraction}e0]`));
  });
  await fc.assert(property);
});

it('hashes text that is no JSON, however deep', async () => {
  const signs = fc.constantFrom(...'[]{}",:\\u1.- ');
  const anyJunk = fc.string({ unit: signs, maxLength: 40 });
  const assertHashed = (text: string): void => assert.match(hashOf(text), /^-?\d+ -?\d+$/);
  await fc.assert(fc.property(anyJunk, assertHashed), { numRuns: 2000 });
  for (const opening of ['[', '{"a":']) assertHashed(opening.repeat(100_000));
});

it('tells bytes apart, also in the last word', () => {
  const texts = ['', '\0', 'abcdefgh', 'abcdefgx', 'xbcdefgh', 'abcdefghi', 'abcdefghj'];
  assert.equal(new Set(texts.map((text) => hashOfBytes(Buffer.from(text)))).size, texts.length);
});
