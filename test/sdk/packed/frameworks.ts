/** One conversation, written by each adapter and read by every other: what the framework then sends to its model. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { createOpenAI } from '@ai-sdk/openai';
import { AIMessage, HumanMessage, SystemMessage, ToolMessage, type BaseMessage } from '@langchain/core/messages';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import { ChatOpenAI } from '@langchain/openai';
import { Agent, OpenAIChatCompletionsModel, OpenAIConversationsSession, Runner, type Session } from '@openai/agents';
import { convertToModelMessages, generateText, type UIMessage } from 'ai';
import OpenAI from 'openai';
import type { Message, NewMessage } from '../../../sdk/src/client/types.ts';
import { importAdapters } from '../package.ts';
import { app, client, KEY, url } from '../setup.ts';

const { aiSdk, langchain, langgraph, openaiAgents } = await importAdapters(app);
const store = aiSdk.createChatStore(client);
const IMAGE = 'data:image/png;base64,iVBORw0KGgo=';

/** `sent`: as every model should get the conversation. `stored`: as each adapter writes it; the tests of the Python client use both. */
const { sent: SENT, stored: STORED } = JSON.parse(await readFile(new URL('conversation.json', import.meta.url), 'utf8')) as { sent: object[]; stored: Record<string, NewMessage[]> };

const UI_MESSAGES: UIMessage[] = [
  { id: 's', role: 'system', parts: [{ type: 'text', text: 'Help.' }] },
  { id: 'u', role: 'user', parts: [{ type: 'text', text: 'Where are these?' }, { type: 'file', mediaType: 'image/png', url: IMAGE }] },
  {
    id: 'a',
    role: 'assistant',
    metadata: { model: 'm' },
    parts: [
      { type: 'step-start' },
      { type: 'text', text: 'Let me look.', state: 'done' },
      { type: 'tool-order', toolCallId: 'c1', state: 'output-available', input: { id: 17 }, output: { state: 'sent' } },
      { type: 'dynamic-tool', toolName: 'weather', toolCallId: 'c2', state: 'output-error', input: { city: 'Oslo' }, errorText: 'No such city' },
      { type: 'step-start' },
      { type: 'text', text: 'On their way.', state: 'done' },
    ],
  },
];

const langChainMessages = (): BaseMessage[] => [
  new SystemMessage('Help.'),
  new HumanMessage({ content: [{ type: 'text', text: 'Where are these?' }, { type: 'image_url', image_url: { url: IMAGE } }] }),
  new AIMessage({ content: 'Let me look.', tool_calls: [{ id: 'c1', name: 'order', args: { id: 17 } }, { id: 'c2', name: 'weather', args: { city: 'Oslo' } }] }),
  new ToolMessage({ tool_call_id: 'c1', content: '{"state":"sent"}' }),
  new ToolMessage({ tool_call_id: 'c2', content: 'No such city', status: 'error' }),
  new AIMessage('On their way.'),
];

const openai = new OpenAI({ baseURL: `${url}/v1`, apiKey: KEY });
const writers: Readonly<Record<string, (id: string) => Promise<unknown>>> = {
  'the AI SDK': (chatId) => store.saveChat({ chatId, messages: UI_MESSAGES }),
  'the Agents SDK': (sessionId) => new openaiAgents.FastpacaSession({ client, sessionId }).addItems([
    { role: 'system', content: 'Help.' },
    { type: 'message', role: 'user', content: [{ type: 'input_text', text: 'Where are these?' }, { type: 'input_image', image: IMAGE }] },
    { type: 'reasoning', id: 'r', content: [{ type: 'input_text', text: 'Look it up' }] },
    { type: 'message', role: 'assistant', status: 'completed', content: [{ type: 'output_text', text: 'Let me look.', providerData: { annotations: [] } }] },
    { type: 'function_call', callId: 'c1', name: 'order', arguments: '{"id":17}', status: 'completed' },
    { type: 'function_call', callId: 'c2', name: 'weather', arguments: '{"city":"Oslo"}', status: 'completed' },
    { type: 'function_call_result', callId: 'c1', name: 'order', status: 'completed', output: { type: 'text', text: '{"state":"sent"}' } },
    { type: 'function_call_result', callId: 'c2', name: 'weather', status: 'completed', output: 'No such city' },
    { type: 'message', role: 'assistant', status: 'completed', content: [{ type: 'output_text', text: 'On their way.' }] },
  ]),
  LangChain: (sessionId) => new langchain.FastpacaChatMessageHistory({ client, sessionId }).addMessages(langChainMessages()),
  'the Conversations API': async (id) => {
    await client.context(id).update({});
    await openai.conversations.items.create(id, { items: [
      { role: 'system', content: 'Help.' },
      { role: 'user', content: [{ type: 'input_text', text: 'Where are these?' }, { type: 'input_image', image_url: IMAGE, detail: 'auto' }] },
      { type: 'reasoning', id: 'rs_1', summary: [{ type: 'summary_text', text: 'Look it up' }] },
      { role: 'assistant', content: 'Let me look.', phase: 'commentary' },
      { type: 'function_call', call_id: 'c1', name: 'order', arguments: '{"id":17}' },
      { type: 'function_call', call_id: 'c2', name: 'weather', arguments: '{"city":"Oslo"}' },
      { type: 'function_call_output', call_id: 'c1', output: '{"state":"sent"}' },
      { type: 'function_call_output', call_id: 'c2', output: 'No such city' },
      { role: 'assistant', content: 'On their way.' },
    ] });
  },
  // Its tests check that it writes this.
  'the Agents SDK for Python': (id) => client.context(id).append(STORED['the Agents SDK for Python'] ?? []),
};

