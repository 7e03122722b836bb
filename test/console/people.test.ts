/** The console's rules without a browser: a person's export, votes and durations. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { changesOf, voteOf } from '../../console/conversations/votes.ts';
import { secondsText } from '../../console/durations.ts';
import { exportLine } from '../../console/people/export-line.ts';
import type { ContextInfo, Message } from '../../sdk/src/index.ts';

function said(seq: number, text: string, more: Partial<Message> = {}): Message {
  return { seq, role: 'user', parts: [{ type: 'text', text }], metadata: {}, ...more } as Message;
}

test("the export of a shared room has no other person's words, also not from edits", () => {
  const info = { id: 'room', metadata: { title: 'Of Bob', app: 'shop' } } as unknown as ContextInfo;
  const former = said(1, 'Ada wrote', { author: 'ada', replaced_at_version: 6 });
  const answer = said(2, 'An answer');
  const edit = said(4, 'Ada edited', { author: 'ada' });
  const merged = said(5, 'As a guest', { author: 'guest' });
  const contents = [
    former,
    said(1, 'Bob edited', { author: 'bob' }),
    answer,
    said(3, 'Bob wrote', { author: 'bob' }),
    said(4, 'Bob wrote', { author: 'bob', replaced_at_version: 7 }),
    edit,
    merged,
  ];
  const share = { share: 'part' as const, seqs: [1, 2, 4, 5] };
  assert.deepEqual(exportLine('ada', { info, share, contents }), {
    id: 'room',
    metadata: { app: 'shop' },
    shared: true,
    share: 'part',
    messages: [answer, edit, merged],
    removed: [former],
  });
});

test('a vote is no change of a message, and other metadata is', () => {
  const plain = said(1, 'Hello');
  const voted = said(1, 'Hello', { metadata: { vote: 'down' } });
  const tagged = said(1, 'Hello', { metadata: { vote: 'down', tag: 1 } });
  assert.deepEqual(changesOf([plain, voted], plain), []);
  assert.deepEqual(changesOf([plain, voted], tagged), [voted]);
  assert.deepEqual(changesOf([plain], said(1, 'Edited')), [plain]);
  assert.deepEqual(
    [plain, voted, said(1, 'Hello', { metadata: { vote: 0 } })].map((one) => voteOf(one)?.text),
    [undefined, 'voted down', 'vote: 0'],
  );
});

test('durations are exact, in the largest units', () => {
  assert.deepEqual([2_592_000, 5400, 86_401, 0].map(secondsText), [
    '30 days',
    '1 hour 30 minutes',
    '1 day 1 second',
    '0 seconds',
  ]);
});
