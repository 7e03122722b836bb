/** The null and empty fields that generated clients write into a message. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseAppend } from '../../src/ingest/messages.ts';

const LIMITS = { messageBytesMax: 1 << 20, depthMax: 64 };
const PARTS = [{ type: 'text', text: 'Hello' }];
const CALLS = [{ id: '1', type: 'function', function: { name: 'f', arguments: '{}' } }];

function stored(body: object): string[] {
  const { messages } = parseAppend(Buffer.from(JSON.stringify(body)), LIMITS);
  return messages.map(
    ({ idText, partsText, metadataText, tokenCount }) =>
      [idText, partsText, metadataText].map((text) => Buffer.from(text)).join(' ') + tokenCount,
  );
}

const UNSET: Record<string, [set: object, unset: object]> = {
  'null content beside parts': [{ parts: PARTS }, { content: null }],
  'empty content beside parts': [{ parts: PARTS }, { content: '' }],
  'empty parts beside content': [{ content: 'Hello' }, { parts: [], metadata: {} }],
  'empty parts beside an empty text': [{ content: '' }, { parts: [] }],
  'empty parts beside calls': [{ content: null, tool_calls: CALLS }, { parts: [] }],
  'null parts beside a result': [{ content: 'Done', tool_call_id: '1' }, { parts: null }],
  "Chat Completions' fields beside parts": [
    { parts: PARTS },
    { tool_calls: [], tool_call_id: '', refusal: null, name: null, audio: {} },
  ],
  'null for id, metadata and count': [
    { parts: PARTS },
    { id: null, metadata: null, token_count: null },
  ],
  'empty values of a wrong type': [
    { content: 'Hello' },
    { metadata: [], function_call: {}, name: [] },
  ],
  'unknown fields': [{ content: 'Hello' }, { tool_name: null, media: [], extra: {}, note: '' }],
};
for (const [name, [set, unset]] of Object.entries(UNSET)) {
  test(`${name}: they count as absent`, () => {
    const message = { role: 'assistant', ...set };
    assert.deepEqual(stored({ message: { ...unset, ...message } }), stored({ message }));
  });
}

test('an empty field that is allowed keeps its meaning', () => {
  const partsOf = (fields: object) => stored({ message: { role: 'tool', id: null, ...fields } });
  assert.deepEqual(partsOf({ parts: [] }), [' [] {}-1']);
  assert.deepEqual(partsOf({ content: '' }), [' [{"type":"text","text":""}] {}-1']);
  assert.match(String(partsOf({ content: 'x', tool_call_id: '' })), /"tool_call_id":""/);
});

test('a body may have the unset one of message and messages', () => {
  const message = { role: 'user', content: 'Hello' };
  for (const body of [
    { message, messages: [] },
    { message, messages: null },
    { message: null, messages: [message] },
  ])
    assert.deepEqual(stored(body), stored({ message }));
});

test('an unknown field with a value, and a null precondition, are still refused', () => {
  const message = { role: 'user', content: 'Hello' };
  assert.throws(() => stored({ message: { ...message, media: [0] } }), /Unknown field "media"/);
  assert.throws(() => stored({ message, if_version: null }), /if_version/);
  assert.throws(() => stored({ message, if_verison: null }), /Unknown field/);
});