interface ChatMessage {
  readonly role: string;
  readonly content: string | null | readonly { readonly text?: string; readonly image_url?: { readonly url: string } }[];
  readonly tool_call_id?: string;
  readonly tool_calls?: readonly { readonly id: string; readonly function: { readonly name: string; readonly arguments: string } }[];
}

/** The messages that `ask` sends to a model of OpenAI's, without the choices that each framework has in writing them. */
async function sentBy(ask: (fetch: typeof globalThis.fetch) => Promise<unknown>): Promise<object[]> {
  let sent: readonly ChatMessage[] = [];
  await ask(async (_url, init) => {
    sent = (JSON.parse(String(init?.body)) as { messages: ChatMessage[] }).messages;
    return Response.json({ id: 'r', object: 'chat.completion', created: 1, model: 'm', choices: [{ index: 0, finish_reason: 'stop', message: { role: 'assistant', content: 'Bye' } }], usage: { prompt_tokens: 1, completion_tokens: 1, total_tokens: 2 } });
  });
  return sent.map(({ role, content, tool_call_id: id, tool_calls: calls }) => ({
    role,
    ...(id === undefined ? {} : { id }),
    // The AI SDK marks errors, and LangChain sends an empty text beside calls.
    content: typeof content === 'string' ? [content.replace(/^\{"error":"(.*)"\}$/, '$1')].filter((text) => text !== '') : (content ?? []).map((part) => part.text ?? part.image_url?.url),
    ...(calls === undefined ? {} : { calls: calls.map((call) => [call.id, call.function.name, JSON.parse(call.function.arguments)]) }),
  }));
}

function storedIn(id: string): Promise<readonly Message[]> {
  return client.context(id).getTail();
}

function runWith(session: Session): Promise<object[]> {
  return sentBy((fetch) => {
    const model = new OpenAIChatCompletionsModel(new OpenAI({ apiKey: 'k', fetch }) as never, 'm');
    return new Runner({ tracingDisabled: true }).run(new Agent({ name: 'shop', model }), 'Thanks', { session });
  });
}

const readers: Readonly<Record<string, (id: string) => Promise<object[]>>> = {
  'the AI SDK': async (id) => {
    const thanks: UIMessage = { id: 'thanks', role: 'user', parts: [{ type: 'text', text: 'Thanks' }] };
    const messages = await convertToModelMessages([...(await store.loadChat(id)), thanks]);
    return sentBy((fetch) => generateText({ model: createOpenAI({ apiKey: 'k', fetch }).chat('m'), messages, allowSystemInMessages: true }));
  },
  'the Agents SDK': (sessionId) => runWith(new openaiAgents.FastpacaSession({ client, sessionId })),
  LangChain: async (sessionId) => {
    const messages = await new langchain.FastpacaChatMessageHistory({ client, sessionId }).getMessages();
    return sentBy((fetch) => new ChatOpenAI({ model: 'm', apiKey: 'k', configuration: { fetch } }).invoke([...messages, new HumanMessage('Thanks')]));
  },
  'the Conversations API': (conversationId) => runWith(new OpenAIConversationsSession({ client: openai as never, conversationId })),
};

