import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { MIGRATIONS } from '../../archiver/migrations.ts';

test('a change of the schema, or of a table that it is made from, needs a new migration', () => {
  assert.deepEqual(
    MIGRATIONS.map((sql) => hash('sha256', sql).slice(0, 8)),
    ['a37a4db5', '3b861735', 'e3b0c442', '10d0ae86', 'a06abc6e', '5a39678e', '5a5eb0bb'],
  );
});
