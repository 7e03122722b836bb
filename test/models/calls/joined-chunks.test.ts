/** Joined chunks tell a reader the same as those that came. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { joinChunks } from '../../../src/models/joined-chunks.ts';

type Chunk = (text: string, n: number) => object;

const TEXTS = ['a', 'b"', 'b"', '\\', '}\n', '"content":"', '\ud83d', '\ude00'];
const chat = (delta: object, more = {}) => ({ choices: [{ index: 0, delta, ...more }] });
const streamOf = (chunk: Chunk) => TEXTS.map((text, n) => JSON.stringify(chunk(text, n)));

const JOINED: Record<string, Chunk> = {
  'Chat Completions': (content, n) => ({ ...chat({ content }), obfuscation: `x${n}` }),
  reasoning: (text) => chat({ content: '', reasoning_content: text }),
  'a tool call': (text) => chat({ tool_calls: [{ index: 0, function: { arguments: text } }] }),
  Responses: (delta, n) => ({ type: 'response.output_text.delta', sequence_number: n, delta }),
  Messages: (text) => ({ index: 0, delta: { type: 'text_delta', text } }),
};
for (const [name, chunk] of Object.entries(JOINED)) {
  test(`chunks of ${name} are joined, but not across another chunk`, () => {
    const whole = chunk(TEXTS.join(''), 0);
    const joined = joinChunks([...streamOf(chunk), '{}', ...streamOf(chunk)]);
    assert.deepEqual(JSON.parse(`[${joined}]`), [whole, {}, whole]);
  });
}

const KEPT: Record<string, Chunk> = {
  'two choices': (content, n) => chat({ content }, { index: n % 2 }),
  probabilities: (token) => chat({ content: token }, { logprobs: { content: [{ token }] } }),
  'their text twice': (text) => chat({ reasoning: text, reasoning_details: [{ text }] }),
  'the whole message so far': (content) => chat({}, { message: { content } }),
  audio: (delta) => ({ type: 'response.audio.delta', delta }),
  signatures: (signature) => ({ delta: { type: 'signature_delta', signature } }),
};
for (const [name, chunk] of Object.entries(KEPT)) {
  test(`chunks with ${name} stay as they came`, () => {
    assert.deepEqual(joinChunks(streamOf(chunk)), streamOf(chunk));
  });
}
