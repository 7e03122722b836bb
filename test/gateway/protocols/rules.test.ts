/** The facts that the gateway reads in the requests, answers and windows of each API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JsonObject } from '../../../src/base/json.ts';
import { CHAT_FIELDS } from '../../../src/messages/part-types.ts';
import { newResponseId } from '../../../src/base/response-ids.ts';
import { chatCompletions as chat } from '../../../src/gateway/protocols/chat-completions.ts';
import { hasUncounted } from '../../../src/gateway/protocols/contents.ts';
import { messages } from '../../../src/gateway/protocols/messages.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';
import type { Window } from '../../../src/gateway/protocols/protocol.ts';
import { listOf, madeRequest, valuesOf } from '../turns/made-request.ts';

function table(name: string, read: (given: JsonObject) => unknown, rows: [JsonObject, unknown][]) {
  test(name, () => {
    for (const [given, expected] of rows)
      assert.deepEqual(read(given), expected, JSON.stringify(given));
  });
}

const text = (words: string) => ({ type: 'text', text: words });
const ERROR = { message: 'No' };
const USER = { role: 'user', content: 'Q' };

table('an error is found wherever a server puts it', responses.errorOf, [
  [{ object: 'error' }, { object: 'error' }],
  [{ choices: [{ error: ERROR }] }, ERROR],
  [{ error: 'No' }, ERROR],
  [{ error: null }, null],
  [{ type: 'error', error: ERROR }, ERROR],
  [{ type: 'error' }, { type: 'error' }],
  [{ type: 'response.failed', response: { error: ERROR } }, ERROR],
  [{ type: 'response.failed' }, {}],
]);
table('a role alone is no output', (given) => chat.hasOutput(given) || messages.hasOutput(given), [
  [{ choices: [{ message: { role: 'assistant', content: '' } }], content: [] }, false],
  [{ choices: [{ message: { reasoning: 'R' } }] }, true],
  [{ output: [text('A')] }, true],
  [{ content: [text('A')] }, true],
]);
table("the user of OpenAI's APIs is a text or a number", chat.userOf, [
  [{ user: 'a', safety_identifier: 'b' }, 'a'],
  [{ safety_identifier: 7 }, '7'],
  [{ user: {} }, null],
]);
table(
  'the user of Messages is an account, else a device, and never a session',
  (metadata) => messages.userOf({ metadata }),
  [
    [{ user_id: '{"account_uuid":"a","device_id":"d"}' }, 'a'],
    [{ user_id: '{"account_uuid":"","device_id":"d"}' }, 'd'],
    [{ user_id: '{"id":1}' }, '{"id":1}'],
    [{ user_id: 7 }, null],
  ],
);
table(
  'the newest member that bounds the answer counts',
  (given) => chat.roomOf(given).answerTokens,
  [
    [{ max_completion_tokens: 1, max_tokens: 3 }, 1],
    [{ max_output_tokens: 2, max_tokens: 3 }, 2],
    [{ max_tokens: 3 }, 3],
    [{ max_tokens: -1 }, null],
    [{ max_tokens: 0 }, null],
  ],
);
test('tools and instructions take space beside the window', () => {
  assert.equal(responses.roomOf({ tools: 'abc', instructions: 'de' }).fixedChars, 12);
  assert.deepEqual(messages.roomOf({ tools: 'abc', max_tokens: 5 }), {
    answerTokens: 5,
    fixedChars: 10,
  });
});
table(
  'an edit of thinking alone does not shorten a history',
  (given) => chat.isEditedByProvider({ context_management: given['value'] }),
  [
    [{ value: [{ type: 'compaction' }] }, true],
    [{ value: { edits: [{ type: 'clear_thinking_1' }] } }, false],
    [{ value: { edits: [{ type: 'clear_thinking_1' }, { type: 'compact_1' }] } }, true],
  ],
);
table(
  'a file of unknown size is found in a message, and in the result of a tool',
  (given) =>
    [{ content: [given] }, { output: [given] }].map((item) => hasUncounted(listOf([item]))),
  [
    { type: 'file', file: { file_id: 'f' } },
    { type: 'input_file', file_url: 'https://example.com/a.pdf' },
    { type: 'input_audio', input_audio: { data: 'AAAA' } },
    { type: 'video_url', video_url: { url: 'https://example.com/a.mp4' } },
    // vLLM needs no type.
    { audio_url: 'https://example.com/a.wav' },
    { type: 'container_upload', file_id: 'f' },
    { type: 'input_image', file_id: 'f' },
    { type: 'image', source: { type: 'file', file_id: 'f' } },
    { type: 'tool_result', content: [{ type: 'document' }] },
    { type: 'web_fetch_tool_result', content: { content: { type: 'document' } } },
  ].map((block) => [block, [true, true]]),
);
table(
  'a schema, an argument, a citation or a text is no such file',
  (given) => hasUncounted(listOf([given])),
  [
    { type: 'additional_tools', tools: [{ properties: { audio_url: { type: 'string' } } }] },
    { type: 'tool_search_output', tools: [{ properties: { file_id: { format: 'uri' } } }] },
    { content: [{ type: 'tool_use', input: { file_id: 'f', type: 'document' } }] },
    { content: [{ ...text('A'), annotations: [{ type: 'file_citation', file_id: 'f' }] }] },
    { content: [{ type: 'input_image', image_url: 'data:image/png;base64,', file_id: null }] },
    { content: [text('"file_id": "type":"document"')] },
  ].map((message) => [message, false]),
);
test('the fewest tokens of a window leave out what a model may not read', () => {
  const window = [
    { type: 'compaction' },
    USER,
    { type: 'compaction', content: 'a' },
    { type: 'reasoning', content: 'a' },
    { content: [text('a</think>b c')] },
    { output: 'd' },
  ];
  assert.equal(responses.leastTokensOf(listOf(window)), 3);
  assert.equal(chat.leastTokensOf(listOf([{ content: 'abc '.repeat(64_000) }])), 64_000);
  assert.equal(messages.leastTokensOf(listOf([USER])), 1);
  assert.equal(messages.leastTokensOf(listOf([USER, { content: [{ type: 'compaction' }] }])), 0);
});
table(
  'only a stream that lacks it is asked for its usage, with its other options',
  chat.usageRequestOf,
  [
    [{ stream: false }, {}],
    [{ stream: true, stream_options: { include_usage: true } }, {}],
    [
      { stream: true, stream_options: { include_usage: false, a: 1 } },
      { stream_options: { include_usage: true, a: 1 } },
    ],
  ],
);
const ENCRYPTED = 'reasoning.encrypted_content';
table(
  'only models that think are asked for their reasoning, and once',
  (given) => responses.changesOf(given)['include'],
  [
    [{ model: 'o3', include: ['a'] }, ['a', ENCRYPTED]],
    [{ model: 'gpt-5' }, [ENCRYPTED]],
    [{ model: 'gpt-5', include: [ENCRYPTED] }, undefined],
    [{ model: 'gpt-5-chat-latest' }, undefined],
    [{ model: 'gpt-4o' }, undefined],
  ],
);
table(
  'an empty answer is none only if it was refused or had no space',
  (given) => (chat.answerOf(given) ?? messages.answerOf(given)) !== null,
  [
    [{ choices: [{ message: { content: null }, finish_reason: 'content_filter' }] }, false],
    [{ choices: [{ message: { content: 'A' }, finish_reason: 'content_filter' }] }, true],
    [{ choices: [{ message: { content: null }, finish_reason: 'stop' }] }, true],
    [{ content: [], stop_reason: 'refusal' }, false],
    [{ content: [], stop_reason: 'max_tokens' }, false],
    [{ content: [text('A')], stop_reason: 'max_tokens' }, true],
    [{ content: [], stop_reason: 'end_turn' }, true],
  ],
);
const BILLING = 'x-anthropic-billing-header: a';
table(
  'a system prompt is stored without empty blocks and the line for billing',
  (given) =>
    messages
      .messagesOf(madeRequest({ ...given, messages: [USER] }))
      .slice(0, -1)
      .map(({ parts }) => parts),
  [
    [{ system: [text(''), text(`${BILLING}\n`)] }, []],
    [{ system: `${BILLING}\nBe brief.` }, [[text(`${BILLING}\nBe brief.`)]]],
  ],
);

test('a malformed request is refused with the path of its fault', () => {
  const refuses = (read: () => unknown, path: string) => assert.throws(read, { fields: { path } });
  for (const api of [chat, messages]) {
    refuses(() => api.messagesOf(madeRequest({ messages: [] })), 'messages');
    refuses(() => api.messagesOf(madeRequest({ messages: 'Q' })), 'messages');
    refuses(
      () => api.messagesOf(madeRequest({ messages: [USER, { content: 'Q' }] }))[1],
      'messages[1]',
    );
  }
  refuses(() => responses.messagesOf(madeRequest({ input: 7 })), 'input');
  refuses(() => responses.messagesOf(madeRequest({ input: [{ id: 'a' }, {}] }))[1], 'input[1]');
  refuses(() => responses.stateOf({ conversation: { id: 7 } }), 'conversation');
  refuses(
    () => responses.stateOf({ conversation: 'c', previous_response_id: newResponseId('c', 1) }),
    'conversation',
  );
});

test('the upstream keeps no state, and a response names that of the store', () => {
  assert.deepEqual(messages.changesOf({}), { thread: undefined });
  assert.deepEqual(responses.changesOf({}), {
    store: false,
    previous_response_id: undefined,
    conversation: undefined,
  });
  const own = (request: JsonObject) => ({
    ...responses.ownOf(request, { context: 'c', seq: 1 }),
    id: '',
  });
  assert.deepEqual(own({ previous_response_id: 'p' }), {
    id: '',
    previous_response_id: 'p',
    store: true,
  });
  assert.deepEqual(own({ conversation: 'c', store: false }), {
    id: '',
    previous_response_id: null,
    store: false,
    conversation: { id: 'c' },
  });
});

test("a window's instructions follow the request's, and a real output replaces its stand-in", () => {
  const output = (call_id: string, words: string) => ({
    type: 'function_call_output',
    call_id,
    output: words,
  });
  const call = { type: 'function_call', call_id: 'a' };
  const window = {
    fields: { instructions: 'Stored' },
    messages: listOf([call, output('a', 'none'), output('b', 'B')]),
  } as unknown as Window;
  const got = responses.afterWindow?.(
    madeRequest({ instructions: 'Sent', input: [output('a', 'A')] }),
    window,
  );
  assert.equal(got?.fields['instructions'], 'Sent\n\nStored');
  assert.deepEqual(valuesOf(got?.messages ?? []), [call, output('b', 'B'), output('a', 'A')]);
});

test('an answer without a spelling is rebuilt from its parts', () => {
  const calls = [
    { type: 'function', id: 'a' },
    { type: 'custom', id: 'b' },
  ];
  const parts = [
    { type: 'reasoning', text: 'R', [CHAT_FIELDS]: { reasoning: true, own: 1 } },
    text('A'),
    text('B'),
    { type: 'refusal', refusal: 'No' },
    ...calls,
  ];
  const message = {
    role: 'assistant',
    content: 'AB',
    reasoning: 'R',
    own: 1,
    refusal: 'No',
    tool_calls: calls,
  };
  assert.deepEqual(
    chat.responseOf({ messages: [{ role: 'assistant', parts }], head: { finish_reason: 'stop' } }),
    { choices: [{ index: 0, message, finish_reason: 'stop' }] },
  );
});

test('each API knows the events that open and end its streams, and the type of its errors', () => {
  for (const type of ['created', 'in_progress', 'queued'])
    assert.ok(responses.isOpening({ type: `response.${type}` }));
  assert.deepEqual(
    ['message_start', 'ping', 'content_block_start'].map((type) => messages.isOpening({ type })),
    [true, true, false],
  );
  assert.ok(
    messages.isLast({ event: 'message_stop', data: '' }) && messages.isLast({ data: '[DONE]' }),
  );
  const typeOf = (code: string) =>
    JSON.parse(messages.errorEvent({ code, message: '' }).data).error.type;
  assert.deepEqual(['overloaded_error', 'draft_ended'].map(typeOf), [
    'overloaded_error',
    'api_error',
  ]);
});

test('headers of limits and ids reach the program, and those of the account do not', () => {
  const passed =
    'x-ratelimit-limit retry-after-ms x-should-retry request-id x-request-id apim-request-id anthropic-ratelimit-reset x-litellm-call-id x-codex-turn-state openai-model openai-version openai-processing-ms content-disposition'.split(
      ' ',
    );
  const kept = [
    'set-cookie',
    'openai-organization',
    'content-encoding',
    'content-length',
    'x-litellm-key-spend',
  ];
  assert.deepEqual(
    [...passed, ...kept].filter((name) => chat.answerHeaders.test(name)),
    passed,
  );
});

test('the stored system prompt is sent only if the request has other words', () => {
  const window = {
    fields: { system: [text('S')] },
    messages: listOf([USER]),
  } as unknown as Window;
  const sent = (system: unknown) =>
    messages.withWindow(madeRequest({ system, messages: [USER] }), window).fields['system'];
  const stored = [text('S')];
  assert.deepEqual([[text(BILLING), text('S')], 'Other', undefined].map(sent), [
    undefined,
    stored,
    stored,
  ]);
});

test("an item is bound to the reasoning before it only until the user's next message", () => {
  const said = { type: 'message', id: 'm', role: 'assistant', content: [] };
  const sent = responses.messagesOf(
    madeRequest({
      input: [{ type: 'reasoning', summary: [] }, said, USER, said],
    }),
  );
  assert.deepEqual(
    sent.map(({ spelt }) => spelt?.followsReasoning === true),
    [false, true, false, false],
  );
});

test('deferred tools take no space, also within a namespace', () => {
  const deferred = { name: 'b', defer_loading: true };
  const toolsWith = (...more: object[]) => [...more, { type: 'namespace', tools: [{}, ...more] }];
  for (const { roomOf } of [chat, responses, messages])
    assert.deepEqual(roomOf({ tools: toolsWith(deferred) }), roomOf({ tools: toolsWith() }));
});

test('a model must read the system prompt and the results of tools, in each API', () => {
  for (const content of ['a b', [{ type: 'text', text: 'a b' }]]) {
    const result = { role: 'user', content: [{ type: 'tool_result', content }] };
    assert.equal(messages.leastTokensOf(listOf([result]), { system: content }), 4);
    assert.equal(responses.leastTokensOf(listOf([{ output: content }]), { instructions: 'c' }), 3);
    assert.equal(chat.leastTokensOf(listOf([{ role: 'tool', content }])), 2);
  }
});
