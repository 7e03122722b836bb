/** An erasure or an edit withdraws the replacements of clients that may quote its message. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CALL_FORMAT, type Command } from '../../../src/contexts/index.ts';
import { CHOICE_FORMAT } from '../../../src/contexts/records/format-rules.ts';
import { pieceAnswer, type Piece } from '../../../src/reads/summary-piece.ts';
import {
  append,
  assistant,
  call,
  compact,
  created,
  MemoryRows,
  message,
  policy,
  put,
  system,
  text,
  textOf,
  tool,
  user,
} from '../../support/contexts-fixture.ts';
import { checkSums, edit, erase, fork, rewind, withId } from '../models/edits.ts';

const SECRET = 'osprey';
const quote = (role = 'user') => message(role, [text(SECRET)]);
const removal = (seq: number, erase = true): Command => edit(seq, null, { erase });

/** Message 2 is the secret. */
function chat(): MemoryRows {
  const rows = created({ tokenBudget: 1000, policy: policy({ strategy: 'manual' }) });
  rows.run(append([system(), quote(), assistant(), user(), assistant()]));
  return rows;
}

function pieceOf(rows: MemoryRows): Piece | null {
  const target = { rows, context: 'c', header: rows.head, config: rows.config('c')! };
  return JSON.parse(String(pieceAnswer(target, { tokens: null, keepRatio: 0, shorten: true })));
}

async function assertGone(rows: MemoryRows): Promise<void> {
  checkSums(rows, 'after the erasure');
  assert.ok(!JSON.stringify(pieceOf(rows)).includes(SECRET));
  await erase(rows);
  const left = [...rows.stored].filter(([, row]) => textOf(row).includes(SECRET));
  assert.deepEqual(
    left.map(([name]) => name),
    [],
  );
}

test('the replacement leaves, and the messages that it replaced return', async () => {
  const rows = chat();
  rows.run(compact([quote('system'), quote()], { keepFromSeq: 4 }));
  const { reply } = rows.run(removal(2));
  assert.partialDeepStrictEqual(reply, { ok: true, version: rows.head.version });
  assert.equal(rows.shown(), '1,3,4,5');
  assert.equal(rows.head.summary?.isBehind, false);
  await assertGone(rows);
});

test('in a command of 0.6.0, only the system prompt returns, and a summary is due', async () => {
  const rows = Object.assign(chat(), { format: CHOICE_FORMAT });
  rows.run(compact([quote('system'), quote()], { keepFromSeq: 4 }));
  rows.run(removal(2));
  assert.equal(rows.shown(), '1,4,5');
  assert.equal(rows.head.summary?.isBehind, true);
  assert.deepEqual(
    pieceOf(rows)?.messages.map(({ seq }) => seq),
    [3],
  );
  await assertGone(rows);
});

test('a replacement from before the message stays', async () => {
  const rows = chat();
  rows.run(compact([user()]));
  rows.run(append([user(), assistant()]));
  rows.run(removal(6));
  await erase(rows);
  assert.equal(rows.head.window.replacementCount, 1);
});

const STORIES: Record<string, (rows: MemoryRows) => unknown> = {
  'a later compaction has replaced it': (rows) => {
    rows.run(compact([quote()]));
    rows.run(compact([]));
    rows.run(removal(2));
  },
  'the message was removed earlier': (rows) => {
    rows.run(removal(2, false));
    rows.run(compact([quote()]));
    rows.run(removal(2));
  },
  'a rewind erases a message that was removed earlier': (rows) => {
    rows.run(append([], { rewindTo: 1 }));
    rows.run(compact([quote()]));
    rows.run(append([user()], { rewindTo: 1, erase: true }));
  },
  'a rewind follows before its rows are deleted': (rows) => {
    rows.run(compact([quote()]));
    rows.run(append([user(), assistant()]));
    rows.run(removal(2));
    rows.run(append([], { rewindTo: 6 }));
  },
  'a later message answers its call': (rows) => {
    rows.run(compact([quote(), assistant(call('a'))]));
    rows.run(append([tool('a'), assistant()]));
    rows.run(removal(2));
    assert.equal(rows.shown(), '1,3,4,5,7');
  },
};
for (const [name, story] of Object.entries(STORIES)) {
  test(`no row has the text of a replacement if ${name}`, async () => {
    const rows = chat();
    story(rows);
    await assertGone(rows);
  });
}

