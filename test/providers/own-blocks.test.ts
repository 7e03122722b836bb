/** Blocks without a translation return to the format that they came in, and to no other. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { itemKeysOf } from '../../src/gateway/plan/history.ts';
import { contentsOf, without } from '../../src/gateway/protocols/contents.ts';
import { chatCompletions } from '../../src/gateway/protocols/chat-completions.ts';
import { messages } from '../../src/gateway/protocols/messages.ts';
import { responses } from '../../src/gateway/protocols/responses.ts';
import { WireMessage } from '../../src/ingest/index.ts';
import { ATTACHMENT_CHARS_MIN } from '../../src/messages/message-limits.ts';
import {
  messageOfItem,
  PROVIDERS,
  type ItemMessage,
  type Provider,
} from '../../src/providers/index.ts';
import { RULES } from './rules/index.ts';
import type { Fields } from './rules/json.ts';
import { sent, stored, type Message } from './simulation/store.ts';

const WAV = Buffer.from('RIFF0000WAVEfmt '.padEnd(3000, '\0')).toString('base64');
const AUDIO = { type: 'input_audio', audio_url: `data:audio/wav;base64,${WAV}` };
const NEW = { type: 'hologram', depth: 3, sound: AUDIO.audio_url };
const TEXT = { type: 'text', text: 'Look' };
const USE = { type: 'tool_use', id: 'c1', name: 'f', input: {} };
const CALL = { type: 'function_call', call_id: 'c1', name: 'f', arguments: '{}' };

const user = (...parts: Fields[]): Message => ({ role: 'user', parts });
const step = (call: Fields, result: Fields): Message[] => [
  { role: 'assistant', parts: [call] },
  { role: 'tool', parts: [result] },
];

/** `own` gets `expected` as it is, and all other formats a valid request. */
function assertReturns(own: Provider, expected: unknown, history: readonly ItemMessage[]): void {
  const store = stored([user(TEXT), ...(history as readonly Message[])]);
  const json = JSON.stringify(expected);
  assert.ok(store.text({ provider: own }).includes(json), `${own} ${json.slice(0, 200)}`);
  for (const other of PROVIDERS.filter((each) => each !== own)) RULES[other](store.request(other));
}

test('blocks of the Responses API return in questions and in outputs', () => {
  const blocks = [
    AUDIO,
    { type: 'input_audio', file_id: 'file-1', format: { type: 'pcm', rate: 8000 } },
    { type: 'input_file', file_id: 'file-2', detail: 'high' },
    { type: 'input_video_reference', execution: 'client', video_id: 'v1' },
    { ...NEW, type: 'input_hologram' },
  ];
  for (const block of blocks) assertReturns('openai-responses', block, [user(block)]);
  for (const call of [CALL, { type: 'custom_tool_call', call_id: 'c1', name: 'f', input: 'x' }]) {
    for (const output of [blocks, [NEW], ...blocks.map((block) => [block])]) {
      const result = { type: `${call.type}_output`, call_id: 'c1', output, status: 'completed' };
      assertReturns('openai-responses', result, step(call, result));
    }
  }
});

test('a call and an output of a new type return as items', () => {
  const items = ['smell_call', 'smell_call_output'].map((type) => ({ type, call_id: 'c1' }));
  const history = items.flatMap((item) => messageOfItem(item) ?? []);
  for (const item of items) assertReturns('openai-responses', item, history);
});

test('new blocks return in the results of the other formats', () => {
  const document = { type: 'document', source: { type: 'content', content: [TEXT] } };
  const audio = { type: 'audio', source: { type: 'base64', media_type: 'audio/wav', data: WAV } };
  for (const content of [[NEW], [TEXT, NEW], [document], [TEXT, audio]]) {
    const result = { type: 'tool_result', tool_use_id: 'c1', content };
    assertReturns('anthropic', result, step(USE, result));
  }

  const named = { toolCallId: 'c1', toolName: 'f' };
  const output = { type: 'content', value: [NEW, { type: 'custom', providerOptions: { a: {} } }] };
  assertReturns(
    'ai-sdk',
    output,
    step({ type: 'tool-call', ...named, input: {} }, { type: 'tool-result', ...named, output }),
  );

  const members = [{ hologram: { bytes: WAV } }];
  const toolResult = { toolUseId: 'c1', content: members };
  assertReturns(
    'bedrock',
    toolResult,
    step({ toolUse: { toolUseId: 'c1', name: 'f', input: {} } }, { toolResult }),
  );
  const functionResponse = { name: 'f', response: {}, parts: members };
  assertReturns(
    'gemini',
    functionResponse,
    step({ functionCall: { name: 'f', args: {} } }, { functionResponse }),
  );
});

