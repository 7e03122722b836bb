/** JSON on its way into jsonb. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { storable, storableJson } from '../../../archiver/facts/storable-text.ts';

const stored = (json: string) => storableJson(Buffer.from(json)).toString();

test('keys and values change as the filters that look for them do', () => {
  const units = ['\0', '\ud83c', '\udf82', '\\', 'u0000', '"', 'é', '1e99999'];
  for (const text of units.flatMap((a) => units.flatMap((b) => units.map((c) => a + b + c)))) {
    const json = JSON.stringify({ [text]: text });
    for (const spelling of [json, json.replaceAll('🎂', '\\uD83C\\uDF82')])
      assert.deepEqual(JSON.parse(stored(spelling)), { [storable(text)]: storable(text) });
  }
});

test('the original bytes stay as they are', () => {
  const original = Buffer.from('"\\u0000"');
  assert.equal(storableJson(original).toString(), '"\\ufffd"');
  assert.equal(original.toString(), '"\\u0000"');
});

test('only the numbers that are too long become strings', () => {
  const kept = 'true,false,-1.50e1,5e-324,12345678901234567890';
  for (const long of ['-1E+131071', '1e-16000', `0.${'1'.repeat(16_384)}`])
    assert.equal(stored(`[${long},${kept},${long}]`), `["${long}",${kept},"${long}"]`);
  assert.equal(stored('[1e1000,1e1000]'), '[1e1000,"1e1000"]');
});
