/** Commands on a context: versions, checks and their order, idempotency, settings. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LISTED_MAX } from '../../src/contexts/window/cut-window.ts';
import { KEYED_AGE_MS_MAX, KEYED_MAX } from '../../src/contexts/records/idempotency.ts';
import { KEPT_MAX, decodeCompaction, decodeMessageRow } from '../../src/contexts/index.ts';
import { append, assistant, call, codeOf, compact, created, MemoryRows, message, policy, put, system, text, textOf, TOMBSTONE, tool, user } from '../support/contexts-fixture.ts';

describe('versions and seqs', () => {
  it('a new context has version 0 and revision 0, each message adds one version', () => {
    const rows = created();
    assert.equal(rows.head.version, 0);
    assert.equal(rows.head.configRevision, 0);
    const first = rows.run(append([user()])).reply;
    assert.deepEqual(first, { ok: true, type: 'append', firstSeq: 1, firstVersion: 1, tokens: [10], replayed: false });
    const many = rows.run(append([user(), user(7), user()])).reply;
    assert.deepEqual(many, { ok: true, type: 'append', firstSeq: 2, firstVersion: 2, tokens: [10, 7, 10], replayed: false });
    assert.equal(rows.head.version, 4);
    rows.run(compact([user()]));
    assert.equal(rows.head.version, 5);
    assert.equal(rows.head.lastSeq, 4);
    rows.run(TOMBSTONE);
    assert.equal(rows.head.version, 6);
  });

  it('automatic compaction adds no version', () => {
    const rows = created({ policy: policy({ limit: 4 }) }, Array.from({ length: 20 }, () => user()));
    assert.equal(rows.head.version, 20);
    assert.equal(rows.head.window.stableSinceVersion, 20);
  });

  it('stamps never go back within a context', () => {
    const rows = created();
    rows.run(append([user()]), 1_700_000_005_000);
    rows.run(append([user()]), 1_600_000_000_000);
    const row = decodeMessageRow(rows.get('message', 'c', 2) ?? assert.fail());
    assert.equal(row?.stampMs, 1_700_000_005_000);
  });

  it('events come in the order message, compaction, context', () => {
    const rows = created();
    assert.deepEqual(rows.run(append([user(), user()])).events.map((e) => e.type), ['message', 'message', 'context']);
    assert.deepEqual(rows.run(compact([])).events.map((e) => e.type), ['compaction', 'context']);
    assert.deepEqual(rows.run(TOMBSTONE).events, [{ type: 'tombstoned', context: 'c', version: 4 }]);
  });
});

describe('checks of an append come in order', () => {
  it('a context that is not there', () => {
    assert.equal(codeOf(new MemoryRows().run(append([user()], { key: 'k' })).reply), 'context_not_found');
  });

  it('a replay wins over tombstone, model and version', () => {
    const rows = created();
    const first = rows.run(append([user()], { key: 'k', ifVersion: 0 }));
    rows.run(append([user()]));
    rows.run(TOMBSTONE);
    const again = rows.run(append([user()], { key: 'k', ifVersion: 0, model: 'other' }));
    assert.deepEqual(again.reply, { ...first.reply, replayed: true });
    assert.equal(again.writes.length, 0);
    assert.equal(codeOf(rows.run(append([user()], { key: 'k', digest: 2 })).reply), 'idempotency_conflict');
  });

  it('tombstone before model before version, and none of them writes', () => {
    const rows = created();
    assert.equal(codeOf(rows.run(append([user()], { model: 'x', ifVersion: 9 })).reply), 'model_mismatch');
    const conflict = rows.run(append([user()], { ifVersion: 9 }));
    assert.deepEqual(conflict.reply, { ok: false, code: 'conflict', expected: 9, found: 0 });
    assert.equal(conflict.writes.length, 0);
    rows.run(TOMBSTONE);
    assert.equal(codeOf(rows.run(append([user()], { model: 'x', ifVersion: 9 })).reply), 'context_tombstoned');
  });

  it('refuses no messages and too many, and refuses all for one', () => {
    const rows = created();
    assert.equal(codeOf(rows.run(append([])).reply), 'invalid_command');
    assert.equal(codeOf(rows.run(append(Array.from({ length: 1001 }, () => user()))).reply), 'invalid_command');
    const good = user();
    const bad = { ...good, parts: good.parts.map((part) => ({ ...part, end: 10_000 })) };
    assert.equal(codeOf(rows.run(append([good, bad])).reply), 'invalid_command');
    assert.equal(rows.head.lastSeq, 0);
  });
});

describe('idempotency keys', () => {
  it('are forgotten after a day', () => {
    const rows = created();
    const start = 1_700_000_000_000;
    rows.run(append([user()], { key: 'k' }), start);
    assert.equal(rows.run(append([user()], { key: 'k' }), start + KEYED_AGE_MS_MAX).writes.length, 0);
    const later = rows.run(append([user()], { key: 'k' }), start + KEYED_AGE_MS_MAX + 1).reply;
    assert.equal(later.ok && later.type === 'append' && later.firstSeq, 2);
    // The old ring entry of the same key goes without taking the new answer along.
    rows.run(append([user()], { key: 'other' }), start + KEYED_AGE_MS_MAX + 2);
    assert.equal(rows.run(append([user()], { key: 'k' }), start + KEYED_AGE_MS_MAX + 3).writes.length, 0);
  });

  it('keep their new answer when they are used again before the old one is swept', () => {
    const rows = created();
    const keyed = (i: number, stampMs: number) => rows.run(append([user()], { key: `k${i}` }), 1_700_000_000_000 + stampMs);
    for (let i = 0; i < 20; i++) keyed(i, 0);
    for (let i = 19; i >= 0; i--) keyed(i, KEYED_AGE_MS_MAX + 1);
    for (let i = 0; i < 20; i++) keyed(i, KEYED_AGE_MS_MAX + 2);
    assert.equal(rows.head.lastSeq, 40);
  });

  it('are kept for the newest 10,000 keyed writes, and storage stays bounded', () => {
    const rows = created();
    for (let i = 0; i < KEYED_MAX; i++) rows.run(append([user()], { key: `k${i}` }));
    assert.equal(rows.run(append([user()], { key: 'k0' })).writes.length, 0);
    rows.run(append([user()], { key: 'one more' }));
    assert.notEqual(rows.run(append([user()], { key: 'k0' })).writes.length, 0);
    let keyed = 0;
    for (const name of rows.stored.keys()) if (name.startsWith('keyed|')) keyed++;
    assert.equal(keyed, KEYED_MAX);
  });
});

describe('put', () => {
  it('merges settings and counts effective changes only', () => {
    const rows = created();
    rows.run(put({ tokenBudget: 500 }));
    assert.equal(rows.head.configRevision, 1);
    assert.equal(rows.config('c')?.triggerRatio, 0.7);
    assert.deepEqual(rows.run(put({ tokenBudget: 500 })).writes, []);
    rows.run(put({ policy: policy({ limit: 3 }), model: 'gpt-4o' }));
    assert.equal(rows.head.configRevision, 2);
    assert.equal(rows.config('c')?.tokenBudget, 500);
  });

  it('a put that expects no context changes none that exists', () => {
    const rows = new MemoryRows();
    assert.equal(rows.run(put({}, { ifConfigRevision: 0 })).reply.ok, true);
    assert.equal(codeOf(rows.run(put({ model: 'm' }, { ifConfigRevision: 0 })).reply), 'revision_conflict');
    assert.equal(rows.run(put({ model: 'm' }, { ifConfigRevision: 0, mustExist: true })).reply.ok, true);
  });

  it('an append stores its messages, but not a renewal of an outdated revision', () => {
    const rows = created();
    const renewing = (ifConfigRevision: number) => ({ ...append([user()]), renewal: { settings: { tokenBudget: 700 }, ifConfigRevision, mustExist: true } });
    const state = () => [rows.head.lastSeq, rows.head.configRevision, rows.config('c')?.tokenBudget];
    rows.run(put({ tokenBudget: 500 }));
    assert.equal(rows.run(renewing(0)).reply.ok, true);
    assert.deepEqual(state(), [1, 1, 500]);
    assert.equal(rows.run(renewing(1)).reply.ok, true);
    assert.deepEqual(state(), [2, 2, 700]);
  });

  it('compares the revision, must find what must exist, refuses the tombstoned and the senseless', () => {
    const rows = new MemoryRows();
    assert.equal(codeOf(rows.run(put({}, { mustExist: true })).reply), 'context_not_found');
    assert.equal(codeOf(rows.run(put({ triggerRatio: Number.NaN })).reply), 'invalid_command');
    rows.run(put());
    assert.deepEqual(rows.run(put({ model: 'm' }, { ifConfigRevision: 3 })).reply, { ok: false, code: 'revision_conflict', expected: 3, found: 0 });
    assert.equal(codeOf(rows.run(put({ policy: policy({ targetRatio: 2 }) })).reply), 'invalid_command');
    assert.equal(codeOf(rows.run(put({ policy: policy({ limit: 0 }) })).reply), 'invalid_command');
    rows.run(TOMBSTONE);
    assert.equal(codeOf(rows.run(put({ model: 'm' })).reply), 'context_tombstoned');
  });

  it('leaves the window to the next append', () => {
    const rows = created({}, Array.from({ length: 10 }, () => user()));
    rows.run(put({ tokenBudget: 50 }));
    assert.equal(rows.head.window.count, 10);
    assert.equal(rows.window().needsCompaction, true);
    rows.run(append([user()]));
    assert.equal(rows.shown(), '10,11');
  });
});

describe('tombstone', () => {
  it('is idempotent and refuses writes', () => {
    const rows = created();
    rows.run(TOMBSTONE);
    assert.deepEqual(rows.run(TOMBSTONE), { reply: { ok: true, type: 'tombstone' }, events: [], writes: [], header: null, config: null });
    assert.equal(codeOf(rows.run(compact([])).reply), 'context_tombstoned');
    assert.equal(codeOf(new MemoryRows().run(TOMBSTONE).reply), 'context_not_found');
  });
});

describe('costs', () => {
  it('an append that does not compact reads no message and writes header and message only', () => {
    const rows = created({}, [user(), assistant(call('a'))]);
    rows.reads.clear();
    const outcome = rows.run(append([user()]));
    assert.deepEqual(outcome.writes.map((write) => write.table), ['message', 'header']);
    assert.equal(rows.reads.size, 0);
    const answered = rows.run(append([tool('a')]));
    assert.deepEqual(answered.writes.map((write) => write.table), ['message', 'openCall', 'header']);
    assert.deepEqual([...rows.reads], [['openCall', 1]]);
  });
});

describe('compact', () => {
  it('replaces the window, keeps live messages, records itself', () => {
    const rows = created({}, [system(), user(), user(), user()]);
    rows.run(compact([user(5), assistant()], { keepFromSeq: 4 }));
    assert.equal(rows.shown(), 'r0,r1,4');
    assert.equal(rows.head.window.tokens, 25);
    const record = decodeCompaction(rows.get('compaction', 'c', 5) ?? assert.fail());
    assert.deepEqual(record, {
      version: 5,
      stampMs: 1_700_000_000_000,
      fromSeq: 1,
      toSeq: 3,
      replacementCount: 2,
      countBefore: 4,
      countAfter: 3,
      tokensBefore: 40,
      tokensAfter: 25,
    });
    assert.deepEqual(rows.window().segments, [
      { type: 'summary', fromSeq: 1, toSeq: 3 },
      { type: 'live', fromSeq: 4, toSeq: 4 },
    ]);
  });

  it('moves keep_from_seq back so that no unit is torn', () => {
    const rows = created({}, [user(), assistant(call('a'), call('b')), user(), tool('a'), tool('b'), user()]);
    rows.run(compact([user()], { keepFromSeq: 5 }));
    assert.equal(rows.shown(), 'r0,2,3,4,5,6');
  });

  it('keeps no result whose call lies too far back or leaves with the old replacement', () => {
    const rows = created({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual' }) }, [assistant(call('far'))]);
    for (let i = 0; i < 2 * KEPT_MAX; i += 1000) rows.run(append(Array.from({ length: 1000 }, () => user())));
    rows.run(append([tool('far'), user()]));
    const { lastSeq } = rows.head;
    rows.run(compact([assistant(call('open'))], { keepFromSeq: lastSeq - 2 }));
    assert.equal(rows.shown(), `r0,${lastSeq - 2},${lastSeq}`);
    rows.run(append([tool('open'), user()]));
    assert.equal(rows.shown(), `r0,${lastSeq - 2},${lastSeq},${lastSeq + 1},${lastSeq + 2}`);
    rows.run(compact([user()], { keepFromSeq: lastSeq }));
    assert.equal(rows.shown(), `r0,${lastSeq},${lastSeq + 2}`);
    assert.equal(rows.head.window.count, 3);
  });

  it('names no more messages than a window can describe, however many results have lost their call', () => {
    const rows = created({ tokenBudget: 1_000_000, policy: policy({ strategy: 'manual', pin: false }) });
    rows.run(append([assistant(call('far'))]));
    for (let i = 0; i < 9; i++) rows.run(append(Array.from({ length: 1000 }, (_, at) => (at % 4 === 3 ? user() : tool('far')))));
    rows.run(compact([user()], { keepFromSeq: rows.head.lastSeq + 1 - KEPT_MAX }));
    const { excluded, pinned, count } = rows.head.window;
    assert.ok(excluded.length + pinned.length <= LISTED_MAX, `${excluded.length + pinned.length} are named`);
    assert.ok(count > 500 && rows.shown().startsWith('r0,'), `${count} are left`);
  });

  it('refuses to keep more messages than a node may read at a time, however many there are', () => {
    const rows = created({ policy: policy({ strategy: 'manual' }) });
    for (let i = 0; i <= KEPT_MAX; i += 1000) rows.run(append(Array.from({ length: 1000 }, () => user())));
    const { lastSeq } = rows.head;
    const firstSeq = lastSeq + 1 - KEPT_MAX;
    assert.ok(firstSeq > 1);
    assert.deepEqual(rows.run(compact([], { keepFromSeq: firstSeq - 1 })).reply, { ok: false, code: 'invalid_keep_from_seq', firstSeq, lastSeq });
    assert.ok(rows.run(compact([], { keepFromSeq: firstSeq })).reply.ok);
    assert.equal(rows.head.window.count, KEPT_MAX);
  });

  it('refuses a keep_from_seq outside 1 … last_seq + 1', () => {
    const rows = created({}, [user()]);
    assert.deepEqual(rows.run(compact([], { keepFromSeq: 3 })).reply, { ok: false, code: 'invalid_keep_from_seq', firstSeq: 1, lastSeq: 1 });
    rows.run(compact([], { keepFromSeq: 2 }));
    assert.equal(rows.shown(), '');
    assert.deepEqual(rows.run(compact([], { ifVersion: 1 })).reply, { ok: false, code: 'conflict', expected: 1, found: 2 });
  });

  it('keeps earlier replacements stored', () => {
    const rows = created({}, [user()]);
    rows.run(compact([message('user', [text('first')])]));
    rows.run(compact([message('user', [text('second')])]));
    const old = decodeMessageRow(rows.get('replacement', 'c', 2 * 2 ** 20) ?? assert.fail()) ?? assert.fail();
    assert.match(textOf(old.bytes, old.partsStart, old.partsEnd), /first/);
    assert.equal(rows.shown(), 'r0');
  });
});
