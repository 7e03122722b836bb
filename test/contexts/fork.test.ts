/** Forks held against their source: the messages it had, and the window that a rewind of the source would give. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { copyCommand, decodeMessageRow, Removals, windowAt, type Command, type CommandOf, type MessageRow, type NewMessage } from '../../src/contexts/index.ts';
import { append, assistant, call, codeOf, compact, created, MemoryRows, policy, put, system, textOf, tool, user } from '../support/contexts-fixture.ts';
import { checkSums, checkWindow, fork, slices } from './models/edits.ts';
import { anyMessage, anyPut, plainMessage } from './models/windows.ts';
import { ROUNDS } from '../support/seed.ts';

function contentOf(row: MessageRow): string {
  return `${row.stampMs} ${row.tokens} ${row.edit?.stampMs ?? ''} ${textOf(row.bytes, row.roleStart)}`;
}

function log(rows: MemoryRows, to = rows.head.lastSeq): string[] {
  const removals = new Removals(rows, 'c');
  const seqs = Array.from({ length: to }, (_, i) => i + 1).filter((seq) => removals.versionOf(seq) === 0);
  return seqs.map((seq) => contentOf(decodeMessageRow(rows.get('message', 'c', seq) ?? assert.fail(`message ${seq} is missing`)) ?? assert.fail()));
}

function shown(rows: MemoryRows): unknown {
  const { elements, countedTokens, needsCompaction } = rows.window(null, true);
  return { countedTokens, needsCompaction, elements: elements.map(({ row, kept, tokens }) => ({ content: contentOf(row), kept, tokens })) };
}

const edit = (seq: number, message: Extract<Command, { type: 'edit' }>['message']): CommandOf<'edit'> => ({ type: 'edit', context: 'c', seq, idText: new Uint8Array(), message, ifVersion: -1, model: '', erase: false });
/** Any calls but appends that keep a policy, with messages from `anyOf`. */
const histories = (anyOf: fc.Arbitrary<NewMessage>): fc.Arbitrary<Command[]> =>
  fc.array(
    fc.oneof(
      { weight: 8, arbitrary: fc.array(anyOf, { minLength: 1, maxLength: 6 }).map((messages) => append(messages)) },
      { weight: 2, arbitrary: fc.tuple(fc.integer({ min: 1, max: 40 }), fc.option(anyOf)).map(([seq, message]) => edit(seq, message)) },
      { weight: 1, arbitrary: fc.tuple(fc.nat(40), fc.array(anyOf, { maxLength: 3 })).map(([rewindTo, messages]) => append(messages, { rewindTo })) },
      { weight: 1, arbitrary: anyPut },
      { weight: 2, arbitrary: fc.tuple(fc.array(anyOf, { maxLength: 2 }), fc.nat(40)).map(([replacement, keepFromSeq]) => compact(replacement, { keepFromSeq })) },
    ),
    { maxLength: 25, size: 'max' },
  );

