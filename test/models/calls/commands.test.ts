/** The two commands of a model call in the state machine, and the commands that end a call from outside. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  decodeErasures,
  CostRows,
  encodeCommand,
  listAside,
  listDrafts,
  readDraft,
  Removals,
  resultOf,
  withResult,
  type Command,
  type TurnChanges,
} from '../../../src/contexts/index.ts';
import { screen } from '../../../src/replication/keep-out-of-log.ts';
import { edit } from '../../contexts/models/edits.ts';
import {
  append,
  assistant,
  call as toolCall,
  codeOf,
  compact,
  created,
  finishDraft,
  MemoryRows,
  message,
  policy,
  put,
  result as toolResult,
  system,
  TOMBSTONE,
  usage as usageOf,
  user,
} from '../../support/contexts-fixture.ts';
import { begin, end, report } from './call-commands.ts';

const NOW = 1_700_000_000_000;
const NO_BYTES = new Uint8Array();
const KEY = { key: 'k', digest: Uint8Array.of(1) };
const CHUNKS = [{ offset: 0, lines: Buffer.from('1\n2') }];

const erase = (seq: number): Command => edit(seq, null, { erase: true });
const expire = (draft: string): Command => ({
  type: 'draft_end',
  context: 'c',
  draft,
  reason: 'expired',
});
const code = (rows: MemoryRows, command: Command, stampMs = NOW) =>
  codeOf(rows.run(command, stampMs).reply);
const current = (rows: MemoryRows) => new Removals(rows, 'c').current(1, rows.head.lastSeq + 1);
const erased = (rows: MemoryRows) =>
  decodeErasures(rows.get('purging', 'c', ''))?.map(({ fromSeq, endSeq }) => [fromSeq, endSeq]);

/** Each record as "id status tokens". */
function records(rows: MemoryRows): string[] {
  const costs = new CostRows(rows, 'c');
  return Array.from({ length: costs.end - costs.first }, (_, i) => {
    const { usage } = costs.at(costs.first + i)?.call ?? assert.fail();
    return `${usage.details?.billing?.id} ${resultOf(usage)?.status} ${usage.inputTokens}`;
  });
}

/** A context with one question, and the open call `a`. */
function asked(turn: Partial<TurnChanges> = {}): MemoryRows {
  const rows = new MemoryRows();
  assert.equal(code(rows, begin('a', { append: append([user()]), ...turn })), 'ok');
  return rows;
}

test('two commands create the context and store question, answer and record, and leave no draft', () => {
  const rows = asked();
  assert.deepEqual(listDrafts(rows, 'c').open, ['a']);
  assert.equal(code(rows, end('a', assistant())), 'ok');
  assert.equal(code(rows, end('a', assistant())), 'ok');
  assert.deepEqual([rows.head.lastSeq, records(rows)], [2, ['a completed 50']]);
  assert.deepEqual(
    [...rows.stored.keys()].filter((key) => key.startsWith('draft')),
    [],
  );
});

test('a draft with readers gets its last chunks, and stays for them', () => {
  const rows = asked();
  rows.run(end('a', assistant(), { chunks: CHUNKS }));
  assert.partialDeepStrictEqual(readDraft(rows, 'c', 'a'), {
    state: 'finished',
    offset: 2,
    seq: 2,
  });
  assert.deepEqual(records(rows), ['a completed 50']);
});

test('a refused beginning writes nothing, also if only its last step is refused', () => {
  const rows = created({}, [system(), user()]);
  const edits = [
    { seq: 1, idText: NO_BYTES, message: system(20), ifVersion: -1, model: '', erase: false },
  ];
  const refusals = [
    begin('a', { ifVersion: 1, edits }),
    begin('a', { ifVersion: 2, edits, append: append([user()], { model: 'other' }) }),
  ].map((command) => rows.run(command));
  assert.deepEqual(
    refusals.map(({ reply, writes }) => [codeOf(reply), writes]),
    [
      ['conflict', []],
      ['model_mismatch', []],
    ],
  );
  assert.deepEqual(new MemoryRows().run(begin('a', { ifVersion: 3 })).writes, []);
});

