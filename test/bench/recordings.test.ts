/** The judge of replayed exchanges of the Messages API finds what a gateway could get wrong. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MESSAGES, type Exchange } from '../../bench/recordings/cassettes.ts';
import { contentOf, endsWith, judgeBlocksSentBack } from '../../bench/recordings/messages.ts';

const QUESTION = { role: 'user', content: 'Where is my order?' };
const THINKING = { type: 'thinking', thinking: 'Look it up.', signature: 'S' };
const CALL = { type: 'tool_use', id: 'toolu_1', name: 'find', input: { order: 7 } };
const EVENTS = [
  { message: { content: [] } },
  { index: 0, content_block: { type: 'thinking', thinking: '', signature: '' } },
  { index: 0, delta: { type: 'thinking_delta', thinking: 'Look ' } },
  { index: 0, delta: { type: 'thinking_delta', thinking: 'it up.' } },
  { index: 0, delta: { type: 'signature_delta', signature: 'S' } },
  { index: 1, content_block: { ...CALL, input: {} } },
  { index: 1, delta: { type: 'input_json_delta', partial_json: '{"order"' } },
  { index: 1, delta: { type: 'input_json_delta', partial_json: ':7}' } },
];
const exchange: Exchange = {
  name: 'a stream',
  host: 'api.anthropic.com',
  path: MESSAGES,
  query: '',
  member: 'messages',
  request: { messages: [QUESTION] },
  messages: [QUESTION],
  hadState: false,
  status: 200,
  contentType: 'text/event-stream',
  body: EVENTS.map((event) => `data: ${JSON.stringify(event)}\n\n`).join(''),
};

test('the deltas of a stream add up to its blocks', () => {
  assert.deepEqual(contentOf(exchange), [THINKING, CALL]);
});

test('an answer that goes back without its thinking or signature has no explanation', () => {
  const judge = (...content: object[]) =>
    judgeBlocksSentBack(exchange, [{ role: 'assistant', content }]);
  assert.equal(judge(THINKING, CALL), 'as written');
  assert.equal(judge(CALL), null);
  assert.equal(judge({ ...THINKING, signature: '' }, CALL), null);
});

test('a log that lacks the question or a block does not read back equal', () => {
  const question = { role: 'user', parts: [{ type: 'text', text: QUESTION.content }] };
  const answer = { role: 'assistant', parts: [THINKING, CALL] };
  assert.ok(endsWith([question, answer], [QUESTION], exchange));
  assert.ok(!endsWith([answer], [QUESTION], exchange));
  assert.ok(!endsWith([question, { ...answer, parts: [CALL] }], [QUESTION], exchange));
});
