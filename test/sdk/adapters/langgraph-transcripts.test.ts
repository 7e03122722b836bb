/** The messages that a step adds to a thread's transcript, also when the saver has forgotten it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lacksTranscript } from '../../../cli/src/threads.ts';
import { Transcripts } from '../../../sdk/src/adapters/langchain/transcripts.ts';
import { isCheckpointRow } from '../../../src/messages/roles.ts';

const said = (id: string, content = id) => ({ id, role: 'user', content });
const checkpointOf = (id: string, messages?: object[]) => ({
  id,
  channel_values: messages === undefined ? {} : { messages },
  channel_versions: { messages: 1 },
});

/** Stores a checkpoint after `1`. Without `messages`, its channel is a delta channel. */
function step(transcripts: Transcripts, messages?: object[]): [unknown[], boolean] {
  const { messages: added, isFlagged } = transcripts.next('t', {
    parent: '1',
    checkpoint: checkpointOf('2', messages),
    newVersions: { messages: 2 },
    hasDeltas: messages === undefined,
  });
  return [added.map(({ id }) => id), isFlagged];
}

function evictAll(transcripts: Transcripts): void {
  const large = said('large', 'x'.repeat(21_000_000));
  transcripts.wrote('other', '1', [['task', 'messages', large]], 'path');
  transcripts.loaded('other', checkpointOf('2', []), true);
}

test('a step sends new and changed messages, or all if its parent is evicted', () => {
  const transcripts = new Transcripts();
  transcripts.loaded('t', checkpointOf('1', [said('a'), said('b')]), true);
  const messages = [said('a'), said('b', 'changed'), said('c')];
  assert.deepEqual(step(transcripts, messages), [['message:b', 'message:c'], true]);
  evictAll(transcripts);
  assert.deepEqual(step(transcripts, messages), [['message:a', 'message:b', 'message:c'], true]);
});

test('writes of a delta channel count in the order of their tasks, unless they are evicted', () => {
  const transcripts = new Transcripts();
  transcripts.loaded('t', checkpointOf('1'), true);
  for (const name of 'ba') transcripts.wrote('t', '1', [[name, 'messages', said(name)]], name);
  assert.deepEqual(step(transcripts), [['message:a', 'message:b'], true]);
  evictAll(transcripts);
  assert.deepEqual(step(transcripts), [[], false]);
});

test("a thread is readable if its root's newest checkpoint is flagged, and it has messages", () => {
  const parts = [{ type: 'file', format: 'msgpack', data: 'gA==' }];
  const row = (metadata: Record<string, unknown>) => ({ role: 'checkpoint', parts, metadata });
  const flagged = row({ namespace: '', transcript: true });
  const message = { role: 'checkpoint', parts: [{ type: 'text', text: 'Level 2' }] };
  assert.deepEqual([flagged, message].map(isCheckpointRow), [true, false]);
  assert.equal(lacksTranscript([message]), false);
  assert.equal(lacksTranscript([flagged, message, row({ namespace: 'inner' })]), false);
  assert.equal(lacksTranscript([flagged, message, row({ namespace: '' })]), true);
  assert.equal(lacksTranscript([flagged]), true);
});