test('a second turn waits for the first, and a call aside neither waits nor is listed', () => {
  const rows = asked();
  assert.equal(code(rows, begin('b', { ifVersion: 1 })), 'too_many_drafts');
  assert.equal(code(rows, begin('title', null)), 'ok');
  assert.deepEqual(listDrafts(rows, 'c').open, ['a']);
  rows.run(expire('title'), NOW + 10_000);
  assert.deepEqual([records(rows), listAside(rows, 'c')], [['title lost 0'], []]);
});

test('a deleted context still renews a call aside', () => {
  const rows = asked();
  rows.run(begin('title', null));
  rows.run(TOMBSTONE);
  const renew = (draft: string) =>
    code(rows, { type: 'draft_add', context: 'c', draft, offset: 0, lines: NO_BYTES });
  assert.deepEqual([renew('title'), renew('a')], ['ok', 'context_tombstoned']);
});

test('a write without chunks renews a call', () => {
  const rows = asked();
  rows.run({ type: 'draft_add', context: 'c', draft: 'a', offset: 0, lines: NO_BYTES }, NOW + 9000);
  rows.run(expire('a'), NOW + 18_000);
  assert.equal(code(rows, end('a', assistant())), 'ok');
});

const ENDINGS: Readonly<Record<string, readonly [Command, string]>> = {
  'its expiry': [expire('a'), 'lost'],
  'its retry': [begin('b', { ifVersion: 1, replaces: 'a' }), 'lost'],
  'the deletion of its draft': [
    { type: 'draft_end', context: 'c', draft: 'a', reason: 'deleted' },
    'stopped',
  ],
  'a client that finishes its draft': [finishDraft('a', [assistant()]), 'stopped'],
  'the erasure of a message': [erase(1), 'stopped'],
  'an erasing rewind': [append([], { rewindTo: 0, erase: true }), 'stopped'],
};
for (const [name, [ending, status]] of Object.entries(ENDINGS)) {
  test(`after ${name}, a late end changes no message, and adds only the usage`, () => {
    const rows = asked();
    assert.equal(code(rows, ending, NOW + 10_000), 'ok');
    assert.deepEqual(records(rows), [`a ${status} 0`]);
    const { version } = rows.head;
    assert.deepEqual(rows.run(end('a', assistant())).writes, []);
    assert.equal(code(rows, end('a', null, { takeBack: { fromSeq: 1, toSeq: 1 } })), 'ok');
    assert.deepEqual([rows.head.version, records(rows)], [version, [`a ${status} 50`]]);
  });
}

test('after an erasure, the text of a late end does not enter the log', () => {
  for (const erasure of [
    erase(1),
    { type: 'clear', context: 'c' },
    { type: 'purge', context: 'c' },
  ] as const) {
    const rows = asked();
    rows.run(erasure);
    for (const late of [end('a', assistant()), end('a', null, { chunks: CHUNKS })]) {
      assert.equal(screen(rows, encodeCommand(late, rows.format))?.ok, false, erasure.type);
    }
  }
});

test('a deleted context refuses the answer, and takes the record', () => {
  const rows = asked();
  rows.run(TOMBSTONE);
  assert.deepEqual(
    [code(rows, end('a', assistant())), code(rows, end('a', null))],
    ['context_tombstoned', 'ok'],
  );
  assert.deepEqual([records(rows).length, listDrafts(rows, 'c').open], [1, []]);
});

test('a question is taken back without the messages that others have appended', () => {
  const rows = asked();
  rows.run(append([user()]));
  rows.run(end('a', null, { takeBack: { fromSeq: 1, toSeq: 1 } }));
  assert.deepEqual(current(rows), [2, 3]);
});

