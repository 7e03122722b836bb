/** Erased messages of contexts that go on: no row holds a word of them, and all else is as it was. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { CALL_FORMAT, windowAt, type Command, type NewMessage } from '../../../src/contexts/index.ts';
import { replyError } from '../../../src/queries/reply-errors.ts';
import { append, assistant, call, codeOf, compact, created, MemoryRows, message, policy, result, system, text, textOf, tool, user, type Part, projected } from '../../support/contexts-fixture.ts';
import { checkSums, erase, fork } from '../models/edits.ts';

const bytes = (value: string): Uint8Array => new TextEncoder().encode(value);
const CLEAR: Command = { type: 'clear', context: 'c' };
const edit = (seq: number, replacement: NewMessage | null, erase = false): Command => ({ type: 'edit', context: 'c', seq, idText: new Uint8Array(), message: replacement, ifVersion: -1, model: '', erase });

function rowsWith(rows: MemoryRows, words: string): string[] {
  return [...rows.stored].filter(([name, row]) => `${name} ${textOf(row)}`.includes(words)).map(([name]) => name);
}

/** Each text is unique: <n>. */
const anyParts = fc.array(fc.constantFrom<(n: number) => Part>(() => call('a'), () => result('a'), (n) => call(`<${n}>`), () => call('b'), () => result('b')), { maxLength: 2 });
type Step = (next: () => NewMessage, lastSeq: number) => { readonly command: Command; readonly erasedFrom?: number; readonly erasedTo?: number };
const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    { weight: 8, arbitrary: fc.integer({ min: 1, max: 4 }).map((count): Step => (next) => ({ command: append(Array.from({ length: count }, next)) })) },
    { weight: 2, arbitrary: fc.nat().map((pick): Step => (next, last) => ({ command: edit(1 + (pick % (last + 1)), next()) })) },
    { weight: 1, arbitrary: fc.nat().map((pick): Step => (_, last) => ({ command: edit(1 + (pick % (last + 1)), null) })) },
    { weight: 2, arbitrary: fc.nat().map((pick): Step => (_, last) => ({ command: edit(1 + (pick % (last + 1)), null, true), erasedFrom: 1 + (pick % (last + 1)), erasedTo: 1 + (pick % (last + 1)) })) },
    { weight: 1, arbitrary: fc.tuple(fc.nat(), fc.boolean()).map(([pick, erases]): Step => (next, last) => {
      const rewindTo = pick % (last + 1);
      return { command: append([next()], { rewindTo, erase: erases }), ...(erases ? { erasedFrom: rewindTo + 1, erasedTo: last } : {}) };
    }) },
    { weight: 1, arbitrary: fc.nat().map((pick): Step => (next, last) => ({ command: compact([next()], { keepFromSeq: pick % (last + 2) }) })) },
  ),
  { maxLength: 25, size: 'max' },
);