test("a new block of the gateway's answer returns in its place", () => {
  const content = [TEXT, NEW, TEXT];
  const item = { type: 'message', id: 'msg_1', role: 'assistant', content: [NEW] };
  const choices = [{ message: { role: 'assistant', content } }];
  assertReturns('anthropic', content, messages.answerOf({ content })?.messages ?? []);
  assertReturns('openai', content, chatCompletions.answerOf({ choices })?.messages ?? []);
  assertReturns('openai-responses', [NEW], responses.answerOf({ output: [item] })?.messages ?? []);
});

test('thinking stays valid behind a new block of its answer', () => {
  const parts = [NEW, { type: 'thinking', thinking: 'Hm', signature: 's' }, TEXT];
  assertReturns('anthropic', parts, [{ role: 'assistant', parts }]);
});

test("data, blocks of MCP and an application's own parts stay text", () => {
  const lists = [
    [NEW, { id: 1 }],
    [{ type: 'directory' }, { type: 'file', name: 'a' }],
    [TEXT, { type: 'resource_link', uri: 'a:b' }],
  ];
  const histories = [
    [user(NEW)],
    step(USE, { type: 'tool_result', id: 'c1', content: [NEW] }),
    ...lists.map((content) => step(USE, { type: 'tool_result', tool_use_id: 'c1', content })),
  ];
  for (const history of histories) {
    const request = JSON.stringify(sent('anthropic', stored([user(TEXT), ...history])));
    assert.match(request, /(?:hologram|directory|resource_link)\\"/);
  }
});

test('a refused recording becomes a text of its own API', () => {
  const chat = { type: 'input_audio', input_audio: { data: WAV, format: 'wav' } };
  const list = [WireMessage.of({ role: 'user', content: [AUDIO, chat] })];
  const [message] = without(list, contentsOf(list));
  assert.partialDeepStrictEqual(message?.value['content'], [
    { type: 'input_text' },
    { type: 'text' },
  ]);
});

test("the gateway tells recordings apart, and knows a block by the log's link to its file", () => {
  const link = `/v1/contexts/c/attachments/${'a'.repeat(64)}`;
  const file = AUDIO.audio_url + 'AAAA'.repeat(ATTACHMENT_CHARS_MIN);
  const keysOf = (...output: Fields[]) =>
    itemKeysOf([
      user(...output),
      ...step(CALL, { type: 'function_call_output', call_id: 'c1', output }),
    ]);
  for (const type of ['input_audio', 'hologram']) {
    assert.notDeepEqual(keysOf({ type, file_id: 'a' }), keysOf({ type, file_id: 'b' }));
    for (const others of [[], [NEW]])
      assert.deepEqual(
        keysOf({ type, audio_url: link }, ...others),
        keysOf({ type, audio_url: file }, ...others),
      );
  }
});

test("a tool's data stays text in the layouts of frameworks and imports, and in an error", () => {
  const data = [{ type: 'flight' }];
  const named = { type: 'tool-result', toolCallId: 'c1', toolName: 'f' };
  const failure = { type: 'tool_result', tool_use_id: 'c1', content: data, is_error: true };
  const histories = [
    step(CALL, { ...data[0], tool_call_id: 'c1' }),
    step(CALL, { type: 'tool_result', tool_call_id: 'c1', content: data }),
    step(CALL, { type: 'function_call_result', callId: 'c1', output: data }),
    step(CALL, { ...named, output: { type: 'json', value: data } }),
    step(CALL, { ...named, result: data }),
    step({ ...USE, id: '' }, { type: 'tool_result', tool_use_id: '', content: data }),
    step(USE, failure),
  ];
  for (const history of histories) {
    for (const provider of ['anthropic', 'openai', 'openai-responses'] as const)
      assert.match(stored([user(TEXT), ...history]).text({ provider }), /flight\\"/);
  }
  const failed = stored([user(TEXT), ...step(USE, failure)]);
  assert.match(failed.text({ provider: 'anthropic' }), /"is_error":true/);
});
