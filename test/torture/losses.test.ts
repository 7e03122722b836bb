import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lossesOf, type Tables } from './losses.ts';

/** One context. Each call is given by the last message that it saw. */
function tables(messages: readonly ('kept' | 'erased')[], calls: readonly number[]): Tables {
  const context = {
    id: 'chat',
    incarnation: 0,
    version: 5,
    isPurged: false,
    erasedImage: 0,
    messages: messages.map((state, i) => {
      const isErased = state === 'erased';
      return { seq: i + 1, editedAt: 0, isRemoved: isErased, isErased };
    }),
    images: [],
    calls: calls.map((lastSeq) => ({ key: `${lastSeq}.1`, lastSeq })),
  };
  return new Map([[context.id, context]]);
}

test('a chat that was emptied and went on has not lost the calls that its erasure deletes later', () => {
  const had = tables(['kept', 'kept', 'kept'], [2, 3]);
  assert.deepEqual(lossesOf(had, tables(['erased', 'erased', 'kept'], [3])), []);
});

test('a missing call is lost while a message before it is kept', () => {
  const had = tables(['kept', 'kept', 'kept'], [2, 3]);
  assert.deepEqual(lossesOf(had, tables(['erased', 'erased', 'kept'], [])), [
    ['call lost', 'chat: call 3.1'],
  ]);
  assert.deepEqual(lossesOf(had, tables(['kept', 'erased', 'kept'], [3])), [
    ['call lost', 'chat: call 2.1'],
  ]);
});

test('a missing call from before the first message is lost', () => {
  const losses = lossesOf(tables(['kept'], [0]), tables(['kept'], []));
  assert.deepEqual(losses, [['call lost', 'chat: call 0.1']]);
});
