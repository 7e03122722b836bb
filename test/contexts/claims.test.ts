/** Compaction claims. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { append, codeOf, compact, created, MemoryRows, TOMBSTONE, user } from '../support/contexts-fixture.ts';
import { CLAIM_TOKEN_BYTES, type Command } from '../../src/contexts/index.ts';

const START = 1_700_000_000_000;
const token = (n: number): Uint8Array => new Uint8Array(CLAIM_TOKEN_BYTES).fill(n);
const claim = (n: number, ttlSeconds = 60): Command => ({ type: 'claim', context: 'c', ttlSeconds, token: token(n) });
const claimed = (n: number, keepFromSeq = 0): Command => ({ type: 'compact', context: 'c', replacement: [user()], ifVersion: -1, keepFromSeq, claim: token(n) });
const twoMessages = (): MemoryRows => created({ tokenBudget: 1000 }, [user(100), user(100)]);

describe('a claim', () => {
  it('is held by one, extended by its holder, free after its time', () => {
    const rows = twoMessages();
    assert.deepEqual(rows.run(claim(1), START).reply, { ok: true, type: 'claim', expiresAt: START + 60_000 });
    assert.deepEqual(rows.run(claim(2), START + 59_999).reply, { ok: false, code: 'claim_held', expiresAt: START + 60_000 });
    assert.deepEqual(rows.run(claim(1), START + 59_999).reply, { ok: true, type: 'claim', expiresAt: START + 119_999 });
    assert.equal(codeOf(rows.run(claim(2), START + 119_999).reply), 'ok');
  });

  it('changes neither version nor revision', () => {
    const rows = twoMessages();
    const { version, configRevision, window } = rows.head;
    rows.run(claim(1), START);
    assert.deepEqual([rows.head.version, rows.head.configRevision], [version, configRevision]);
    assert.deepEqual(rows.head.window, window);
  });

  it('stops other compactions and ends with its own', () => {
    const rows = twoMessages();
    rows.run(claim(1), START);
    const held = { ok: false, code: 'claim_held', expiresAt: START + 60_000 };
    assert.deepEqual(rows.run(compact([user()]), START + 1).reply, held);
    assert.deepEqual(rows.run(claimed(2), START + 1).reply, held);
    assert.equal(rows.head.version, 2);
    // Messages appended while the summary is written are kept.
    rows.run(append([user()]), START + 2);
    assert.equal(codeOf(rows.run(claimed(1, 3), START + 3).reply), 'ok');
    assert.equal(rows.shown(), 'r0,3');
    assert.equal(rows.head.claim, null);
    assert.equal(codeOf(rows.run(claim(2), START + 4).reply), 'ok');
  });

  it('that is over or given back stops nobody', () => {
    const rows = twoMessages();
    rows.run(claim(1), START);
    assert.equal(codeOf(rows.run(compact([user()]), START + 60_000).reply), 'ok');
    rows.run(claim(1), START + 60_000);
    assert.equal(codeOf(rows.run(claim(2, 0), START + 60_001).reply), 'claim_held');
    assert.deepEqual(rows.run(claim(1, 0), START + 60_001).reply, { ok: true, type: 'claim', expiresAt: 0 });
    assert.equal(codeOf(rows.run(compact([]), START + 60_001).reply), 'ok');
    assert.deepEqual(rows.run(claim(3, 0), START + 60_002).writes, []);
  });

  it('that is over in time still compacts, unless somebody else has claimed or compacted since', () => {
    const rows = twoMessages();
    rows.run(claim(1), START);
    assert.equal(codeOf(rows.run(claimed(1), START + 90_000).reply), 'ok');

    const raced = twoMessages();
    raced.run(append(Array.from({ length: 8 }, () => user())), START);
    raced.run(claim(1), START);
    raced.run(claim(2), START + 60_000);
    assert.equal(codeOf(raced.run(claimed(2, 5), START + 60_001).reply), 'ok');
    const { shown, version } = { shown: raced.shown(), version: raced.head.version };
    // Made of a window that is gone: applied, it would drop 5 to 8, which nobody has summarised.
    assert.deepEqual(raced.run(claimed(1, 9), START + 60_002).reply, { ok: false, code: 'claim_lost', version });
    assert.equal(raced.shown(), shown);
    raced.run(claim(3), START + 60_003);
    assert.equal(codeOf(raced.run(claimed(1, 9), START + 60_004).reply), 'claim_held');
    assert.equal(codeOf(raced.run(claimed(1, 9), START + 200_000).reply), 'claim_lost');
    // Its own compaction repeated, as after a lost answer.
    assert.equal(codeOf(raced.run(claimed(3, 9), START + 200_000).reply), 'ok');
    assert.equal(codeOf(raced.run(claimed(3, 9), START + 200_001).reply), 'claim_lost');
  });

  it('is refused where there is nothing to claim, and when malformed', () => {
    assert.equal(codeOf(new MemoryRows().run(claim(1)).reply), 'context_not_found');
    const rows = twoMessages();
    assert.equal(codeOf(rows.run(claim(1, 3601)).reply), 'invalid_command');
    assert.equal(codeOf(rows.run({ type: 'claim', context: 'c', ttlSeconds: 5, token: new Uint8Array(0) }).reply), 'invalid_command');
    rows.run(TOMBSTONE);
    assert.equal(codeOf(rows.run(claim(1)).reply), 'context_tombstoned');
  });
});
