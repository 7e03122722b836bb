/** The answer that each API's events add up to, and the events that replay a stored answer. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { JsonObject } from '../../../src/base/json.ts';
import { chatCompletions as chat } from '../../../src/gateway/protocols/chat-completions.ts';
import { messages } from '../../../src/gateway/protocols/messages.ts';
import type { Protocol } from '../../../src/gateway/protocols/protocol.ts';
import { responses } from '../../../src/gateway/protocols/responses.ts';

function after(protocol: Protocol, chunks: readonly JsonObject[]) {
  const accumulator = protocol.accumulator({}, {});
  for (const chunk of chunks) accumulator.add(chunk);
  return accumulator;
}

const text = (words: string) => ({ type: 'text', text: words });
const thought = (thinking: string, more = {}) => ({ type: 'thinking', thinking, ...more });
const choice = (fields: object) => ({ choices: [fields] });
const named = (name: string, input: string) => ({ function: { name, arguments: input } });

const LISTS: Record<string, [member: string, pieces: object[], whole: object[]]> = {
  'calls with one index and two ids stay apart': [
    'tool_calls',
    [
      { index: 0, id: 'a' },
      { index: 0, id: 'b' },
      { index: 0, ...named('f', '1') },
    ],
    [{ id: 'a' }, { id: 'b', ...named('f', '1') }],
  ],
  'interleaved calls are joined by index': [
    'tool_calls',
    [
      { index: 0, ...named('f', '1') },
      { index: 1, ...named('g', '2') },
      { index: 0, id: 'a', ...named('', '3') },
    ],
    [{ id: 'a', ...named('f', '13') }, named('g', '2')],
  ],
  'a name in pieces is joined': [
    'tool_calls',
    [
      { index: 0, id: 'a', ...named('find_', '') },
      { index: 1, id: 'b', type: 'custom', custom: { name: 'ru' } },
      { index: 0, ...named('order', '1') },
      { index: 1, custom: { name: 'n' } },
    ],
    [
      { id: 'a', ...named('find_order', '1') },
      { id: 'b', type: 'custom', custom: { name: 'run' } },
    ],
  ],
  'a name in pieces is joined without an index too': [
    'tool_calls',
    [{ id: 'a', ...named('find_', '') }, named('order', '1'), named('next', '2')],
    [{ id: 'a', ...named('find_order', '1') }, named('next', '2')],
  ],
  'a name that is repeated, or repeated as it grows, counts once': [
    'tool_calls',
    [
      { index: 0, ...named('find_', '') },
      { index: 0, ...named('find_order', '1') },
      { index: 0, ...named('find_order', '2') },
    ],
    [named('find_order', '12')],
  ],
  'a repeated id continues its call': [
    'tool_calls',
    [
      { id: 'a', ...named('f', '1') },
      { id: 'a', ...named('f', '2') },
    ],
    [{ id: 'a', ...named('f', '12') }],
  ],
  'a name without an id begins a call': [
    'tool_calls',
    [named('f', '1'), named('g', '2'), named('', '3')],
    [named('f', '1'), named('g', '23')],
  ],
  'details of two types stay apart': [
    'reasoning_details',
    [
      { index: 0, type: 'a' },
      { index: 0, type: 'b' },
    ],
    [
      { index: 0, type: 'a' },
      { index: 0, type: 'b' },
    ],
  ],
  'a signature ends its thinking': [
    'thinking_blocks',
    [thought('a'), thought('b', { signature: 's' }), thought('c')],
    [thought('ab', { signature: 's' }), thought('c')],
  ],
  'images are not joined': [
    'images',
    [
      { type: 'image', url: 'a' },
      { type: 'image', url: 'b' },
    ],
    [
      { type: 'image', url: 'a' },
      { type: 'image', url: 'b' },
    ],
  ],
};
for (const [name, [member, pieces, whole]] of Object.entries(LISTS)) {
  test(`Chat Completions: ${name}`, () => {
    const stream = after(
      chat,
      pieces.map((piece) => choice({ delta: { [member]: [piece] } })),
    );
    const message = { role: 'assistant', content: null, [member]: whole };
    assert.deepEqual(stream.response(true)['choices'], [
      { index: 0, message, finish_reason: null },
    ]);
  });
}

test('Chat Completions: empty members and other choices replace nothing', () => {
  const stream = after(chat, [
    {
      id: 'c',
      usage: { n: 1 },
      ...choice({ delta: { content: 'A', token_id: 1 }, finish_reason: '' }),
    },
    choice({ index: 1, delta: { content: 'B' }, finish_reason: 'stop' }),
  ]);
  assert.equal(stream.isComplete, false);
  stream.add(choice({ message: { content: 'Other', reasoning: 'R' }, finish_reason: 'length' }));
  stream.add({
    id: '',
    usage: null,
    ...choice({ delta: { content: null }, finish_reason: 'stop' }),
  });
  const message = { role: 'assistant', content: 'A', reasoning: 'R' };
  assert.deepEqual(stream.response(true), {
    id: 'c',
    usage: { n: 1 },
    object: 'chat.completion',
    choices: [
      { index: 0, message, finish_reason: 'length' },
      { index: 1, message: { role: 'assistant', content: 'B' }, finish_reason: 'stop' },
    ],
  });
});

test('Chat Completions: only a chunk of nothing but usage is hidden, and a whole message is output', () => {
  const stream = after(chat, []);
  assert.equal(stream.add({ choices: [], usage: {} }), null);
  for (const chunk of [{ choices: [] }, { usage: {}, ...choice({ message: { content: 'A' } }) }])
    assert.equal(stream.add(chunk), chunk);
  assert.equal(stream.hasOutput, true);
});

test('Chat Completions: a replay numbers its calls, and has the usage only if asked', () => {
  const response = {
    usage: { n: 1 },
    ...choice({ message: { tool_calls: [{ id: 'a' }, { id: 'b' }] }, finish_reason: 'tool_calls' }),
  };
  const replay = (include_usage: boolean) =>
    chat
      .eventsOf(response, { stream_options: { include_usage } })
      .map(({ data }) => data)
      .join();
  assert.match(
    replay(true),
    /"index":1,"id":"b".*"finish_reason":"tool_calls".*"usage".*\[DONE\]$/,
  );
  assert.doesNotMatch(replay(false), /usage/);
});

const open = (content_block: object, index = 0) => ({
  type: 'content_block_start',
  index,
  content_block,
});
const grow = (type: string, fields: object, index = 0) => ({
  type: 'content_block_delta',
  index,
  delta: { type: `${type}_delta`, ...fields },
});
const start = (message: object) => ({ type: 'message_start', message });
const USE = { type: 'tool_use', id: 't', input: {} };

const BLOCKS: Record<string, [events: JsonObject[], content: object[]]> = {
  'the start may have whole blocks': [[start({ content: [USE, text('a')] })], [USE, text('a')]],
  'a block that ends as incomplete is dropped': [
    [open(text('a')), open(USE, 1), { type: 'content_block_stop', index: 1, incomplete: true }],
    [text('a')],
  ],
  'citations add up': [
    [open(text('')), grow('citations', { citation: 1 }), grow('citations', { citation: 2 })],
    [{ ...text(''), citations: [1, 2] }],
  ],
  'a signature and a compaction replace the one before': [
    [
      open(thought('', { signature: 'a' })),
      grow('signature', { signature: 'b' }),
      open({ content: 'a' }, 1),
      grow('compaction', { content: 'b' }, 1),
    ],
    [thought('', { signature: 'b' }), { content: 'b' }],
  ],
  'an unknown delta is appended, and its null changes nothing': [
    [open({ a: 'x', b: 1 }), grow('new', { a: 'y', b: null })],
    [{ a: 'xy', b: 1 }],
  ],
  'an input that is no object is wrapped': [
    [open(USE), grow('input_json', { partial_json: '[1]' })],
    [{ ...USE, input: { INVALID_JSON: '[1]' } }],
  ],
};
for (const [name, [events, content]] of Object.entries(BLOCKS)) {
  test(`Messages: ${name}`, () => {
    assert.deepEqual(after(messages, events).response(true)['content'], content);
  });
}

test('Messages: a broken stream keeps each kind of words, and no other block', () => {
  const kept = [
    text('a'),
    thought('b'),
    thought('', { signature: 's' }),
    { type: 'redacted_thinking', data: 'd' },
  ];
  const events = [...kept, text(''), { type: 'other', data: 'd' }].map((block, i) =>
    open(block, i),
  );
  assert.deepEqual(after(messages, events).response(false)['content'], kept);
});

test('Messages: an error drops the counted input only before the first output', () => {
  const usage = { input_tokens: 9 };
  const usageAfter = (block: object) =>
    after(messages, [start({ usage }), open(block), { type: 'error' }]).response(false)['usage'];
  assert.deepEqual([text(''), thought(''), text('a'), USE].map(usageAfter), [
    undefined,
    undefined,
    { ...usage, unfinished: true },
    { ...usage, unfinished: true },
  ]);
});

test('the usage of a broken stream is unfinished, unless it came with the end of the answer', () => {
  const usage = { output_tokens: 2 };
  const running = { ...choice({ delta: { content: 'a' } }), usage };
  const end = { type: 'message_delta', delta: { stop_reason: 'end_turn' }, usage };
  const streams = [
    [after(messages, [start({ usage })]), { ...usage, unfinished: true }],
    [after(messages, [start({ usage }), end]), usage],
    [after(chat, [running]), { ...usage, unfinished: true }],
    [after(chat, [running, { ...choice({ finish_reason: 'error' }), usage }]), usage],
    [after(chat, [running, { choices: [], usage }]), usage],
  ] as const;
  for (const [stream, told] of streams) assert.deepEqual(stream.response(false)['usage'], told);
});

test('Messages: a fallback names the model, and a later null changes nothing', () => {
  const stream = after(messages, [
    start({ model: 'a', stop_reason: null, usage: { input_tokens: 9 } }),
    open({ type: 'fallback', to: { model: 'b' } }),
    open({ type: 'other', to: { model: 'c' } }, 1),
  ]);
  assert.equal(stream.isComplete, false);
  stream.add({ type: 'message_delta', delta: { stop_reason: 'end_turn' }, context_management: 1 });
  stream.add({
    type: 'message_delta',
    delta: { stop_reason: null },
    context_management: null,
    usage: { input_tokens: null, output_tokens: 2 },
  });
  assert.partialDeepStrictEqual(stream.response(true), {
    model: 'b',
    stop_reason: 'end_turn',
    context_management: 1,
    usage: { input_tokens: 9, output_tokens: 2 },
  });
});

test('Messages: a replay adds up to its answer', () => {
  const content = [
    thought('a', { signature: 's' }),
    text('b'),
    { ...USE, input: { a: 1 } },
    { type: 'other' },
  ];
  const response = {
    content,
    stop_reason: 'stop_sequence',
    stop_sequence: 'END',
    stop_details: { a: 1 },
    usage: { output_tokens: 2 },
  };
  const events = messages.eventsOf(response, {}).map(({ data }) => JSON.parse(data));
  assert.deepEqual(after(messages, events).response(true), response);
  assert.deepEqual(
    events.flatMap(({ delta }) => delta?.type ?? []),
    ['thinking_delta', 'signature_delta', 'text_delta', 'input_json_delta'],
  );
});

const step = (type: string, fields = {}) => ({
  type: `response.${type}`,
  output_index: 0,
  ...fields,
});
const added = (item: object, output_index = 0) => step('output_item.added', { item, output_index });
const done = (item: object, output_index = 0) => step('output_item.done', { item, output_index });
const ended = (...output: object[]) => step('completed', { response: { output } });
const said = (words: string, more = {}) => ({
  type: 'message',
  content: [{ text: words }],
  ...more,
});
const CALL = { type: 'function_call', id: 'f', call_id: 'c', arguments: '{}' };
const REASONING = { type: 'reasoning', encrypted_content: 'E' };

const ITEMS: Record<string, [events: JsonObject[], output: object[]]> = {
  'items that the last event lacks keep their side of it': [
    [done(REASONING), done(said('a'), 1), done(CALL, 2), ended(said('a', { id: 'new' }))],
    [REASONING, said('a', { id: 'new' }), CALL],
  ],
  'an empty item in the last event replaces no words': [
    [done(said('a')), ended(said(''))],
    [said('a')],
  ],
  'an empty item at its end replaces no words': [[added(said('a')), done(said(''))], [said('a')]],
  'an item at its end replaces its beginning': [[added(said('a')), done(said('ab'))], [said('ab')]],
  'an index may serve again after its item is done': [
    [done(said('a')), done(said('b'))],
    [said('a'), said('b')],
  ],
  'an index may serve an item of another type': [
    [added(said('a')), added(CALL)],
    [said('a'), CALL],
  ],
  'an item that is only announced is left out': [
    [added({ type: 'reasoning' }), done(CALL, 1)],
    [CALL],
  ],
  'an open item is completed with the answer': [
    [added(said('a', { status: 'in_progress' }))],
    [said('a', { status: 'completed' })],
  ],
  'empty or late events of a part replace no words': [
    [
      added(said('a')),
      step('content_part.added', { part: { text: 'b' } }),
      step('content_part.done', { part: { text: '' } }),
      step('output_text.done', { text: '' }),
    ],
    [said('a')],
  ],
  'a part at its end replaces its beginning': [
    [added(said('a')), step('content_part.done', { part: { text: 'ab' } })],
    [said('ab')],
  ],
  'the input of a custom tool grows': [
    [
      added({ type: 'custom_tool_call', input: 'a' }),
      step('custom_tool_call_input.delta', { delta: 'b' }),
    ],
    [{ type: 'custom_tool_call', input: 'ab' }],
  ],
  'words without an announced item get one': [
    [step('output_text.delta', { item_id: 'm', delta: 'a' })],
    [
      {
        id: 'm',
        type: 'message',
        role: 'assistant',
        status: 'completed',
        content: [{ type: 'output_text', annotations: [], text: 'a' }],
      },
    ],
  ],
  'each summary has its own part': [
    [0, 1, 0].map((summary_index) =>
      step('reasoning_summary_text.delta', { summary_index, delta: 'a' }),
    ),
    [
      {
        type: 'reasoning',
        summary: ['aa', 'a'].map((words) => ({ type: 'summary_text', text: words })),
      },
    ],
  ],
  'only a call without an id takes its call_id': [
    [ended(CALL, { call_id: 'd' })],
    [CALL, { call_id: 'd', id: 'd' }],
  ],
};
for (const [name, [events, output]] of Object.entries(ITEMS)) {
  test(`Responses: ${name}`, () => {
    assert.deepEqual(after(responses, events).response(true)['output'], output);
  });
}

test('Responses: a failed stream keeps words and finished items, but no call', () => {
  const search = { type: 'web_search_call', status: 'completed' };
  const stream = after(responses, [
    done(search),
    done(CALL, 1),
    added(search, 2),
    added(said('a', { status: 'in_progress' }), 3),
    step('failed', { response: { status: 'failed' } }),
  ]);
  const { status, output } = stream.response(false);
  assert.deepEqual([status, output], ['failed', [search, said('a', { status: 'incomplete' })]]);
});

test('Responses: an answer ends with one of three events, and any delta or call is output', () => {
  const ends = (type: string) => after(responses, [step(type, { response: {} })]).isComplete;
  assert.deepEqual(['completed', 'incomplete', 'failed', 'in_progress'].map(ends), [
    true,
    true,
    true,
    false,
  ]);
  const events = [
    step('audio.delta', { delta: 'a' }),
    added(CALL),
    ended(),
    step('created', { response: { output: [said('')] } }),
  ];
  assert.deepEqual(
    events.map((event) => after(responses, [event]).hasOutput),
    [true, true, false, false],
  );
});

test('Responses: a replay numbers its events, and ends with the status of its answer', () => {
  const content = [
    { type: 'refusal', refusal: 'No' },
    { type: 'output_text', text: 'a' },
  ];
  const response = {
    status: 'incomplete',
    usage: {},
    output: [{ id: 'm', type: 'message', content }],
  };
  const events = responses.eventsOf(response, {}).map(({ data }) => JSON.parse(data));
  assert.partialDeepStrictEqual(events, [
    { response: { status: 'in_progress', usage: null } },
    { part: content[0] },
    { part: { text: '' } },
    { item_id: 'm', content_index: 1, delta: 'a' },
    { type: 'response.incomplete', sequence_number: 6 },
  ]);
  assert.deepEqual([events[0].response.output, events[1].item.content], [[], []]);
});

test('Responses: events without an index get that of their item, and keep their part', () => {
  const stream = after(responses, []);
  const announce = (item: object) => stream.add({ type: 'response.output_item.added', item });
  const reasoning = { id: 'r', type: 'reasoning' };
  assert.deepEqual(announce(reasoning)?.['item'], {
    ...reasoning,
    content: [{ type: 'reasoning_text', text: '' }],
  });
  assert.deepEqual(announce(CALL), added(CALL, 1));
  const piece = { type: 'response.reasoning_text.delta', item_id: 'r', content_index: 1 };
  assert.deepEqual(stream.add(piece), { ...piece, output_index: 0 });
  const item = { ...reasoning, content: [{ text: 'a' }] };
  assert.deepEqual(stream.add({ type: 'response.output_item.done', item }), done(item));
  const foreign = step('other', { response_id: 'theirs' });
  assert.deepEqual(stream.add(foreign), foreign);
});
