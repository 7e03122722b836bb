/** Conditions, bounds and side effects of single writes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Command, NewMessage } from '../../src/contexts/index.ts';
import * as fixture from '../support/contexts-fixture.ts';
import { edit, patch, rewind } from './models/edits.ts';

const { append, codeOf, compact, created, policy, put, TOMBSTONE, user } = fixture;
const T = 1_700_000_000_000;
const UNDELETE: Command = { type: 'undelete', context: 'c' };
const named = (id: string, words = 'a'): NewMessage => ({
  ...fixture.message('user', [fixture.text(words)]),
  idText: Buffer.from(`"${id}"`),
});

test('a write is refused for a stale version, a missing message or a taken id, and writes nothing', () => {
  const rows = created({}, [named('a'), named('b')]);
  const refusals: [Command, string][] = [
    [append([user()], { ifVersion: 0 }), 'conflict'],
    [append([user()], { ifVersion: 3 }), 'conflict'],
    [edit(1, null, { ifVersion: 0 }), 'conflict'],
    [compact([], { ifVersion: 0 }), 'conflict'],
    [rewind(3), 'message_not_found'],
    [patch(3, '{}'), 'message_not_found'],
    [append([named('a', 'other')]), 'message_exists'],
    [append([named('n'), named('n')], { upsert: true }), 'message_exists'],
    [edit(1, named('b')), 'message_exists'],
    [append([user()], { erase: true }), 'invalid_command'],
    [append([user()], { key: 'k'.repeat(257) }), 'invalid_command'],
    [Object.assign(edit(1, user()), { model: 'other' }), 'model_mismatch'],
    [Object.assign(patch(1, '{"k":"a long value"}'), { bytesMax: 20 }), 'message_full'],
  ];
  for (const [i, [command, code]] of refusals.entries()) {
    const { reply, writes, events } = rows.run(command);
    assert.deepEqual([codeOf(reply), writes, events], [code, [], []], `row ${i}`);
  }
});

test('a repeated upsert gets the places of its first answer', () => {
  const rows = created({}, [named('a'), named('b')]);
  const messages = [named('n'), named('a', 'new'), named('b')];
  const upsert = append(messages, { upsert: true, key: 'k'.repeat(256) });
  const { reply } = rows.run(upsert);
  assert.deepEqual(
    [Object(reply).seqs, Object(reply).versions],
    [
      [3, 1, 2],
      [4, 3, 2],
    ],
  );
  assert.deepEqual(rows.run(upsert).reply, { ...reply, replayed: true });
});

test('a key holds for exactly 24 hours, and each keyed write deletes four that have expired', () => {
  const day = 86_400_000;
  const rows = created();
  const send = (key: string, at: number) => Object(rows.run(append([user()], { key }), at).reply);
  const kept = () => [...'abcdef'].filter((key) => rows.get('keyed', 'c', key)).join('');
  for (const key of 'abcdef') send(key, T);
  assert.equal(send('a', T + day).replayed, true);
  send('x', T + day + 1);
  assert.equal(kept(), 'ef');
  assert.equal(send('f', T + day + 1).replayed, false);
  assert.deepEqual([kept(), send('f', T + day + 1).replayed], ['f', true]);
});

test('each write moves updated_at, unless it changes nothing', () => {
  const rows = created({}, [user(), user()]);
  const changes = [
    put({ tokenBudget: 500 }),
    edit(1, named('a')),
    compact([]),
    TOMBSTONE,
    UNDELETE,
  ];
  for (const [i, command] of changes.entries()) {
    rows.run(command, T + i + 1);
    if (command.type !== 'compact') rows.run(command, T + 100);
    assert.equal(rows.head.updatedAt, T + i + 1, command.type);
  }
  assert.deepEqual([rows.head.version, rows.head.status], [6, 'active']);
});

test('a due compaction is announced once, and again after an undelete', () => {
  const rows = created({ tokenBudget: 1000, policy: policy({ strategy: 'manual' }) }, [user(200)]);
  const announces = (command: Command): boolean =>
    rows.run(command).events.some((event) => event.type === 'context' && event.compactionTriggered);
  const commands = [
    put({ tokenBudget: 100 }),
    append([user()]),
    compact([user(200)]),
    TOMBSTONE,
    UNDELETE,
  ];
  assert.deepEqual(commands.map(announces), [true, false, false, false, true]);
});

test('a draft has up to 1 KiB of metadata and a day to live, and each call costs 64 bytes', () => {
  const draft = { type: 'draft_open', context: 'c', draft: 'a', openMax: 1, bytesMax: 65 } as const;
  const open = (bytes: number, ttlSeconds: number): Command => ({
    ...draft,
    ttlSeconds,
    metadataText: new Uint8Array(bytes),
  });
  const add = (lines: string): Command => ({
    type: 'draft_add',
    context: 'c',
    draft: 'a',
    offset: 0,
    lines: Buffer.from(lines),
  });
  const rows = created();
  const commands = [open(1025, 1), open(0, 86_401), open(1024, 86_400), add('12'), add('1')];
  assert.deepEqual(
    commands.map((command) => codeOf(rows.run(command).reply)),
    ['invalid_command', 'invalid_command', 'ok', 'draft_full', 'ok'],
  );
});
