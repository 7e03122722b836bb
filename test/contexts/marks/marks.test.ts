/** Marks in the state machine: which a context keeps, what the index says, and when they go. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  decodeCommand,
  encodeCommand,
  findMarks,
  removalOf,
  type Command,
} from '../../../src/contexts/index.ts';
import {
  append,
  assistant,
  codeOf,
  MemoryRows,
  put,
  TOMBSTONE,
  user,
} from '../../support/contexts-fixture.ts';
import { PURGE, rowsOf, stepOf } from '../models/restores.ts';
import { begin, end } from './calls.ts';

const NOW = 1_700_000_000_000;

function run(rows: MemoryRows, command: Command, stampMs = NOW): void {
  assert.equal(codeOf(rows.run(command, stampMs).reply), 'ok');
}

function ask(rows: MemoryRows, context: string): void {
  run(rows, begin(context, rows.header(context)?.version ?? 0));
}

function turn(rows: MemoryRows, context: string, ...marks: string[]): void {
  ask(rows, context);
  run(rows, end(context, marks));
}

/** Each hit as "context:seq", with "!" if it is the last message. */
function found(rows: MemoryRows, ...marks: string[]): string[] {
  return findMarks(rows, marks).map((hit) => `${hit.context}:${hit.seq}${hit.isLast ? '!' : ''}`);
}

function markRows(rows: MemoryRows): string[] {
  return [...rows.stored.keys()].filter((name) => name.startsWith('mark'));
}

function erase(seq: number): Command {
  return { type: 'edit', context: 'c', ...removalOf(seq), erase: true };
}

test('each mark of an answer leads to its last message', () => {
  const rows = new MemoryRows();
  ask(rows, 'c');
  run(rows, { ...end('c', ['a', 'b']), answer: append([assistant(), assistant()]) });
  assert.deepEqual(findMarks(rows, ['b', 'unknown', 'a']), [
    { mark: 'b', context: 'c', seq: 3, isLast: true },
    { mark: 'a', context: 'c', seq: 3, isLast: true },
  ]);
  turn(rows, 'c', 'a');
  assert.deepEqual(found(rows, 'a'), ['c:5!', 'c:3']);
});

test('an answer has at most three marks, each once', () => {
  const rows = new MemoryRows();
  turn(rows, 'c', 'a', 'a', 'b', 'c', 'd');
  assert.deepEqual(found(rows, 'a', 'b', 'c', 'd'), ['c:2!', 'c:2!', 'c:2!']);
});

test('no mark is stored without its answer', () => {
  const rows = new MemoryRows();
  ask(rows, 'c');
  run(rows, { ...end('c', ['none']), answer: null });
  assert.equal(codeOf(rows.run(end('c', ['late'])).reply), 'draft_not_found');
  ask(rows, 'c');
  const refused = { ...end('c', ['refused']), answer: append([assistant()], { model: 'other' }) };
  assert.equal(codeOf(rows.run(refused).reply), 'model_mismatch');
  run(rows, end('c', []));
  assert.deepEqual(markRows(rows), []);
});

test('an answer that had readers has its marks too', () => {
  const rows = new MemoryRows();
  ask(rows, 'c');
  run(rows, { ...end('c', ['a']), chunks: [{ offset: 0, lines: Buffer.from('1') }] });
  assert.deepEqual(found(rows, 'a'), ['c:2!']);
});

test('a context keeps the marks of its first and of its newest eight marked answers', () => {
  const rows = new MemoryRows();
  const marks = Array.from({ length: 30 }, (_, i) => `m${i}`);
  for (const [i, mark] of marks.entries()) {
    turn(rows, 'c', mark);
    turn(rows, 'c');
    const kept = marks.filter((_, k) => k <= i && (k === 0 || k > i - 8));
    assert.deepEqual(
      findMarks(rows, marks).map((hit) => hit.mark),
      kept,
    );
  }
  assert.equal(markRows(rows).filter((name) => name.startsWith('mark|')).length, 9);
});

test('a mark that leaves with an old answer and comes with the new one stays', () => {
  const rows = new MemoryRows();
  for (const mark of 'abcdefghib') turn(rows, 'c', mark);
  assert.deepEqual(found(rows, 'b'), ['c:20!']);
});

test('a rewind and a removal keep the marks', () => {
  const rows = new MemoryRows();
  turn(rows, 'c', 'a');
  turn(rows, 'c', 'b');
  run(rows, append([user()], { rewindTo: 2 }));
  run(rows, { type: 'edit', context: 'c', ...removalOf(2) });
  assert.deepEqual(found(rows, 'a', 'b'), ['c:2', 'c:4']);
});

test('a mark that many contexts share names the newest four', () => {
  const rows = new MemoryRows();
  for (const context of 'abcdef') turn(rows, context, 'done');
  assert.deepEqual(found(rows, 'done'), ['f:2!', 'e:2!', 'd:2!', 'c:2!']);
  run(rows, { type: 'purge', context: 'a' });
  run(rows, { type: 'purge', context: 'e' });
  assert.deepEqual(found(rows, 'done'), ['f:2!', 'd:2!', 'c:2!']);
});

test('a deleted context is not found until it is undeleted', () => {
  const rows = new MemoryRows();
  turn(rows, 'c', 'a');
  run(rows, TOMBSTONE);
  assert.deepEqual(found(rows, 'a'), []);
  run(rows, { type: 'undelete', context: 'c' });
  assert.deepEqual(found(rows, 'a'), ['c:2!']);
});

