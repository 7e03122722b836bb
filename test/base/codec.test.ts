/** A table of optional fields. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { record, row, UINT, withOptionals } from '../../src/base/codec.ts';

const BASE = record({ id: UINT });

it('stores the fields that are present, the last of the table first', () => {
  const codec = row(withOptionals(BASE, { a: [5, UINT], b: [0, UINT], c: [2, UINT] }));
  const value = { id: 9, a: 7, c: 8 };
  const bytes = codec.encode(value);
  assert.deepEqual([...bytes], [1, 0x82, 0, 8, 0x85, 0, 7, 9]);
  assert.deepEqual(codec.decode(bytes), value);
});

it('refuses a number that is used twice', () => {
  assert.throws(
    () => withOptionals(BASE, { a: [5, UINT], b: [0, UINT], c: [5, UINT] }),
    /a and c both have the number 5/,
  );
});
