/** JSON files become records, and a broken one is refused with its line and cause. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { countValues } from '../../../cli/src/files/json-value.ts';
import { ExactNumber } from '../../../src/base/exact-json.ts';
import { read, refused, values } from '../files-fixtures.ts';

const MIB = 1024 * 1024;
const MESSAGE = { role: 'user', content: 'Grüße 😀 "NaN",]\\' };
const LINE = `${JSON.stringify(MESSAGE)}\n`;

test('only a file that is exactly one array yields elements', async () => {
  const places = async (text: string): Promise<string> => (await read(text)).places.join('; ');
  assert.equal(await places('[{},\n{}]'), 'element chats, line 1, item 1; element chats, line 2');
  assert.equal(await places('[1,2]\n[3]'), 'value chats, line 1; value chats, line 2');
  for (const empty of ['', '\ufeff', ' \n', '[ ]']) assert.equal(await places(empty), '');
});

test('concatenated values and NaN are read', async () => {
  const text = '{\n "a": [1\n]\n}{"b":[NaN,-Infinity,Infinity]},\n\x1e{}\x1a';
  assert.deepEqual(await values(text), [{ a: [1] }, { b: [null, null, null] }, {}]);
  assert.deepEqual((await read(text)).notes, ['read NaN and Infinity as null']);
  assert.deepEqual(await values('{"NaN":["\\\\",NaN,"\\"NaN"]}'), [{ NaN: ['\\', null, '"NaN'] }]);
});

test('numbers keep their digits', async () => {
  const exact = ['9007199254740993', '-1234567890123456789', '0.12345678901234567890', '1e999'];
  const text = `[${exact.join()}]`;
  assert.deepEqual(
    await values(text),
    exact.map((each) => new ExactNumber(each)),
  );
  assert.equal(JSON.stringify(await values(text)), text);
  assert.deepEqual(await values('[9007199254740991,1.50,1E3,0.0]'), [2 ** 53 - 1, 1.5, 1000, 0]);
  const deep = `${'{"a":'.repeat(2000)}1e999${'}'.repeat(2000)}`;
  assert.equal(JSON.stringify(await values(deep)), `[${deep}]`);
});

test('broken JSON is refused with its line and cause', async () => {
  await refused(
    '{"id":"tc","messages":[\n {"role":"user","content":"Hi"},\n]}',
    /line 3 .*spare comma/,
  );
  await refused('[{},\n]', /line 2 .*spare comma/);
  await refused('{}\n{"a":1\n{}', /line 3 is not JSON: expected ','.* starts in line 2/);
  await refused('{}\n{"a":"b\n{}', /line 2 is not JSON: it ends inside a string/);
  await refused("[{'role': 'user'}]", /line 1 .*Python repr.*json\.dumps/);
  await refused('[HumanMessage(content="Hi")]', /Python repr/);
  await refused('{\n// note\n}', /line 2 .*comment/);
  await refused('{role: "user"}', /JavaScript/);
  await refused('["C:\\users"]', /invalid escape/);
  await refused('[1,,2]', /expected a value, found ','/);
  await refused('{\x1b}', /found U\+001B/);
  await refused('['.repeat(9000), /deeper than 2000/);
  const whole = '[{"a":[true,-1.5e3,"\\u00e9\\n"]}, {}]';
  for (let end = 1; end < whole.length; end++) await refused(whole.slice(0, end), /truncated/);
});

test('a large object streams its largest list, with the fields around it', async () => {
  const data = Array.from({ length: 17 }, (_, id) => ({ id, text: 'x'.repeat(MIB) }));
  const { records } = await read(`${LINE}${JSON.stringify({ tags: [1], data, id: 'z' })}\n${LINE}`);
  assert.deepEqual(
    records.map(({ value }) => value),
    [MESSAGE, ...data, MESSAGE],
  );
  const { key, fields } = records[1]?.within ?? {};
  assert.deepEqual([key, fields], ['data', { tags: [1], id: 'z' }]);
  const nested = { tags: [1], mapping: { data } };
  assert.deepEqual(await values(JSON.stringify(nested)), [nested]);
});

test('values are counted at any depth, but not inside strings', () => {
  const texts = ['7', '[ ]', '{"a":{}}', '[1,[2,3],{ }]', '["a,]\\"}",null]'];
  assert.deepEqual(
    texts.map((text) => countValues(Buffer.from(text))),
    [1, 1, 2, 6, 3],
  );
});
