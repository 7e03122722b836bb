/** Appends with `imported`: the context has the times of the original, and expires by the write. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { COMMAND_FORMAT, FLOOR_FORMAT, lastMessageAt } from '../../src/contexts/index.ts';
import { append, created, MemoryRows, put, TOMBSTONE, user } from '../support/contexts-fixture.ts';

const NOW = 1_700_000_000_000;

function importInto(rows: MemoryRows, createdAt: number, updatedAt: number): number[] {
  rows.run({ ...append([user()]), imported: { createdAt, updatedAt } }, NOW);
  return [rows.head.createdAt, rows.head.updatedAt];
}

test('only a context without messages goes back in time, and none goes beyond now', () => {
  const rows = created();
  assert.deepEqual(importInto(rows, 100, 200), [100, 200]);
  assert.deepEqual(importInto(rows, 50, 150), [100, 200]);
  assert.deepEqual(importInto(rows, 100, 300), [100, 300]);
  assert.deepEqual(importInto(rows, 100, NOW + 1), [100, NOW]);
  assert.deepEqual(importInto(created(), 300, 200), [200, 200]);
  assert.deepEqual(importInto(created(), 0, 0), [NOW, NOW]);
});

test('the next write is no earlier than the import, and is not marked', () => {
  const rows = created();
  importInto(rows, 100, 200);
  rows.run(append([user()]), NOW - 1000);
  assert.deepEqual([rows.head.updatedAt, rows.head.imported?.seq], [NOW, 1]);
});

test('a ttl counts from the import', () => {
  const rows = created({ ttlSeconds: 60 });
  importInto(rows, 100, 200);
  rows.run({ type: 'expire', context: 'c' }, NOW + 59_999);
  assert.equal(rows.head.status, 'active');
  rows.run({ type: 'expire', context: 'c' }, NOW + 60_000);
  assert.equal(rows.head.status, 'purged');
});

test('a context of an earlier format keeps the place of its last change until its next message', () => {
  const rows = Object.assign(new MemoryRows(), { format: FLOOR_FORMAT });
  rows.run(put(), NOW);
  rows.run(append([user()]), NOW + 1);
  rows.run(put({ tokenBudget: 900 }), NOW + 2);
  assert.deepEqual([rows.head.lastMessageAt, lastMessageAt(rows.head)], [undefined, NOW + 2]);
  rows.format = COMMAND_FORMAT;
  rows.run(TOMBSTONE, NOW + 3);
  rows.run({ type: 'undelete', context: 'c' }, NOW + 4);
  assert.equal(lastMessageAt(rows.head), NOW + 2);
  rows.run(append([user()]), NOW + 5);
  assert.equal(lastMessageAt(rows.head), NOW + 5);
});
