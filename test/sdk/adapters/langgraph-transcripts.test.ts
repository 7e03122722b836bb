/** The messages that a step adds to a thread's transcript, also when the saver has forgotten it. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lacksTranscript } from '../../../cli/src/threads.ts';
import {
  appendWithTranscript,
  Transcripts,
} from '../../../sdk/src/adapters/langchain/transcripts.ts';
import { FastpacaError } from '../../../sdk/src/client/errors.ts';
import type { NewMessage } from '../../../sdk/src/client/types.ts';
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

test("a delta channel's replayed messages are sent only if its checkpoint is not flagged", () => {
  const added = [false, true].map((isFlagged) => {
    const transcripts = new Transcripts();
    transcripts.loaded('t', checkpointOf('1'), isFlagged);
    const writes = [['task', 'messages', said('b')] as const];
    transcripts.replayed('t', '1', { messages: { seed: [said('a')], writes } });
    transcripts.wrote('t', '1', [['task', 'messages', [said('b'), said('c')]]], 'path');
    return step(transcripts);
  });
  assert.deepEqual(added, [
    [['message:a', 'message:b', 'message:c'], true],
    [['message:c'], true],
  ]);
});

test('the step after a confirmed one sends only what is new since', () => {
  const transcripts = new Transcripts();
  const next = (parent: string | undefined, id: string, messages: object[]) =>
    transcripts.next('t', {
      parent,
      checkpoint: checkpointOf(id, messages),
      newVersions: { messages: 2 },
      hasDeltas: false,
    });
  const first = next(undefined, '1', [said('a')]);
  assert.deepEqual(step(transcripts, [said('a'), said('b')]), [['message:a', 'message:b'], true]);
  first.confirm();
  assert.deepEqual(step(transcripts, [said('a'), said('b')]), [['message:b'], true]);
});

/** The texts of each append that a store accepts, if it answers `status` to the text "bad". */
async function appendsOf(texts: string[], status: number): Promise<unknown[][]> {
  const messageOf = (text: string) => ({ role: 'user', parts: [{ type: 'text', text }] });
  const accepted: unknown[][] = [];
  const append = async (messages: readonly NewMessage[]): Promise<void> => {
    const sent = (messages as ReturnType<typeof messageOf>[]).map(({ parts }) => parts[0]?.text);
    if (sent.includes('bad'))
      throw new FastpacaError('Refused.', { code: 'invalid_request', status });
    accepted.push(sent);
  };
  await appendWithTranscript({ messages: texts.map(messageOf), rows: [messageOf('row')] }, append);
  return accepted;
}

test('a message that is invalid or too large becomes a note, and the checkpoint is stored last', async () => {
  assert.deepEqual(await appendsOf(['a', 'b'], 400), [['row', 'a', 'b']]);
  const note = '[Not shown: only the checkpoint has this message.]';
  for (const status of [400, 413])
    assert.deepEqual(await appendsOf(['a', 'b', 'bad', 'c'], status), [
      ['a', 'b'],
      [note],
      ['c'],
      ['row'],
    ]);
  await assert.rejects(appendsOf(['bad'], 503), { status: 503 });
});