describe('erased messages', () => {
  it('of any conversation leave no word in any row, and earlier windows either as they were or refused', async () => {
    await fc.assert(
      fc.property(steps, fc.iterator(anyParts, { minLength: Infinity }), fc.nat(), async (given, parts, anyRewind) => {
        const rows = created({ tokenBudget: 400, policy: policy({ limit: 12 }) });
        let count = 0;
        const next = (): NewMessage => {
          const n = ++count;
          const extra = (parts.next().value ?? []).map((make: (n: number) => Part) => make(n));
          return { ...message('user', [text(`<${n}>`), ...extra]), idText: new TextEncoder().encode(`"id<${n}>"`) };
        };
        /** Texts that each message ever had. */
        const texts = new Map<number, string[]>();
        const gone = new Set<string>();
        const windows = new Map<number, string>();
        for (const step of given) {
          const { lastSeq } = rows.head;
          const from = count;
          const { command, erasedFrom = 0, erasedTo = -1 } = step(next, lastSeq);
          if (codeOf(rows.run(command).reply) !== 'ok') continue;
          const names = Array.from({ length: count - from }, (_, i) => `<${from + i + 1}>`);
          if (command.type === 'append') names.forEach((name, i) => texts.set(lastSeq + 1 + i, [name]));
          if (command.type === 'edit') texts.get(command.seq)?.push(...names);
          for (let seq = erasedFrom; seq <= erasedTo; seq++) for (const name of texts.get(seq) ?? []) gone.add(name);
          windows.set(rows.head.version, shown(rows, rows.head.version) ?? assert.fail());
        }
        if (rows.head.erasing) await erase(rows);
        for (const name of gone) assert.deepEqual(rowsWith(rows, name), [], `${name} was erased`);
        checkSums(rows, 'after the erasure');
        for (const [version, then] of windows) {
          const now = shown(rows, version);
          if (now !== null) assert.equal(now, then, `version ${version}`);
          else assert.ok([...gone].some((name) => then.includes(name)) || then.includes('r0'), `version ${version} held nothing that was erased: ${then}`);
        }
        assert.notEqual(shown(rows, rows.head.version), null, 'the present window');
        rows.run(append([user()], { rewindTo: anyRewind % (rows.head.lastSeq + 1) }));
        checkSums(rows, 'after a rewind');
      }),
      { numRuns: 120 },
    );
  });

  const lively = (): MemoryRows => {
    const rows = created({ tokenBudget: 500, metadataText: new TextEncoder().encode('{"who":"kept"}') });
    rows.run(append([{ ...system(), idText: new TextEncoder().encode('"osprey"') }, message('user', [text('osprey')]), assistant(call('osprey')), tool('osprey')], { key: 'osprey' }));
    rows.run(edit(2, message('user', [text('osprey again')])));
    rows.run(compact([message('user', [text('osprey'), call('osprey-2')])]));
    return rows;
  };

  it('a cleared context is empty and usable at once, with its settings', async () => {
    const rows = lively();
    assert.ok(rowsWith(rows, 'osprey').length > 5);
    const { events, reply } = rows.run(CLEAR);
    assert.deepEqual(reply, { ok: true, type: 'purge', complete: false });
    assert.deepEqual(events.map(({ type }) => type), ['rewound', 'erasing', 'context']);
    assert.deepEqual([rows.shown(), rows.config('c')?.tokenBudget], ['', 500]);
    // Before the leader has done anything: the old key and the old call mean nothing.
    assert.deepEqual(rows.run(append([system(), tool('osprey')], { key: 'osprey', digest: 2 })).reply, { ok: true, type: 'append', firstSeq: 5, firstVersion: 8, tokens: [10, 10], replayed: false });
    assert.equal(rows.shown(), '5,6');
    rows.run(append([assistant(call('new'))]));
    await erase(rows);
    assert.deepEqual(rowsWith(rows, 'osprey').sort(), ['keyedRing|c|2', 'keyed|c|osprey', 'message|c|6'], 'only what came since');
    rows.run(append([tool('new')]));
    assert.equal(rows.shown(), '5,6,7,8');
  });

  it('a rewind to a window whose summary was erased leaves the summary out', async () => {
    const rows = created({}, [user(), user()]);
    // From CALL_FORMAT on, the erasure withdraws the summary at once.
    rows.format = CALL_FORMAT - 1;
    rows.run(append([], { rewindTo: 1 }));
    rows.run(compact([user()], { keepFromSeq: 1 }));
    rows.run(append([], { rewindTo: 1, erase: true }));
    rows.run(append([user()]));
    assert.equal(rows.shown(), 'r0,1,3');
    rows.run(compact([], { keepFromSeq: 3 }));
    await erase(rows);
    rows.run(append([], { rewindTo: 2 }));
    assert.equal(rows.shown(), '1');
    checkSums(rows, 'after the rewind');
  });

  it('a fork from before the summary was erased leaves it out', async () => {
    const rows = created({ tokenBudget: 10, policy: policy({ limit: 1, pin: false }) }, [user(), user()]);
    rows.run(compact([user()]));
    rows.run(edit(2, null));
    rows.run(append([], { rewindTo: 1, erase: true }));
    rows.run(append([user()]));
    assert.equal(rows.shown(), '3');
    await erase(rows);
    const copy = new MemoryRows();
    fork(rows, copy, { atSeq: 2 });
    assert.equal(copy.shown(), '1');
  });

  it('a repeated clear tells whether all is gone, and clears what came since', async () => {
    const rows = lively();
    rows.run(CLEAR);
    const { version } = rows.head;
    assert.deepEqual(rows.run(CLEAR).reply, { ok: true, type: 'purge', complete: false });
    await erase(rows);
    assert.deepEqual(rows.run(CLEAR).reply, { ok: true, type: 'purge', complete: true });
    assert.equal(rows.head.version, version);
    rows.run(append([user()]));
    assert.deepEqual(rows.run(CLEAR).reply, { ok: true, type: 'purge', complete: false });
  });

  it('a clear ends drafts, and leaves one that was opened later', async () => {
    const rows = lively();
    const open = (draft: string): Command => ({ type: 'draft_open', context: 'c', draft, ttlSeconds: 10, metadataText: bytes('{}'), bytesMax: 10_000, openMax: 9 });
    const add = (draft: string, offset: number): Command => ({ type: 'draft_add', context: 'c', draft, offset, lines: bytes('"falcon"') });
    for (const command of [open('a'), add('a', 0), add('a', 1), open('b'), add('b', 0)]) assert.equal(codeOf(rows.run(command).reply), 'ok');
    assert.deepEqual(rows.run(CLEAR).events.filter(({ type }) => type === 'draft').length, 2);
    assert.equal(codeOf(rows.run(add('b', 1)).reply), 'draft_not_found');
    for (const command of [open('a'), add('a', 0)]) assert.equal(codeOf(rows.run(command).reply), 'ok');
    await erase(rows);
    assert.deepEqual(rowsWith(rows, 'falcon'), ['draftChunk|c|a/0']);
    // The draft of an erased message holds its text.
    for (const command of [open('b'), { type: 'draft_end', context: 'c', draft: 'a', reason: 'deleted' }, append([user()]), edit(rows.head.lastSeq + 1, null, true)] as const) assert.equal(codeOf(rows.run(command).reply), 'ok');
    await erase(rows);
    assert.deepEqual(rowsWith(rows, 'falcon'), []);
    assert.equal(codeOf(rows.run(add('b', 0)).reply), 'ok');
  });

  it('are refused with 429 beyond 1000 pending erasures', () => {
    const rows = created();
    rows.run(append(Array.from({ length: 1000 }, () => user())));
    rows.run(append([user()]));
    for (let seq = 1; seq <= 1000; seq++) assert.equal(codeOf(rows.run(edit(seq, null, true)).reply), 'ok');
    for (const command of [edit(1001, null, true), append([], { rewindTo: 1000, erase: true })]) assert.equal(codeOf(rows.run(command).reply), 'erasures_pending');
    assert.equal(replyError('c', { ok: false, code: 'erasures_pending' }).status, 429);
  });

  it('can have been removed before, or be only in the archive', async () => {
    const rows = lively();
    rows.run(edit(2, null));
    rows.run(compact([]));
    const { version } = rows.head;
    assert.deepEqual(rows.run(edit(2, null, true)).reply, { ok: true, type: 'edit', seq: 2, version, tokens: 0 });
    assert.equal(codeOf(rows.run(edit(9, null, true)).reply), 'message_not_found');
    // Messages with ids stay until the index has them.
    rows.run(append(Array.from({ length: 64 }, () => user())));
    rows.run({ type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto: 4, version, configRevision: 0 }], tailKeep: 0 });
    assert.equal(rows.head.trimmedSeq, 4);
    assert.equal(codeOf(rows.run(edit(1, null, true)).reply), 'ok');
    await erase(rows);
    assert.deepEqual([...rows.stored.keys()].filter((name) => /^(message|former|messageId)\|/.test(name) && rowsWith(rows, 'osprey').includes(name)), []);
    assert.equal(rows.stored.has('message|c|2'), false, 'a trimmed row does not come back');
  });
});

/** The window of a version as text; null if it is refused. */
function shown(rows: MemoryRows, version: number): string | null {
  const view = windowAt(rows, 'c', version);
  if (view === null || 'code' in view) return null;
  const projection = projected(rows, 'c', view, { budgetTokens: null, full: true });
  return projection.missing > 0 ? null : projection.elements.map(({ source, row }) => `${source === 'replacement' ? 'r0' : ''}${textOf(row.bytes, row.partsStart, row.partsEnd)}`).join(' ');
}