test('a key begins no further call once it was answered, or once something was erased', () => {
  const again = (rows: MemoryRows, idempotency = KEY) =>
    code(rows, begin('b', { ifVersion: rows.head.version, idempotency }));
  const [failed, answered, emptied] = [1, 2, 3].map(() => asked({ idempotency: KEY })) as [
    MemoryRows,
    MemoryRows,
    MemoryRows,
  ];
  failed.run(end('a', null));
  answered.run(end('a', assistant(), { idempotency: KEY }));
  emptied.run(erase(1));
  assert.deepEqual(
    [failed, answered, emptied].map((rows) => again(rows)),
    ['ok', 'call_answered', 'call_erased'],
  );
  assert.equal(again(answered, { ...KEY, digest: Uint8Array.of(2) }), 'idempotency_conflict');
});

test('after an erasure, a key without an answer begins a call for another request', () => {
  const rows = asked({ idempotency: KEY });
  rows.run(erase(1));
  const idempotency = { ...KEY, digest: Uint8Array.of(2) };
  assert.equal(code(rows, begin('b', { ifVersion: rows.head.version, idempotency })), 'ok');
});

/** The messages 1 and 2 were stored again as 4 and 5, and then as 8 and 9. */
function copiedTwice(): MemoryRows {
  const rows = created({}, [user(), assistant()]);
  for (const [prompt, firstSeq] of [
    [[system()], 1],
    [[system(), system()], 4],
  ] as const) {
    const copies = [0, 1].map((i) => ({ index: prompt.length + i, seq: firstSeq + i }));
    const moved = append([...prompt, user(), assistant()], { rewindTo: 0 });
    rows.run(begin(`a${firstSeq}`, { ifVersion: rows.head.version, append: moved, copies }));
    rows.run(end(`a${firstSeq}`, null, { report: null }));
  }
  return rows;
}

test('the erasure of a message reaches its originals and its copies, and nothing else', () => {
  for (const seq of [1, 4, 8]) {
    const rows = copiedTwice();
    assert.equal(code(rows, erase(seq)), 'ok');
    assert.deepEqual(erased(rows)?.toSorted(), [
      [1, 2],
      [4, 5],
      [8, 9],
    ]);
    assert.deepEqual(current(rows), [6, 8, 9, 10]);
  }
  const rows = copiedTwice();
  rows.run(append([], { rewindTo: 8, erase: true }));
  assert.deepEqual(erased(rows)?.toSorted(), [
    [2, 3],
    [5, 6],
    [9, 10],
  ]);
});

const FAILED = {
  status: 'failed',
  isRefused: false,
  error: null,
  firstTokenMs: -1,
  durationMs: 2,
} as const;
const next = (rows: MemoryRows, call: string, turn: Partial<TurnChanges> = {}) =>
  begin(call, { ifVersion: rows.head.version, ...turn });

test('a call needs a context that exists, and a turn one that is not deleted', () => {
  assert.equal(code(new MemoryRows(), { ...begin('a', {}), create: null }), 'context_not_found');
  const rows = created();
  rows.run(TOMBSTONE);
  assert.equal(code(rows, next(rows, 'a')), 'context_tombstoned');
  rows.run({ type: 'purge', context: 'c' });
  assert.deepEqual(
    [code(rows, begin('a', null)), code(rows, end('a', null))],
    ['context_purged', 'context_purged'],
  );
});

function begun(rows: MemoryRows, command: Command) {
  const { reply } = rows.run(command);
  assert.ok(reply.ok && reply.type === 'call_begin');
  return reply;
}

test('the settings for a new context change none that exists, and those of a turn do', () => {
  const rows = created({ tokenBudget: 500 });
  const isWhole = (command: Command) => begun(rows, command).isWindowWhole;
  const first = next(rows, 'a', { append: append([user(100)]) });
  assert.equal(isWhole({ ...first, create: { tokenBudget: 50 } }), true);
  const change = { settings: { tokenBudget: 50 }, ifConfigRevision: -1, mustExist: true };
  assert.equal(isWhole(next(rows, 'a', { put: change })), false);
});

