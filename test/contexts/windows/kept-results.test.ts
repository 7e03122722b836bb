/** skip_parts spares what cuts must keep, and rewinds and refills keep late results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NewMessage, Policy } from '../../../src/contexts/index.ts';
import { FOLLOWED_CUTS_MAX } from '../../../src/contexts/window/far-rewind.ts';
import {
  append,
  assistant,
  call,
  created,
  message,
  policy,
  result,
  text,
  user,
  explained,
  MemoryRows,
  put,
} from '../../support/contexts-fixture.ts';
import { checkSums, edit, fork } from '../models/edits.ts';

const start = (change: Partial<Policy> = {}) =>
  created({ tokenBudget: 2000, triggerRatio: 1, policy: policy(change) }, [user()]);
const running = (id: string) => message('user', [{ ...result(id), status: 'running' }]);
const outcome = (id: string) => message('user', [result(id)]);
const directive = () => assistant({ type: 'configuration_update', novel: 1 });
const seqsOf = (rows: MemoryRows) => rows.window().elements.map(({ seq }) => seq);

/** Returns the seq of the last message. */
function add(rows: MemoryRows, ...messages: NewMessage[]): number {
  for (const each of messages) rows.run(append([each]));
  checkSums(rows, 'after an append');
  return rows.head.lastSeq;
}

/** Adds turns with a large result each, and returns the seqs of their questions. */
function useTools(rows: MemoryRows, turns: number): number[] {
  return Array.from({ length: turns }, () => {
    const seq = add(rows, user());
    const large = message('tool', [result(`c${seq}`)], { each: 400 });
    add(rows, assistant(call(`c${seq}`)), large, assistant());
    return seq;
  });
}

test('skip_parts takes out the results that follow a running call, and keeps the questions', () => {
  const rows = start({ strategy: 'skip_parts', skipKinds: ['tool', 'reasoning'] });
  add(rows, assistant(call('slow')), running('slow'), assistant());
  const questions = useTools(rows, 20);
  const missing = (seqs: number[]) => seqs.filter((seq) => !seqsOf(rows).includes(seq));
  assert.deepEqual(missing([2, 3, ...questions]), []);
  assert.equal(rows.head.window.stripped.length, 1);
  const end = add(rows, outcome('slow'));
  assert.deepEqual(missing([2, 3, end]), []);
  add(rows, assistant());
  useTools(rows, 6);
  assert.deepEqual(missing([2, 3, end, ...questions]), [2, 3, end]);
});

/** A window that ends with a late result, whose call a cut has dropped, and an answer. */
function withLateResult(): { rows: MemoryRows; late: number } {
  const rows = start();
  add(rows, assistant(), directive(), assistant(call('x')));
  for (let turn = 0; turn < 12; turn++) add(rows, user(400), assistant());
  const late = add(rows, outcome('x'));
  add(rows, assistant());
  return { rows, late };
}

for (const turns of [20, FOLLOWED_CUTS_MAX + 50]) {
  test(`a rewind over ${turns} turns keeps a late result`, () => {
    const { rows, late } = withLateResult();
    const before = seqsOf(rows);
    for (let turn = 0; turn < turns; turn++) rows.run(append([user(1200), assistant()]));
    assert.ok(rows.head.cutCount >= turns);
    rows.run(append([], { rewindTo: late + 1 }));
    assert.deepEqual(seqsOf(rows), before);
    checkSums(rows, 'after the rewind');
  });
}

for (const turns of [20, FOLLOWED_CUTS_MAX + 50]) {
  test(`a rewind over ${turns} turns keeps an edited result, but none of a removed call`, () => {
    const { rows, late } = withLateResult();
    const before = seqsOf(rows);
    const answer = add(rows, assistant(call('y')), outcome('y'), assistant());
    add(rows, user());
    rows.run(edit(late, message('user', [{ ...result('x'), output: 'done' }])));
    rows.run(edit(answer - 2, null));
    for (let turn = 0; turn < turns; turn++) rows.run(append([user(1200), assistant()]));
    rows.run(append([], { rewindTo: answer }));
    assert.deepEqual(seqsOf(rows), [...before, answer]);
    checkSums(rows, 'after the rewind');
  });
}

test('a refill brings back a late result without its call, unless that was removed', () => {
  for (const isRemoved of [false, true]) {
    const rows = start();
    add(rows, assistant(), directive(), assistant(call('x')));
    for (let turn = 0; turn < 100; turn++) add(rows, user(400), assistant());
    const late = add(rows, outcome('x'));
    for (let turn = 0; turn < 6; turn++) add(rows, assistant(), user(400));
    assert.ok(!seqsOf(rows).includes(late));
    if (isRemoved) rows.run(edit(4, null));
    rows.run(put({ tokenBudget: 8000 }));
    add(rows, assistant());
    const returned = [4, late - 1, late].map((seq) => seqsOf(rows).includes(seq));
    assert.deepEqual(returned, [false, true, !isRemoved]);
  }
});

test('a fork renumbers the messages that skip_parts spares', () => {
  const rows = start({ strategy: 'skip_parts', skipKinds: ['tool'] });
  add(rows, assistant(), user(), assistant(call('slow')), running('slow'), assistant());
  useTools(rows, 8);
  rows.run(edit(2, null));
  const copy = new MemoryRows();
  fork(rows, copy, { atSeq: rows.head.lastSeq, size: 9 });
  const renumbered = seqsOf(rows).map((seq) => (seq > 2 ? seq - 1 : seq));
  assert.deepEqual(seqsOf(copy), renumbered);
  assert.deepEqual(copy.head.window.stripped[0]?.spared, [3, 4]);
  checkSums(copy, 'the copy');
});

test('edits of a spared call keep the sums, and explanations date its end', () => {
  const rows = start({ strategy: 'skip_parts', skipKinds: ['tool'] });
  add(rows, assistant(call('slow')), running('slow'), assistant());
  useTools(rows, 8);
  rows.run(edit(3, message('user', [result('slow')], { each: 50 })));
  checkSums(rows, 'after the edit');
  assert.ok(seqsOf(rows).includes(3));
  const { version } = rows.head;
  useTools(rows, 6);
  const { rule, at_version: at } = explained(rows).messages[1] ?? assert.fail();
  assert.deepEqual([rule, (at ?? 0) > version], ['skip_parts', true]);
});

test('a running call stays when runs of several policies are merged', () => {
  const rows = start({ strategy: 'skip_parts', skipKinds: ['tool'] });
  add(rows, assistant(call('slow')), running('slow'), assistant());
  for (let run = 0; run < 6; run++) {
    rows.run(put({ policy: policy({ strategy: 'skip_parts', skipKinds: ['tool', `x${run}`] }) }));
    rows.withoutRefills();
    useTools(rows, 5);
  }
  assert.equal(rows.head.window.stripped.length, 4);
  assert.deepEqual(seqsOf(rows).slice(0, 2), [2, 3]);
});

test('the sums hold when a cut drops a call between its results', () => {
  const rows = start({ strategy: 'skip_parts', skipKinds: ['tool'] });
  add(rows, assistant(call('slow')), running('slow'), user(1500), running('slow'), assistant());
  add(rows, user(), outcome('slow'), assistant());
  rows.run(append([message('assistant', [text()], { each: 600 })]), 2e12);
  checkSums(rows, 'after the cut');
  assert.ok(!seqsOf(rows).includes(2));
});