describe('a conversation written by', () => {
  for (const [writer, write] of Object.entries(writers)) {
    for (const [reader, read] of Object.entries(readers)) {
      test(`${writer} continues in ${reader}`, async () => {
        const id = `${writer} to ${reader}`;
        await write(id);
        assert.deepEqual((await storedIn(id)).map(({ role, parts, metadata }) => ({ role, parts, metadata })), STORED[writer]);
        assert.deepEqual(await read(id), SENT);
      });
    }
  }

  test('another framework is not changed by the AI SDK, which writes only what is new', async () => {
    const kept = async (id: string): Promise<object[]> => (await storedIn(id)).map(({ seq, version }) => ({ seq, version }));
    for (const [writer, write] of Object.entries(writers)) {
      const chatId = `${writer} saved`;
      await write(chatId);
      const before = await kept(chatId);
      const messages = await store.loadChat(chatId);
      assert.deepEqual(messages.map(({ role }) => role), ['system', 'user', 'assistant'], writer);
      await store.saveChat({ chatId, messages: JSON.parse(JSON.stringify(messages)) as UIMessage[] });
      assert.deepEqual(await kept(chatId), before, writer);
      const question: UIMessage = { id: 'q', role: 'user', parts: [{ type: 'text', text: 'When?' }] };
      await store.saveChat({ chatId, messages: [...messages, question] });
      assert.deepEqual((await kept(chatId)).slice(0, -1), before, writer);
      // A longer answer replaces the messages that it stands for.
      const [system, user, answer] = messages as [UIMessage, UIMessage, UIMessage];
      const longer = [system, user, { ...answer, parts: [...answer.parts, { type: 'text' as const, text: 'Tomorrow.' }] }];
      await store.saveChat({ chatId, messages: longer });
      assert.deepEqual(await store.loadChat(chatId), longer, writer);
      assert.deepEqual((await kept(chatId)).slice(0, 2), before.slice(0, 2), writer);
    }
  });

  test('several frameworks is one conversation', async () => {
    const id = 'turns';
    const session = new openaiAgents.FastpacaSession({ client, sessionId: id });
    const history = new langchain.FastpacaChatMessageHistory({ client, sessionId: id });
    await store.saveChat({ chatId: id, messages: [{ id: 'u', role: 'user', parts: [{ type: 'text', text: 'Where?' }] }, { id: 'a', role: 'assistant', parts: [{ type: 'dynamic-tool', toolName: 'order', toolCallId: 'c1', state: 'input-available', input: {} }] }] });
    await session.addItems([{ type: 'function_call_result', callId: 'c1', name: 'order', status: 'completed', output: 'sent' }]);
    await history.addAIMessage('On its way.');
    const sent = [
      { role: 'user', content: ['Where?'] },
      { role: 'assistant', content: [], calls: [['c1', 'order', {}]] },
      { role: 'tool', id: 'c1', content: ['sent'] },
      { role: 'assistant', content: ['On its way.'] },
      { role: 'user', content: ['Thanks'] },
    ];
    for (const [reader, read] of Object.entries(readers)) {
      assert.deepEqual(await read(id), sent, reader);
      // Runs of the Agents SDK add their question and answer.
      await client.context(id).rewind(4);
    }
    assert.deepEqual((await session.getItems(2)).map((item) => item.type ?? 'message'), ['function_call_result', 'message']);
    assert.partialDeepStrictEqual(await session.popItem(), { role: 'assistant' });
    assert.partialDeepStrictEqual(await session.popItem(), { callId: 'c1' });
    assert.partialDeepStrictEqual(await session.popItem(), { type: 'function_call', callId: 'c1', arguments: '{}' });
  });

  test('LangGraph continues in every framework, and every framework in LangGraph', async () => {
    const threadOf = (id: string): object => ({ configurable: { thread_id: id } });
    /** A chat whose model is called with `fetch`. */
    const chatOver = (fetch: typeof globalThis.fetch) => {
      const model = new ChatOpenAI({ model: 'm', apiKey: 'k', configuration: { fetch } });
      const graph = new StateGraph(MessagesAnnotation).addNode('answer', async ({ messages }) => ({ messages: [await model.invoke(messages)] }));
      return graph.addEdge(START, 'answer').compile({ checkpointer: new langgraph.FastpacaSaver({ client }) });
    };
    for (const [reader, read] of Object.entries(readers)) {
      const id = `LangGraph to ${reader}`;
      await sentBy(async (fetch) => {
        const chat = chatOver(fetch);
        await chat.invoke({ messages: langChainMessages() }, threadOf(id));
        const { messages } = (await chat.getState(threadOf(id))).values as { messages: BaseMessage[] };
        await new langchain.FastpacaChatMessageHistory({ client, sessionId: id }).addMessages(messages.slice(0, -1));
      });
      assert.deepEqual(await read(id), SENT, reader);
    }
    for (const [writer, write] of Object.entries(writers)) {
      const id = `${writer} to LangGraph`;
      await write(id);
      const messages = await new langchain.FastpacaChatMessageHistory({ client, sessionId: id }).getMessages();
      assert.deepEqual(await sentBy((fetch) => chatOver(fetch).invoke({ messages: [...messages, new HumanMessage('Thanks')] }, threadOf(id))), SENT, writer);
    }
  });
});
