/** The stages of a purged context, the purge by age, and the end of an id's reservation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encodeCommand, type Command } from '../../../src/contexts/index.ts';
import { screen } from '../../../src/replication/keep-out-of-log.ts';
import {
  append,
  codeOf,
  created,
  put,
  user,
  type MemoryRows,
} from '../../support/contexts-fixture.ts';
import { completePurge, DONE, PURGE, stepOf } from '../models/restores.ts';

const START = 1_700_000_000_000;
const DAY = 86_400_000;
const EXPIRE: Command = { type: 'expire', context: 'c' };
const DEFER: Command = { type: 'purge_defer', context: 'c' };
const OWN_ID: Command = { type: 'own_id', context: 'c' };
const FORGET: Command = { type: 'forget', context: 'c' };
const idle = (updatedBefore: number): Command => ({
  type: 'purge_idle',
  context: 'c',
  updatedBefore,
});
const chat = (): MemoryRows => created({ ttlSeconds: 1 }, [user()]);

function stageOf(rows: MemoryRows): string {
  const tables = ['purging', 'expired', 'uncleaned', 'reserved'] as const;
  return tables.filter((table) => rows.get(table, 'c', '') !== undefined).join();
}

test('a purge or a restore hastens an expiry in either stage', () => {
  for (const command of [PURGE, idle(0), stepOf(chat())]) {
    for (const stage of ['expired', 'uncleaned']) {
      const rows = chat();
      rows.run(EXPIRE, START + DAY);
      if (stage === 'uncleaned') rows.run(DEFER);
      assert.equal(stageOf(rows), stage);
      assert.deepEqual(rows.run(command).events, [{ type: 'hastened', context: 'c' }]);
      rows.run(DEFER);
      assert.deepEqual([stageOf(rows), rows.head.status], ['purging', 'purged']);
      rows.run(DONE);
      assert.deepEqual(rows.run(PURGE).reply, { ok: true, type: 'purge', complete: true });
    }
  }
});

test('an expiry is not deferred in the previous format, nor during an erasure', () => {
  const [old, erasing] = [chat(), chat()] as const;
  old.format = 7;
  erasing.run({ type: 'clear', context: 'c' });
  for (const rows of [old, erasing]) {
    rows.run(EXPIRE, START + DAY);
    assert.equal(stageOf(rows), 'purging');
  }
});

test('a purge by age spares a context with a later write, or an open draft', () => {
  const rows = chat();
  rows.run(append([user()]), START + 5);
  assert.deepEqual(rows.run(idle(START + 5)).writes, []);
  const limits = { ttlSeconds: 60, metadataText: Buffer.from('{}'), bytesMax: 9, openMax: 1 };
  rows.run({ type: 'draft_open', context: 'c', draft: 'd', ...limits });
  assert.deepEqual(rows.run(idle(START + 6)).writes, []);
  rows.run({ type: 'draft_end', context: 'c', draft: 'd', reason: 'deleted' });
  rows.run(idle(START + 6));
  assert.equal(stageOf(rows), 'purging');
});

test("an id of the store is free two days after its erasure, a client's never", () => {
  const [own, named] = [chat(), chat()] as const;
  own.run(OWN_ID);
  for (const rows of [own, named]) {
    rows.run(PURGE);
    completePurge(rows);
    rows.run(FORGET, START + 2 * DAY - 1);
    assert.equal(codeOf(rows.run(put()).reply), 'context_purged');
    rows.run(FORGET, START + 2 * DAY);
  }
  assert.equal(named.head.status, 'purged');
  assert.equal(own.header('c'), undefined);
  assert.equal(stageOf(own), '');
  const late = screen(own, encodeCommand(append([user()]), 1));
  assert.deepEqual(late, { ok: false, code: 'context_not_found' }, 'it stays out of the log');
});

test('a restore ends the reservation, so the next purge is not cut short', () => {
  const rows = chat();
  rows.run(OWN_ID);
  const backup = stepOf(rows);
  rows.run(PURGE);
  completePurge(rows);
  rows.run(backup);
  assert.equal(rows.head.hasOwnId, true);
  rows.run(PURGE);
  assert.deepEqual(rows.run(FORGET, START + 9 * DAY).writes, []);
});
