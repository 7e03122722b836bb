/** An answer breaks off after each event of its provider. The chat must go on, in every format. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createOpenAI } from '@ai-sdk/openai';
import { tool, type UIMessage } from 'ai';
import { z } from 'zod';
import { createChatStore, type AnswerOptions } from '../../sdk/src/ai-sdk.ts';
import { createClient } from '../../sdk/src/index.ts';
import { requestIn, RULES } from '../providers/rules/index.ts';
import { encodeMessage, encodeResponse, frameOf, outputItem } from '../support/model/index.ts';
import { startCluster } from '../support/processes.ts';
import type { Json } from './oracle/providers.ts';
import { question } from './scripted-model.ts';

const cluster = await startCluster(1);
const client = createClient({ baseUrl: cluster.node(0).url });
const store = createChatStore(client);
Object.assign(globalThis, { AI_SDK_LOG_WARNINGS: false });

const locate = tool({ inputSchema: z.object({}), outputSchema: z.string() });
const summary = [{ type: 'summary_text', text: 'Hm.' }];
const mcp = { server_label: 'shop', name: 'order', arguments: '{}', output: 'Ordered.' };
const hit = { type: 'web_search_result', url: 'https://a.example', title: 'A' };
const ITEMS = [
  { type: 'reasoning', id: 'rs_1', summary, encrypted_content: 'secret' },
  outputItem('Seen', '1'),
  { type: 'compaction', id: 'cmp_1', encrypted_content: 'short' },
  { type: 'web_search_call', id: 'ws_1', action: { type: 'search', query: 'Rome' } },
  { type: 'mcp_call', id: 'mcp_1', ...mcp },
  { type: 'reasoning', id: 'rs_2', summary: [] },
  { type: 'function_call', id: 'fc_1', call_id: 'call_1', name: 'locate', arguments: '{}' },
].map((item) => ({ status: 'completed', ...item }));
/** Its id must not look like that of an item of OpenAI. */
const MESSAGE = { id: '1', fields: { id: 'm' }, tokens: { input_tokens: 0 } };
const BLOCKS = [
  { type: 'thinking', thinking: 'Hm.', signature: 'SIG' },
  { type: 'text', text: 'Seen' },
  { type: 'server_tool_use', id: 'srvtoolu_1', name: 'web_search', input: { query: 'Rome' } },
  {
    type: 'web_search_tool_result',
    tool_use_id: 'srvtoolu_1',
    content: [{ ...hit, encrypted_content: 'page', page_age: null }],
  },
  { type: 'tool_use', id: 'toolu_1', name: 'locate', input: {} },
];

/** The events of an answer without its last, and how a request is made and judged. */
const VENDORS = {
  OpenAI: {
    events: encodeResponse(ITEMS, { id: '1', model: 'gpt-5' }).events.slice(0, -1),
    call(fetch: typeof globalThis.fetch) {
      const openai = createOpenAI({ apiKey: 'none', fetch });
      return { model: openai('gpt-5'), tools: { locate, web_search: openai.tools.webSearch() } };
    },
    judge({ input }: Json): void {
      for (const item of input) assert.equal(item.id, undefined, JSON.stringify(item));
      RULES['openai-responses']({ system: undefined, messages: input });
    },
  },
  Anthropic: {
    events: encodeMessage(BLOCKS, MESSAGE).events.slice(0, -2),
    call(fetch: typeof globalThis.fetch) {
      const anthropic = createAnthropic({ apiKey: 'none', fetch });
      const tools = { locate, web_search: anthropic.tools.webSearch_20250305() };
      return { model: anthropic('claude-sonnet-4-5'), tools };
    },
    judge({ system, messages }: Json): void {
      // The SDK leaves out an answer without content, and the API joins the two questions.
      const isEmpty = messages.every(({ role }: Json) => role === 'user');
      RULES.anthropic({ system, messages: isEmpty ? messages.slice(1) : messages });
    },
  },
};
type Vendor = (typeof VENDORS)[keyof typeof VENDORS];

/** Returns the request. The provider sends `events`, then closes the stream. */
async function ask(vendor: Vendor, id: string, message: UIMessage, events: readonly Json[] = []) {
  let request: Json | undefined;
  const fetch: typeof globalThis.fetch = async (_, init) => {
    request = JSON.parse(String(init?.body));
    return new Response(events.map(frameOf).join(''));
  };
  const options = { id, message, ...vendor.call(fetch), onError() {} };
  await (await store.answer(options as AnswerOptions)).text();
  return request ?? assert.fail('no request');
}

async function assertGoesOn(vendor: Vendor, id: string): Promise<void> {
  const isSeen = JSON.stringify(await store.loadChat(id)).includes('Seen');
  const request = await ask(vendor, id, question('q2'));
  vendor.judge(request);
  assert.equal(JSON.stringify(request).includes('Seen'), isSeen);
  for (const [format, assertValid] of Object.entries(RULES)) {
    const window = await client.context(id).window({ for: format as 'openai' });
    assertValid(requestIn(window));
    assert.doesNotMatch(JSON.stringify(window), /itemId|"id":"(rs|msg|cmp|fc)_/, format);
  }
}

for (const [name, vendor] of Object.entries(VENDORS)) {
  test(`a chat goes on wherever an answer of ${name} broke off`, async (t) => {
    for (const [i, { type }] of vendor.events.entries()) {
      await t.test(`after event ${i}, ${type}`, async () => {
        await ask(vendor, `${name}-${i}`, question('q1'), vendor.events.slice(0, i + 1));
        await assertGoesOn(vendor, `${name}-${i}`);
      });
    }
  });
}

const providerMetadata = { openai: { itemId: 'rs_1' } };
const thought = { type: 'reasoning', text: '', state: 'done', providerMetadata };
const text = { type: 'text', text: 'Seen', providerMetadata: { openai: { itemId: 'msg_1' } } };
const call = { type: 'tool-locate', toolCallId: 'c', input: {} };
const step = { type: 'step-start' };

test('an answer that a page saved is known as broken by its parts', async () => {
  const endings = [
    [{ ...text, state: 'streaming' }],
    [text, { ...call, state: 'input-streaming' }],
    [text, thought],
  ];
  for (const [i, ending] of endings.entries()) {
    const answer = { id: 'a', role: 'assistant', parts: [step, thought, ...ending] } as UIMessage;
    await store.saveChat({ chatId: `saved-${i}`, messages: [question('q1'), answer] });
    await assertGoesOn(VENDORS.OpenAI, `saved-${i}`);
  }
});

test('a broken step stays without references when a result has continued its answer', async () => {
  const result = { ...call, state: 'output-available', output: 'Rome' };
  const parts = [step, thought, text, result, step, { type: 'text', text: 'In Rome.' }];
  const answer = { id: 'a', role: 'assistant', parts, metadata: { unfinished: 'interrupted' } };
  await client.context('continued').append([question('q1'), answer]);
  await assertGoesOn(VENDORS.OpenAI, 'continued');
});