const ERASURES: Record<string, Command> = {
  'the erasure of a message': erase(1),
  'a rewind that erases': append([], { rewindTo: 20, erase: true }),
  'a purge': { type: 'purge', context: 'c' },
  'a clear': { type: 'clear', context: 'c' },
  'an expiry': { type: 'expire', context: 'c' },
};

for (const [name, command] of Object.entries(ERASURES)) {
  for (const format of [6, 7, 8]) {
    test(`${name} in format ${format} deletes all marks of its context, and no others`, () => {
      const rows = new MemoryRows();
      turn(rows, 'other', 'shared');
      const others = markRows(rows);
      run(rows, put({ ttlSeconds: 60 }));
      for (let i = 0; i < 12; i++) turn(rows, 'c', `m${i}`, i % 6 === 0 ? 'shared' : 'repeated');
      rows.format = format;
      run(rows, command, NOW + 60_000);
      assert.deepEqual(markRows(rows), others);
      assert.deepEqual(found(rows, 'shared'), ['other:2!']);
    });
  }
}

const PARTIAL_ERASURES: Record<string, [Command, left: string[]]> = {
  'a question': [erase(1), ['c:2', 'c:4', 'c:6!']],
  'an answer': [erase(4), ['c:2', 'c:6!']],
  'copied messages': [{ type: 'erase_copied', context: 'c', seqs: [1, 2, 3] }, ['c:4', 'c:6!']],
  'all after a message': [append([], { rewindTo: 3, erase: true }), ['c:2']],
  'all messages': [{ type: 'clear', context: 'c' }, []],
};

for (const [name, [command, left]] of Object.entries(PARTIAL_ERASURES)) {
  test(`the erasure of ${name} deletes only the marks of erased answers`, () => {
    const rows = new MemoryRows();
    for (const mark of 'abc') turn(rows, 'c', mark);
    run(rows, command);
    assert.deepEqual(found(rows, ...'abc'), left);
    run(rows, PURGE);
    assert.deepEqual(markRows(rows), []);
  });
}

test('a restore brings back the marks, and a purge takes them again', () => {
  const marks = [...'abcdefghijkl'];
  const saved = new MemoryRows();
  for (const mark of marks) turn(saved, 'c', mark, `${mark}2`);
  run(saved, erase(20));
  const rows = new MemoryRows();
  run(rows, stepOf(saved));
  assert.deepEqual(found(rows, ...marks, 'l2'), found(saved, ...marks, 'l2'));
  for (const mark of 'mn') turn(rows, 'c', mark);
  assert.deepEqual(found(rows, ...'aefn'), ['c:2', 'c:12', 'c:28!']);
  run(rows, PURGE);
  assert.deepEqual(markRows(rows), []);
});

test('a restore takes marks only in its last step, and not in format 11', () => {
  const saved = new MemoryRows();
  turn(saved, 'c', 'a');
  const rows = new MemoryRows();
  assert.equal(codeOf(rows.run(stepOf(saved, { last: null })).reply), 'invalid_command');
  rows.format = 11;
  const { rows: all, ...step } = stepOf(saved);
  const marked = all.filter(({ table }) => table === 'marked');
  const empty = new MemoryRows();
  empty.format = 11;
  run(empty, put({}));
  const plain = { ...step, last: stepOf(empty).last };
  assert.equal(codeOf(rows.run({ ...plain, rows: marked }).reply), 'invalid_command');
  run(rows, { ...plain, rows: rowsOf(empty) });
});

test('in format 11, an erasure keeps the marks of the answers before its first message', () => {
  const rows = new MemoryRows();
  rows.format = 11;
  for (const mark of 'abc') turn(rows, 'c', mark);
  run(rows, erase(4));
  assert.deepEqual(found(rows, ...'abc'), ['c:2']);
  for (const mark of 'de') turn(rows, 'c', mark);
  run(rows, erase(9));
  assert.deepEqual(found(rows, ...'abcde'), ['c:2', 'c:8']);
  run(rows, { type: 'purge', context: 'c' });
  assert.deepEqual(markRows(rows), []);
});

test('after an erasure, the next marked answer is the first', () => {
  const rows = new MemoryRows();
  turn(rows, 'c', 'a');
  run(rows, erase(2));
  for (const mark of 'bcdefghijk') turn(rows, 'c', mark);
  assert.deepEqual(found(rows, 'a', 'b', 'c', 'd'), ['c:4', 'c:8']);
});

test('the erasure of a context without marks writes no row of theirs', () => {
  const rows = new MemoryRows();
  turn(rows, 'c');
  const { writes } = rows.run(erase(1));
  assert.ok(writes.length > 0);
  assert.deepEqual(
    writes.filter(({ table }) => table.startsWith('mark')),
    [],
  );
});

test('call_end decodes with and without marks', () => {
  const marked = { ...end('c', ['a', 'b']), answer: null };
  const { marks: _, ...unmarked } = marked;
  assert.deepEqual(decodeCommand(encodeCommand(marked, 7)), marked);
  assert.deepEqual(decodeCommand(encodeCommand(unmarked, 7)), unmarked);
});

test('dropping the mark of an old answer keeps the equal marks of other answers', () => {
  const rows = new MemoryRows();
  for (const mark of 'abcdbfghij') turn(rows, 'c', mark);
  assert.deepEqual(found(rows, 'b'), ['c:10']);
});

test('an erasure deletes the marks of every answer of a full ring', () => {
  const rows = new MemoryRows();
  for (const mark of 'abcdefghi') turn(rows, 'c', mark);
  run(rows, append([], { rewindTo: 1, erase: true }));
  assert.deepEqual(markRows(rows), []);
});