test('a summary that took in the replacement leaves, even if it ends before the message', async () => {
  const rows = created({ tokenBudget: 70, policy: policy({ strategy: 'manual' }) });
  rows.run(append([user(), assistant(), user(), assistant(), quote(), assistant()]));
  rows.run(compact([quote()], { keepFromSeq: 3 }));
  const [from, to] = [3, 5].map((seq) => ({ seq, part: 0, offset: 0 }));
  const range = { version: rows.head.version, from: from!, to: to!, isLast: true };
  rows.run({ type: 'summarise', context: 'c', ...range, message: quote() });
  assert.equal(rows.head.window.summary?.end.seq, 5);
  rows.run(removal(5));
  await assertGone(rows);
});

test("a fork's replacement may quote the messages that it kept", async () => {
  const rows = chat();
  rows.run(compact([quote()], { keepFromSeq: 2 }));
  const copy = new MemoryRows();
  fork(rows, copy, { atSeq: 5 });
  copy.run(removal(2));
  await assertGone(copy);
});

test('a command of a released format leaves the replacement', () => {
  const rows = chat();
  rows.run(compact([quote()]));
  rows.format = CALL_FORMAT - 1;
  rows.run(removal(2));
  assert.equal(rows.head.window.replacementCount, 1);
});

test('the messages of a rewind follow the withdrawal, so its answer has the newest version', async () => {
  const rows = chat();
  rows.run(append([], { rewindTo: 1 }));
  rows.run(compact([quote()], { keepFromSeq: 1 }));
  const { reply } = rows.run(append([user()], { rewindTo: 1, erase: true }));
  assert.partialDeepStrictEqual(reply, { ok: true, firstVersion: rows.head.version });
  await assertGone(rows);
});

const CHANGES: Record<string, Command> = {
  'an edit': edit(2, user()),
  'a removal': removal(2, false),
  'an upsert': append([withId('first', user())], { upsert: true }),
};

function compacted(): MemoryRows {
  const rows = created({ tokenBudget: 1000, policy: policy({ strategy: 'manual' }) });
  rows.run(append([system(), withId('first', quote()), assistant(), user(), assistant()]));
  rows.run(compact([quote('system'), quote()], { keepFromSeq: 4 }));
  return rows;
}

for (const [name, change] of Object.entries(CHANGES)) {
  test(`${name} of a replaced message withdraws the replacement, also from a later rewind`, () => {
    const rows = compacted();
    rows.run(append([user(), assistant()]));
    rows.run(change);
    const opening = name === 'a removal' ? '1,3,4,5' : '1,2,3,4,5';
    assert.equal(rows.shown(), `${opening},6,7`);
    assert.ok(!JSON.stringify(pieceOf(rows)).includes(SECRET));
    const copy = new MemoryRows();
    fork(rows, copy, { atSeq: 5 });
    assert.doesNotMatch(copy.shown(), /r/);
    copy.run(append([user()]));
    assert.match(copy.shown(), /^1,2,3,4,5/);
    rows.run(rewind(5));
    assert.equal(rows.shown(), opening);
    checkSums(rows, 'after the rewind');
  });
}

test('the messages of a compaction without a replacement stay out after a later withdrawal', () => {
  const rows = created({ tokenBudget: 1000 }, [user(), assistant()]);
  rows.run(compact([]));
  rows.run(append([user(), assistant(), user(), assistant()]));
  rows.run(compact([quote()], { keepFromSeq: 5 }));
  rows.run(compact([quote()]));
  rows.run(edit(3, quote()));
  assert.equal(rows.shown(), '3,4,5,6');
});

test('a withdrawal fills a manual window to its budget, so that a compaction is due', () => {
  const rows = created({ tokenBudget: 100, policy: policy({ strategy: 'manual' }) });
  for (let n = 0; n < 10; n++) rows.run(append([user(), assistant()]));
  rows.run(compact([quote()]));
  const { events } = rows.run(edit(1, quote()));
  assert.equal(rows.head.window.tokens, 100);
  assert.partialDeepStrictEqual(events, [{ type: 'context', needsCompaction: true }]);
});

test('edits of the system prompt and of kept messages leave the replacement', () => {
  const rows = compacted();
  rows.run(edit(1, message('system', [text('Another day')])));
  rows.run(edit(4, quote()));
  assert.equal(rows.shown(), 'r0,r1,4,5');
});

test('a refill does not bring back a replacement that an edit has outdated', () => {
  for (const isEdited of [false, true]) {
    const rows = created({ tokenBudget: 100, policy: policy({ pin: false }) });
    rows.run(append([quote(), assistant()]));
    rows.run(compact([quote()]));
    for (let n = 0; n < 10; n++) rows.run(append([user(), assistant()]));
    assert.doesNotMatch(rows.shown(), /r/);
    if (isEdited) rows.run(edit(1, user()));
    rows.run(put({ tokenBudget: 10_000, policy: policy({ pin: false }) }));
    rows.run(append([user()]));
    assert.match(rows.shown(), isEdited ? /^1,2,3,/ : /^r0,3,/);
  }
});