describe('a fork', () => {
  /** `isExact`: the window is that of the source. A copy pairs calls and results again, so reused call ids may be paired otherwise. */
  const checkForks = async (anyOf: fc.Arbitrary<NewMessage>, isExact: boolean): Promise<void> => {
    await fc.assert(
      fc.property(histories(anyOf), fc.nat(), fc.integer({ min: 1, max: 9 }), fc.nat(), (given, anySeq, size, anyRewind) => {
        const source = new MemoryRows();
        for (const command of [put({ tokenBudget: 300, policy: policy({ limit: 12 }) }), ...given]) source.run(command);
        const atSeq = anySeq % (source.head.lastSeq + 1);
        const copy = new MemoryRows();
        fork(source, copy, { atSeq, size });
        assert.deepEqual(log(copy), log(source, atSeq));
        checkSums(copy, 'the copy');
        if (isExact) {
          const rewound = new MemoryRows();
          for (const [name, row] of source.stored) rewound.stored.set(name, row);
          // Without a policy, which would cut the window again.
          const { savings: _, ...settings } = source.config('c')?.policy ?? assert.fail();
          rewound.run(put({ policy: { ...settings, strategy: 'manual' } }));
          rewound.withoutRefills();
          if (log(source).length > log(source, atSeq).length) rewound.run(append([], { rewindTo: atSeq }));
          assert.deepEqual(shown(copy), shown(rewound));
        }
        for (let version = 0; version <= copy.head.version; version++) assert.ok(!('code' in (windowAt(copy, 'c', version) ?? assert.fail())), `version ${version}`);
        copy.run(append([user(), assistant()]));
        checkSums(copy, 'after an append');
        copy.run(append([], { rewindTo: anyRewind % (copy.head.lastSeq + 1) }));
        checkSums(copy, 'after a rewind');
      }),
      { numRuns: 30 * ROUNDS },
    );
  };

  it('has the messages and the window of its source, and goes on as any context', () => checkForks(plainMessage, true));

  it('has the messages of its source and a valid window, whatever tools were called', () => checkForks(anyMessage, false));

  const started = (): MemoryRows => {
    const rows = created({ ttlSeconds: 5, policy: policy({ strategy: 'manual' }) });
    rows.run(append([system(), user(), assistant(call('a')), tool('a'), user(), assistant()]), 1_600_000_000_000);
    return rows;
  };

  it('keeps a summary when its newest messages are taken back', () => {
    const source = started();
    source.run(compact([user(3)], { keepFromSeq: 5 }));
    const copy = new MemoryRows();
    fork(source, copy);
    assert.equal(copy.shown(), 'r0,5,6');
    copy.run(append([assistant()], { rewindTo: 5 }));
    assert.equal(copy.shown(), 'r0,5,7');
    copy.run(append([], { rewindTo: 2 }));
    assert.equal(copy.shown(), '1,2', 'the summary is of messages that are gone');
  });

  it('pairs no result of its window with a call that has left it', () => {
    const source = created({ policy: policy({ strategy: 'manual' }) }, [user(), user(), tool('a'), user()]);
    source.run(compact([], { keepFromSeq: 3 }));
    source.run(edit(1, assistant(call('a'))));
    const copy = new MemoryRows();
    fork(source, copy);
    assert.equal(copy.shown(), '3,4');
    checkWindow(copy, 'the copy');
  });

  it('answers its open calls', () => {
    const source = started();
    source.run(append([assistant(call('b'))]));
    const copy = new MemoryRows();
    fork(source, copy, { size: 2 });
    copy.run(append([tool('b')]));
    assert.equal(copy.shown(), '1,2,3,4,5,6,7,8');
    const row = decodeMessageRow(copy.get('message', 'c', 8) ?? assert.fail()) ?? assert.fail();
    assert.equal(row.linkCount, 1);
  });

  it('is hidden until its last message, is continued at the next one, and expires unfinished', () => {
    const source = started();
    const config = source.config('c') ?? assert.fail();
    const whole = copyCommand({ rows: source, id: 'c', header: source.head, config }, { to: 'c', atSeq: null, version: null, fromSeq: 1, metadata: null });
    if ('ok' in whole) assert.fail(whole.code);
    const [first, second, third] = slices(whole, 2);
    if (first === undefined || second === undefined || third === undefined) assert.fail();
    const copy = new MemoryRows();
    assert.equal(codeOf(copy.run(second).reply), 'context_not_found');
    copy.run(first);
    assert.deepEqual([put(), append([user()]), compact([])].map((command) => codeOf(copy.run(command).reply)), ['context_exists', 'context_exists', 'context_not_found']);
    const forkedFrom = { id: 'c', seq: 6, version: 6 };
    for (const repeated of [first, third]) assert.deepEqual(copy.run(repeated).reply, { ok: true, type: 'copy', forkedFrom, lastSeq: 2, complete: false });
    copy.run(second);
    const unfinished = new Map(copy.stored);
    assert.deepEqual([copy.head.status, copy.stored.has('unarchived|c|')], ['copying', false]);
    assert.deepEqual(copy.run(third).events, [{ type: 'context', context: 'c', version: 6, needsCompaction: false, usedTokens: 60 }]);
    assert.deepEqual([copy.head.status, copy.stored.has('unarchived|c|'), copy.stored.has('expiring|c|')], ['active', true, true]);
    assert.deepEqual(copy.run(first).reply, { ok: true, type: 'copy', forkedFrom, lastSeq: 6, complete: true });

    const left = new MemoryRows();
    for (const [name, row] of unfinished) left.stored.set(name, row);
    const stamp = 1_700_000_000_000;
    assert.deepEqual(left.run({ type: 'expire', context: 'c' }, stamp + 3_599_999).reply, { ok: true, type: 'expire', purged: false });
    assert.deepEqual(left.run({ type: 'expire', context: 'c' }, stamp + 3_600_000).reply, { ok: true, type: 'expire', purged: true });
    left.run({ type: 'purge_done', context: 'c' });
    assert.equal(codeOf(left.run(put()).reply), 'ok', 'nobody ever saw the id');
  });

  it('does not go on once messages of the source were erased, and can be cancelled while it is incomplete', () => {
    const source = started();
    const config = source.config('c') ?? assert.fail();
    const query = { to: 'c', atSeq: null, version: source.head.version, fromSeq: 3, metadata: null };
    const whole = copyCommand({ rows: source, id: 'c', header: source.head, config }, { ...query, version: null, fromSeq: 1 });
    if ('ok' in whole) assert.fail(whole.code);
    const [first = assert.fail()] = slices(whole, 2);
    source.run({ ...edit(1, null), erase: true });
    assert.deepEqual(copyCommand({ rows: source, id: 'c', header: source.head, config }, query), { ok: false, code: 'conflict', expected: query.version, found: query.version + 1 });
    const copy = new MemoryRows();
    copy.run(first);
    assert.deepEqual(copy.run({ type: 'cancel_copy', context: 'c' }).reply, { ok: true, type: 'purge', complete: false });
    assert.equal(copy.head.status, 'purged');
    assert.deepEqual(source.run({ type: 'cancel_copy', context: 'c' }).reply, { ok: true, type: 'purge', complete: true });
    assert.equal(source.head.status, 'active');
  });

  it('refuses an id that is in use', () => {
    const source = started();
    const config = source.config('c') ?? assert.fail();
    const command = copyCommand({ rows: source, id: 'c', header: source.head, config }, { to: 'c', atSeq: null, version: null, fromSeq: 1, metadata: null });
    if ('ok' in command) assert.fail(command.code);
    assert.equal(codeOf(source.run(command).reply), 'context_exists');
    source.run({ type: 'purge', context: 'c' });
    assert.equal(codeOf(source.run(command).reply), 'context_purged');
  });
});
