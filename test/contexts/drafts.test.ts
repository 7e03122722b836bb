/** Drafts in the state machine, held against a model that keeps lists. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { readDraft, type Command } from '../../src/contexts/index.ts';
import { DRAFT_STEP_ROWS_MAX } from '../../src/contexts/commands/drafts.ts';
import { codeOf, MemoryRows, put, TOMBSTONE } from '../support/contexts-fixture.ts';
import { add, anyDraftCommand, at, DraftsModel, end, finish, KEPT_SECONDS, open } from './models/drafts.ts';

function started(seconds = 0): MemoryRows {
  const rows = new MemoryRows();
  rows.run(put(), at(seconds));
  return rows;
}

describe('drafts', () => {
  it('answer any sequence of calls as a model of lists does, and keep the same content', async () => {
    const seen = new Set<string>();
    await fc.assert(
      fc.property(fc.array(fc.tuple(anyDraftCommand, fc.constantFrom(0, 0, 0, 1, 5, 30)), { maxLength: 60, size: 'max' }), fc.boolean(), (steps, isPurged) => {
        const rows = started();
        const model = new DraftsModel();
        let seconds = 0;
        for (const [given, pause] of isPurged ? [...steps, [{ type: 'purge', context: 'c' }, 0] as const, ...steps.slice(0, 3)] : steps) {
          seconds += pause;
          const command = model.atEnd(given);
          const before = rows.head;
          const outcome = rows.run(command, at(seconds));
          const expected = model.reply(command, at(seconds));
          assert.partialDeepStrictEqual(outcome.reply, expected);
          seen.add(`${command.type} ${codeOf(outcome.reply)}${outcome.writes.length === 0 ? ' without effect' : ''}`);
          if (command.type !== 'draft_finish' && command.type !== 'purge') assert.deepEqual(rows.head, before, 'only messages change the context');
          if (model.isPurged) continue;
          model.check(rows);
          if (model.drafts.size === 0) assert.deepEqual([...rows.stored.keys()].filter((key) => key.startsWith('draft')), [], 'nothing is left of drafts that are gone');
        }
      }),
      { numRuns: 400 },
    );
    for (const code of ['draft_conflict', 'draft_full', 'draft_ended', 'draft_not_found', 'context_purged', 'ok']) assert.ok(seen.has(`draft_add ${code} without effect`), code);
    for (const reached of ['draft_add ok', 'draft_finish ok', 'draft_end ok', 'draft_open too_many_drafts without effect']) assert.ok(seen.has(reached), reached);
  });

  it('end with the final message in one step, and answer a repeated finish as the first', () => {
    const rows = started();
    rows.run(open('a'));
    rows.run(add('a', 0, '1'));
    const conflict = rows.run(finish('a', { ifVersion: 7 }));
    assert.equal(codeOf(conflict.reply), 'conflict');
    assert.equal(readDraft(rows, 'c', 'a')?.state, 'open', 'a refused append leaves the draft open');
    const first = rows.run(finish('a', { key: 'k' }));
    assert.deepEqual(first.events.map(({ type }) => type), ['message', 'context', 'draft']);
    assert.equal(readDraft(rows, 'c', 'a')?.version, 1);
    const again = rows.run(finish('a', { key: 'k' }));
    assert.partialDeepStrictEqual(again.reply, { ok: true, firstSeq: 1, replayed: true });
    assert.deepEqual(again.writes, []);
    assert.equal(codeOf(rows.run(finish('a', { key: 'k', digest: 2 })).reply), 'idempotency_conflict');
    assert.deepEqual(rows.run(finish('a')).reply, { ok: false, code: 'draft_ended', reason: 'finished', seq: 1 });
    assert.equal(rows.head.lastSeq, 1);
  });

  it('expire although the clock of a new leader is behind, and never early', () => {
    const rows = started();
    rows.run(open('a'), at(100));
    rows.run(add('a', 0, '1'), at(50));
    rows.run(end('a', 'expired'), at(109));
    assert.equal(readDraft(rows, 'c', 'a')?.state, 'open');
    rows.run(end('a', 'expired'), at(110));
    assert.equal(readDraft(rows, 'c', 'a')?.state, 'expired');
  });

  it('delete their rows in bounded steps', () => {
    const rows = started();
    rows.run(open('a', { bytesMax: 10_000_000 }));
    const count = 2 * DRAFT_STEP_ROWS_MAX + 1;
    for (let i = 0; i < count; i++) rows.run(add('a', i, '1'), at(0));
    rows.run(end('a', 'deleted'), at(0));
    const steps = [1, 2, 3].map(() => rows.run(end('a', 'expired'), at(KEPT_SECONDS)));
    assert.deepEqual(steps.map(({ reply, writes }) => [reply.ok && reply.type === 'draft_end' && reply.isLeft, writes.length]), [[true, DRAFT_STEP_ROWS_MAX + 1], [true, DRAFT_STEP_ROWS_MAX + 1], [false, 3]]);
    assert.deepEqual([...rows.stored.keys()].filter((key) => key.startsWith('draft')), []);
  });

  it('refuse chunks on a deleted context, but still end there', () => {
    const rows = started();
    rows.run(open('a'), at(0));
    rows.run(TOMBSTONE, at(0));
    assert.equal(codeOf(rows.run(add('a', 0, '1'), at(1)).reply), 'context_tombstoned');
    assert.equal(codeOf(rows.run(finish('a'), at(1)).reply), 'context_tombstoned');
    rows.run(end('a', 'expired'), at(10));
    assert.equal(readDraft(rows, 'c', 'a')?.state, 'expired');
  });

  it('keep a context with a ttl alive while they are written', () => {
    const rows = new MemoryRows();
    rows.run(put({ ttlSeconds: 5 }), at(0));
    rows.run(open('a'), at(4));
    rows.run(add('a', 0, '1'), at(8));
    assert.partialDeepStrictEqual(rows.run({ type: 'expire', context: 'c' }, at(17)).reply, { purged: false });
    assert.partialDeepStrictEqual(rows.run({ type: 'expire', context: 'c' }, at(18)).reply, { purged: true });
  });

  it('refuse what no server proposes', () => {
    const rows = started();
    for (const command of [open(''), open('a/b'), open('a', { ttlSeconds: 0 }), open('a', { metadataText: new Uint8Array(2000) })]) assert.equal(codeOf(rows.run(command).reply), 'invalid_command');
    rows.run(open('a'));
    assert.equal(codeOf(rows.run({ ...add('a', 0), lines: new Uint8Array(0) } as Command).reply), 'invalid_command');
    assert.equal(codeOf(rows.run(add('', 0, '1')).reply), 'draft_not_found');
  });
});