test('a beginning tells its version, its last seq and the tokens of its window', () => {
  const rows = created({}, [user(100), user(100)]);
  rows.run(usageOf(rows.head.version, 300));
  const reply = begun(rows, next(rows, 'a', { append: append([user(100), user(100)]) }));
  assert.partialDeepStrictEqual(reply, {
    version: rows.head.version,
    lastSeq: 4,
    countedTokens: 400,
  });
  assert.ok(reply.usedTokens > 400);
  assert.equal(readDraft(rows, 'c', 'a')?.call?.version, rows.head.version);
});

test('a window is whole unless it lacks a message, has a replacement or exceeds its budget', () => {
  const isWhole = (command: Command) => {
    const rows = created({}, [user(), assistant()]);
    assert.equal(code(rows, command), 'ok');
    return begun(rows, next(rows, 'a', { append: append([user()]) })).isWindowWhole;
  };
  const manual = policy({ strategy: 'manual' });
  const commands = [
    append([], { rewindTo: 1 }),
    put({ tokenBudget: 30, policy: manual }),
    put({ tokenBudget: 29, policy: manual }),
    put({ policy: policy({ limit: 2 }) }),
    compact([system()], { keepFromSeq: 1 }),
  ];
  assert.deepEqual(commands.map(isWhole), [true, true, false, false, false]);
});

test('a window stays whole beyond its limit if all messages of the turn await an answer', () => {
  const rows = created({ policy: policy({ limit: 2 }) });
  const turn = next(rows, 'a', { append: append([user(), user(), user()]) });
  assert.equal(begun(rows, turn).isWindowWhole, true);
});

test('a window that has every message is not whole once a cut has shortened a result', () => {
  const isWhole = (tokens: number) => {
    const rows = created({ tokenBudget: 2000 }, [user(), assistant(toolCall('t'))]);
    const result = message('tool', [{ ...toolResult('t'), output: 'word '.repeat(tokens) }], {
      each: tokens,
    });
    const { reply } = rows.run(next(rows, 'a', { append: append([result, assistant(), user()]) }));
    assert.ok(rows.head.window.count === 5 && rows.head.window.tokens <= 2000);
    return reply.ok && reply.type === 'call_begin' && reply.isWindowWhole;
  };
  assert.deepEqual([100, 5000].map(isWhole), [true, false]);
});

test('a context takes 256 calls aside, and another when one has ended', () => {
  const rows = created();
  for (let i = 0; i < 256; i++) assert.equal(code(rows, begin(`t${i}`, null)), 'ok');
  assert.equal(code(rows, begin('more', null)), 'too_many_drafts');
  rows.run(end('t7', null));
  assert.equal(listAside(rows, 'c').length, 255);
  assert.equal(code(rows, begin('more', null)), 'ok');
});

test('further messages of a question follow while its call is open, and not once it has expired', () => {
  const rows = asked();
  const more = () => code(rows, next(rows, 'a', { append: append([user()]) }));
  assert.equal(more(), 'ok');
  rows.run(expire('a'), NOW + 10_000);
  assert.deepEqual([more(), rows.head.lastSeq], ['draft_ended', 2]);
});

test('a turn is refused after an erasure since its arrival, and not after an earlier one', () => {
  const rows = created({}, [user(), user()]);
  const arrivalVersion = rows.head.version;
  rows.run(erase(1));
  assert.equal(code(rows, next(rows, 'a', { arrivalVersion })), 'call_erased');
  assert.equal(code(rows, next(rows, 'a')), 'ok');
});

test('a retry lists its first attempt as ended, and later calls keep that list', () => {
  const rows = asked();
  rows.run(next(rows, 'b', { replaces: 'a' }));
  assert.deepEqual(listDrafts(rows, 'c'), { open: ['b'], ended: ['a'] });
  rows.run(end('b', assistant()));
  assert.equal(code(rows, next(rows, 'c', { replaces: 'b' })), 'ok');
  assert.deepEqual(listDrafts(rows, 'c'), { open: ['c'], ended: ['a'] });
});

