/** A spelling gives its message back, and has none of the content that the parts have. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { isObject } from '../../src/base/json.ts';
import { chatCompletions } from '../../src/gateway/protocols/chat-completions.ts';
import { responses } from '../../src/gateway/protocols/responses.ts';
import { SPELLING, speltMessageOf } from '../../src/providers/index.ts';
import '../support/seed.ts';

const NAMES =
  'content role type id text name reasoning refusal audio images tool_calls function_call function summary own';
const name = fc.constantFrom(...NAMES.split(' '));
const { object } = fc.letrec<{ value: unknown; object: Record<string, unknown> }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, 0, 7, true, '', ' ', 'a', '$0', '$$', 'text', 'message', 'function'),
    fc.array(tie('value'), { maxLength: 3 }),
    tie('object'),
  ),
  object: fc.dictionary(name, tie('value'), { maxKeys: 4, noNullPrototype: true }),
}));

test('an answer of any form is stored in parts with a type, and read as it came', async () => {
  const readsBack = (protocol: typeof responses, response: Record<string, unknown>): void => {
    const answer = JSON.parse(JSON.stringify(protocol.answerOf(response)));
    for (const { role, parts } of answer.messages) {
      assert.ok(typeof role === 'string' && role !== '');
      assert.ok(parts.every((part: unknown) => isObject(part) && typeof part['type'] === 'string'));
    }
    assert.deepEqual(protocol.responseOf(answer), response);
    assert.ok(protocol.eventsOf(response, {}).length > 1);
  };
  const property = fc.property(object, (fields) => {
    const message = { ...fields, role: 'assistant' };
    readsBack(chatCompletions, { choices: [{ index: 0, message, finish_reason: 'stop' }] });
    readsBack(responses, { output: [fields] });
  });
  await fc.assert(property, { numRuns: 5000 });
});

test('chunks of any form make an answer', async () => {
  const type = fc.constantFrom(
    'output_item.added',
    'output_item.done',
    'content_part.done',
    'output_text.delta',
    'reasoning_summary_text.done',
    'function_call_arguments.delta',
    'completed',
  );
  const property = fc.property(
    fc.array(fc.tuple(type, object)),
    fc.boolean(),
    (chunks, isComplete) => {
      const [chat, items] = [chatCompletions.accumulator({}, {}), responses.accumulator({}, {})];
      for (const [type, fields] of chunks) {
        const given = JSON.stringify(fields);
        chat.add({ choices: [{ delta: fields }] });
        const response = type === 'completed' ? { output: [fields, null] } : undefined;
        items.add({
          type: `response.${type}`,
          item: fields,
          part: fields,
          delta: fields['text'],
          response,
        });
        assert.equal(JSON.stringify(fields), given);
      }
      assert.notEqual(chatCompletions.answerOf(chat.response(isComplete)), null);
      assert.notEqual(responses.answerOf(items.response(isComplete)), null);
    },
  );
  await fc.assert(property, { numRuns: 2000 });
});

test('a spelling cannot repeat a part to fill a window', () => {
  const parts = [{ type: 'text', text: 'long' }];
  const spelt = (content: string[]) =>
    speltMessageOf({ [SPELLING]: { for: 'openai', message: { content }, parts: 1 } }, parts);
  assert.deepEqual(spelt(['$0'])?.message, { content: parts });
  assert.equal(spelt(Array.from({ length: 100 }, () => '$0')), null);
  assert.equal(spelt(['$0.constructor']), null);
});
