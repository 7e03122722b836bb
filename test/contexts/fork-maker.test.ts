/** The person who forks another's context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { copyCommand, POSITION_FORMAT, shareOf } from '../../src/contexts/index.ts';
import { append, MemoryRows, put, user } from '../support/contexts-fixture.ts';

test('her erasure reaches the fork, which stays with its owner', () => {
  const rows = new MemoryRows();
  rows.format = POSITION_FORMAT;
  for (const command of [put(), append([{ ...user(), author: 'bob' }])])
    rows.run({ ...command, origin: { person: 'bob', beganAt: 0 } });
  const source = { rows, id: 'c', header: rows.head, config: rows.config('c') ?? assert.fail() };
  const query = { to: 'fork', atSeq: null, version: null, fromSeq: 1, metadata: null };
  const copy = copyCommand(source, query);
  if ('ok' in copy) assert.fail(copy.code);
  rows.run({ ...copy, origin: { person: 'ada', beganAt: 0 } });
  const fork = { context: 'fork', config: rows.config('fork') ?? null };
  assert.deepEqual([shareOf(rows, fork, 'ada'), shareOf(rows, fork, 'bob')], ['part', 'whole']);
});