test('followers hear when a turn begins and ends, and only a lost call is announced as lost', () => {
  const heard = (rows: MemoryRows, command: Command, type: string) =>
    rows.run(command, NOW + 10_000).events.filter((event) => event.type === type);
  const rows = created();
  for (const command of [next(rows, 'a'), end('a', null)])
    assert.deepEqual(heard(rows, command, 'draft'), [{ type: 'draft', context: 'c', draft: 'a' }]);
  assert.deepEqual(heard(asked(), expire('a'), 'call_lost'), [
    { type: 'call_lost', context: 'c', model: 'm' },
  ]);
  assert.deepEqual(heard(asked(), erase(1), 'call_lost'), []);
});

test('a draft with earlier chunks stays for its readers, with or without an answer', () => {
  for (const answer of [assistant(), null]) {
    const rows = asked();
    rows.run({ type: 'draft_add', context: 'c', draft: 'a', offset: 0, lines: Buffer.from('1') });
    assert.equal(code(rows, end('a', answer)), 'ok');
    assert.deepEqual(listDrafts(rows, 'c'), { open: [], ended: ['a'] });
    assert.deepEqual(records(rows), ['a completed 50']);
  }
});

test('chunks that a draft refuses do not cost the answer', () => {
  const rows = asked();
  const chunks = [{ offset: 0, lines: Buffer.alloc(2000, '1') }];
  assert.deepEqual([code(rows, end('a', assistant(), { chunks })), rows.head.lastSeq], ['ok', 2]);
});

test('every message of a question is taken back and none before it, also if one is gone', () => {
  for (const isFollowed of [false, true]) {
    const rows = created({}, [user()]);
    rows.run(next(rows, 'a', { append: append([user(), assistant(), user()]) }));
    rows.run({ ...erase(3), erase: false } as Command);
    if (isFollowed) rows.run(append([user()]));
    assert.equal(code(rows, end('a', null, { takeBack: { fromSeq: 2, toSeq: 4 } })), 'ok');
    assert.deepEqual(current(rows), isFollowed ? [1, 2, 5, 6] : [1, 2]);
    assert.equal(erased(rows), undefined);
  }
});

test('the repeated end of a failed call changes nothing', () => {
  const rows = asked();
  const failed = end('a', assistant(), { report: withResult(report('a', 50), FAILED) });
  rows.run(failed);
  const { reply, writes } = rows.run(failed);
  assert.deepEqual([codeOf(reply), writes], ['ok', []]);
});

test('a late end learns whether its call was lost, and is refused with chunks', () => {
  for (const [ending, status] of Object.values(ENDINGS)) {
    const rows = asked();
    rows.run(ending, NOW + 10_000);
    assert.notEqual(code(rows, end('a', null, { chunks: CHUNKS })), 'ok');
    assert.deepEqual(rows.run(end('a', null, { report: null })).writes, []);
    assert.partialDeepStrictEqual(rows.run(end('a', null)).reply, { wasLost: status === 'lost' });
  }
});

test('an end without a beginning leaves no record', () => {
  assert.deepEqual(created().run(end('a', null)).writes, []);
});

test('a key that began after an erasure may be repeated, and then names the end of its answer', () => {
  const rows = created({}, [user(), user()]);
  rows.run(erase(1));
  rows.run(next(rows, 'a', { idempotency: KEY }));
  rows.run(end('a', null));
  assert.equal(code(rows, next(rows, 'b', { idempotency: KEY })), 'ok');
  rows.run(end('b', null, { answer: append([assistant(), assistant()]), idempotency: KEY }));
  const { reply } = rows.run(next(rows, 'c', { idempotency: KEY }));
  assert.deepEqual(reply, { ok: false, code: 'call_answered', seq: 4 });
});

test('a turn with another model runs a refill only before format 10', () => {
  for (const format of [9, 10]) {
    const rows = created(
      { tokenBudget: 100 },
      Array.from({ length: 20 }, () => user()),
    );
    rows.format = format;
    const settings = { settings: { model: 'gpt-4' }, ifConfigRevision: -1, mustExist: true };
    assert.ok(rows.run(begin('a', { ifVersion: 20, put: settings })).reply.ok);
    assert.equal(rows.head.rules?.isRefillDue, format === 9);
  }
});
