/** `find` and its tool, and adapters over windows with shrunk results, on a real node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type Anthropic from '@anthropic-ai/sdk';
import { AIMessage, HumanMessage, ToolMessage } from '@langchain/core/messages';
import { streamText } from 'ai';
import type OpenAI from 'openai';
import { createClient, type Context, type MessageInput } from '../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../sdk/src/langchain.ts';
import { FastpacaSession } from '../../sdk/src/openai-agents.ts';
import { findTool } from '../../sdk/src/tools.ts';
import { scripted } from '../chat/scripted-model.ts';
import { startCluster } from '../support/processes.ts';

const cluster = await startCluster(1);
const client = createClient({ baseUrl: cluster.node(0).url });
const user = (content: string): MessageInput => ({ role: 'user', content });
const seqsOf = async (chat: Context, q: string, limit?: number): Promise<number[]> =>
  (await chat.find(q, { limit })).map(({ seq }) => seq);

const [id, name, input] = ['call_1', 'look', { city: 'Köln' }];
const ESCAPED = '{"city":"K\\u00f6ln"}';
/** A call and its result. */
const LAYOUTS: Record<string, (text: string) => Record<string, unknown>[]> = {
  anthropic: (text) => [
    { type: 'tool_use', id, name, input },
    { type: 'tool_result', tool_use_id: id, content: [{ type: 'text', text }] },
  ],
  chat: (text) => [
    { type: 'function', id, function: { name, arguments: ESCAPED } },
    { type: 'text', tool_call_id: id, text: JSON.stringify({ city: text }) },
  ],
  responses: (text) => [
    { type: 'function_call', call_id: id, name, arguments: ESCAPED },
    { type: 'function_call_output', call_id: id, output: JSON.stringify({ text }) },
  ],
  model: (text) => [
    { type: 'tool-call', toolCallId: id, toolName: name, input },
    { type: 'tool-result', toolCallId: id, output: { type: 'json', value: [text] } },
  ],
  ui: (output) => [{ type: 'tool-look', toolCallId: id, state: 'output-available', input, output }],
  pydantic: (content) => [
    { part_kind: 'tool-call', tool_call_id: id, tool_name: name, args: ESCAPED },
    { part_kind: 'tool-return', tool_call_id: id, tool_name: name, content },
  ],
  gemini: (text) => [
    { functionCall: { name, args: input } },
    { functionResponse: { name, response: { text } } },
  ],
  bedrock: (text) => [
    { toolUse: { toolUseId: id, name, input } },
    { toolResult: { toolUseId: id, content: [{ text }] } },
  ],
};
const LONG = `HEAD ${'word '.repeat(500)}"MIDDLE"\nline ${'word '.repeat(500)}TAIL`;
const SHORTEN = { policy: { strategy: 'last_n', config: { max_result_tokens: 200 } } } as const;
const MASK = { budget: 1300, policy: { strategy: 'skip_parts', config: { mask: true } } } as const;

for (const [layout, partsOf] of Object.entries(LAYOUTS)) {
  const use = partsOf(LONG).map((part, i) => ({ role: i ? 'tool' : 'assistant', parts: [part] }));

  test(`${layout}: values of inputs and results are found, their JSON is not`, async () => {
    const chat = client.context(layout, SHORTEN);
    await chat.append(use);
    assert.match((await chat.find('KÖLN'))[0]?.snippet ?? '', /^city: Köln/);
    assert.deepEqual(await seqsOf(chat, '"middle"\nline'), [use.length]);
    for (const q of ['city', '\\', 'text', 'json', 'call'])
      assert.deepEqual(await seqsOf(chat, q), [], q);
  });

  test(`${layout}: adapters give the model shrunk results`, async () => {
    for (const [note, settings] of Object.entries({ 'not shown': SHORTEN, 'no longer': MASK })) {
      const sessionId = `${layout} ${note}`;
      await client.context(sessionId, settings).append([user('Look'), ...use, user('Thanks')]);
      const messages = await new FastpacaChatMessageHistory({ client, sessionId }).getMessages();
      const session = new FastpacaSession({ client, sessionId });
      for (const shown of [messages, await session.getItems()]) {
        assert.match(JSON.stringify(shown), new RegExp(`city.*${note}.*Thanks`));
        assert.doesNotMatch(JSON.stringify(shown), /MIDDLE/);
      }
      assert.match(JSON.stringify(await session.getItems(Infinity)), /MIDDLE/);
    }
  });
}

test('a shortened result of LangChain stays whole in the log, also after a summary', async () => {
  const context = client.context('langchain', SHORTEN);
  const history = new FastpacaChatMessageHistory({ context });
  await history.addMessages([
    new HumanMessage('Hello'),
    new HumanMessage('Look'),
    new AIMessage({ content: '', tool_calls: [{ id, name, args: input }] }),
    new ToolMessage({ tool_call_id: id, content: LONG }),
  ]);
  await context.compact([user('Greetings')], { keep_from_seq: 2 });
  assert.match(String((await history.getMessages()).at(-1)?.content), /^HEAD.*not shown.*TAIL$/s);
  assert.equal((await context.get(4)).parts[0]?.['text'], LONG);
});

