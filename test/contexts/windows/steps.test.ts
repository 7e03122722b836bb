/** Which messages and parts are one step. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMessageRow, type NewMessage } from '../../../src/contexts/index.ts';
import { floorOf, largeResultLimit, stepStarts } from '../../../src/contexts/window/floor.ts';
import * as fixture from '../../support/contexts-fixture.ts';

const { assistant, call, created, message, reasoning, result, text, tool, user } = fixture;

function newestFirst(messages: NewMessage[]) {
  const rows = created({}, messages);
  const rowAt = (seq: number) => decodeMessageRow(rows.get('message', 'c', seq) ?? assert.fail());
  return messages
    .map((_, i) => ({ place: i + 1, row: rowAt(i + 1) ?? assert.fail() }))
    .toReversed();
}

test('the newest step has its calls, its reasoning and one preamble', () => {
  const asks = (id: string) => assistant(call(id));
  const rows: [after: NewMessage[], step: number[]][] = [
    [[assistant(), assistant()], [3]],
    [
      [assistant(), assistant(), assistant(reasoning), asks('a'), asks('b'), tool('a', 'b')],
      [6, 5, 4, 3],
    ],
    [[asks('a'), tool('a'), asks('b'), tool('b')], [4]],
    [[assistant(call('a'), result('a')), asks('b')], [3]],
    [[message('critic', [text()])], [2]],
    [[message('critic', [call('a')]), message('runner', [result('a')])], [2]],
  ];
  for (const [after, step] of rows) {
    const floor = { question: 1, remark: 0, step, isStepEarlier: false };
    assert.deepEqual(floorOf(newestFirst([user(), ...after])), floor);
  }
  const many = Array.from({ length: 65 }, (_, i) => asks(`c${i}`));
  assert.equal(floorOf(newestFirst(many)).step.length, 64);
});

test('an unanswered question has the step directly before it, and no older one', () => {
  const floor = { question: 3, remark: 0, step: [2], isStepEarlier: true };
  assert.deepEqual(floorOf(newestFirst([user(), assistant(), user()])), floor);
  assert.deepEqual(floorOf(newestFirst([assistant(), user(), user()])).step, []);
});

test('within a message, a step begins at its mark or after results, once no call is open', () => {
  const mark = { type: 'step-start' };
  const rows: [fixture.Part[], number[]][] = [
    [[mark, text(), mark, text()], [2]],
    [[mark, text(), mark, reasoning], []],
    [[mark, text(), mark, { type: 'file' }], [2]],
    [[mark, call('a'), result('a'), text()], []],
    [
      [call('a'), result('a'), text(), call('b'), result('b'), text()],
      [2, 5],
    ],
    [[call('a'), call('b'), result('a'), text(), result('b'), text()], [5]],
    [[result('elsewhere'), text(), call('a'), result('a'), text()], []],
  ];
  const startsIn = (role: string, parts: fixture.Part[]) =>
    newestFirst([message(role, parts)]).flatMap(({ row }) => stepStarts(row));
  for (const [parts, starts] of rows) {
    assert.deepEqual(startsIn('assistant', parts), starts, JSON.stringify(parts));
    assert.deepEqual(startsIn('user', parts), []);
  }
});

test('a large result shrinks to a quarter of what a cut leaves', () => {
  assert.equal(largeResultLimit(4003), 1000);
});
