/** JSON is counted and validated without parsing it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseExact } from '../../src/base/exact-json.ts';
import { isJson, parseOr } from '../../src/base/json.ts';
import { hasMoreValues, ValueCounter } from '../../src/ingest/value-counter.ts';

const SAMPLE = String.raw`{"a": [1, -2.5e+3, true, false, null, {}, []], "b\"]": {"c": "\u00fc,:[\n", "": [[0]]}}`;

test('values and keys are counted exactly, in steps of any length', () => {
  for (const length of [1, 7, 1000]) {
    const counter = new ValueCounter(Buffer.from(`${SAMPLE},[1,2]`), 0);
    while (counter.step(length));
    const { values, levels, position, widestChild } = counter;
    assert.deepEqual([values, levels, position, widestChild], [18, 4, SAMPLE.length, 8]);
  }
  assert.equal(hasMoreValues(Buffer.from(SAMPLE), 18), false);
  assert.equal(hasMoreValues(Buffer.from(SAMPLE), 17), true);
});

test('a long text is JSON exactly if JSON.parse takes it', () => {
  const padding = ' '.repeat(64 * 1024);
  for (let at = 0; at <= SAMPLE.length; at++) {
    const [before, after] = [SAMPLE.slice(0, at), SAMPLE.slice(at)];
    const inserted = ['"', ',', ':', '[', '}', '0', '\\', '\t'].map(
      (sign) => before + sign + after,
    );
    for (const text of [before, before + after.slice(1), ...inserted])
      assert.equal(isJson(text + padding), parseOr(text, undefined) !== undefined, text);
  }
});

test('one long number costs the other values no reviver', (t) => {
  const text = String.raw`{"a":[12345678901234567890123,1.5],"b":"\":12345678901234567890123,"}`;
  const parse = t.mock.method(JSON, 'parse');
  assert.equal(JSON.stringify(parseExact(text)), text);
  assert.ok(parse.mock.calls.every((call) => call.arguments.length === 1));
  for (const broken of ['[012345678901234567890123]', '{"a":1,12345678901234567890123:2}'])
    assert.throws(() => parseExact(broken), SyntaxError);
});