test('the text is literal, in any script and case', async () => {
  const chat = client.context('scripts');
  const pairs = [
    ['Straße', 'STRASSE'],
    ['ΟΔΟΣΤΡΩΜΑ', 'οδος'],
    ['İzmir', 'izmir'],
    ['Привет', 'пРИВ'],
    ['東京都に行く', '京都'],
    ['cafe\u0301', 'CAFÉ'],
    ['a.*+%_&', '.*+%_&'],
    ['{"pasted": 1}', '"pasted"'],
  ] as const;
  await chat.append(pairs.map(([text]) => user(text)));
  for (const [i, [, q]] of pairs.entries()) assert.deepEqual(await seqsOf(chat, q), [i + 1], q);
});

test('a snippet surrounds the match with whole characters', async () => {
  const chat = client.context('snippet');
  await chat.append(user(`${'ß '.repeat(3000)}${'🚲'.repeat(150)} needle ${'🚲'.repeat(150)}`));
  const margin = '🚲'.repeat(99);
  assert.equal((await chat.find('needle'))[0]?.snippet, `…${margin} needle ${margin}…`);
});

test('numbers keep their digits; signatures and files are not found', async () => {
  const chat = client.context('opaque');
  const files = ['QUJj'.repeat(60), 'QUJj'.repeat(200_000), 'data:image/png;base64,QUJj'];
  const image = { type: 'image', source: { type: 'base64', data: 'QUJj' } };
  const parts = [
    { type: 'thinking', thinking: 'Hm', signature: 'QUJj' },
    image,
    {
      type: 'tool_result',
      tool_use_id: id,
      content: [image, { encrypted_content: 'QUJj', files }],
    },
    { type: 'function_call_output', call_id: id, output: '[12345678901234567891, 9.50]' },
    { type: 'tool_result', output: `${'['.repeat(20_000)}"deep"${']'.repeat(20_000)}` },
  ];
  await chat.append({ role: 'tool', parts, token_count: 1, metadata: { note: 'QUJj' } });
  assert.deepEqual(await seqsOf(chat, 'QUJj'), []);
  for (const q of ['hm', '12345678901234567891', '9.50', 'deep'])
    assert.deepEqual(await seqsOf(chat, q), [1], q);
});

test('only current messages are found, newest first', async () => {
  const chat = client.context('edits', { budget: 50 });
  const texts = Array.from({ length: 140 }, (_, i) => 'needle '.repeat(i % 50 === 9 ? 40_000 : 1));
  await chat.append(texts.map((text) => ({ ...user(text), token_count: 5 })));
  await chat.remove(1);
  await chat.remove(2, { erase: true });
  await chat.replace(3, user('other'));
  await chat.rewind(130);
  assert.deepEqual(
    await seqsOf(chat, 'needle', 500),
    Array.from({ length: 127 }, (_, i) => 130 - i),
  );
  assert.deepEqual(await seqsOf(chat, 'needle', 2), [130, 129]);
  assert.deepEqual(await seqsOf(chat, 'other'), [3]);
});

test('wrong queries are refused by name', async () => {
  for (const q of [undefined, '', 'x'.repeat(257)]) {
    await assert.rejects(client.request({ path: '/contexts/a/find', query: { q } }), /parameter q/);
  }
  await assert.rejects(client.context('a').find('a'), { code: 'context_not_found' });
});

test('the tool runs in the AI SDK, has the types of providers, and explains mistakes', async () => {
  const chat = client.context('tool');
  const tool = findTool(chat, { limit: 1 });
  const definitions: [OpenAI.ChatCompletionTool, OpenAI.Responses.Tool, Anthropic.Tool] = [
    tool.openai,
    tool.openaiResponses,
    tool.anthropic,
  ];
  assert.equal(await tool.run({ q: 'order' }), '{"messages":[]}');
  await chat.append([user('Order 17'), user('Order 18')]);
  const model = scripted([
    { type: 'tool-call', toolCallId: id, toolName: tool.name, input: '{"q":"order"}' },
  ]);
  const { toolResults } = streamText({ model, prompt: 'Hi', tools: { [tool.name]: tool.aiSdk } });
  assert.match(String((await toolResults)[0]?.output), /Order 18/);
  assert.partialDeepStrictEqual(model.doStreamCalls[0]?.tools, [
    { inputSchema: definitions[2].input_schema },
  ]);
  assert.match(await tool.run('{"q":"order","to_seq":1}'), /Order 17/);
  for (const wrong of ['{', null, { q: 1 }, { q: '' }, { q: 'a', to_seq: -1 }]) {
    assert.match(await tool.run(wrong), /^\{"error"/);
  }
});
