/** The adapters of the packed client, with the packages that they are for. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { describe, test } from 'node:test';
import { promisify } from 'node:util';
import { AIMessage, HumanMessage, SystemMessage, ToolMessage } from '@langchain/core/messages';
import { Agent, Runner, tool, Usage, type AgentInputItem, type Model, type ModelRequest, type ModelResponse } from '@openai/agents';
import {
  convertToModelMessages, createUIMessageStreamResponse, DefaultChatTransport, generateId, readUIMessageStream, streamText, toUIMessageStream, type UIMessage,
} from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import { z } from 'zod';
import { until } from '../../support/processes.ts';
import { compile, documentedCode, importAdapters } from '../package.ts';
import { startModel } from '../model.ts';
import { environmentOf, playQuickStart, quickStartsOf } from '../quickstarts.ts';
import { app, client, draftsOf, url } from '../setup.ts';

const run = promisify(execFile);
const adapters = await importAdapters(app);
/** An answer of a model of the AI SDK. */
const ANSWER = [
  { type: 'text-start', id: '0' },
  ...['Once ', 'upon ', 'a ', 'time'].map((delta) => ({ type: 'text-delta', id: '0', delta }) as const),
  { type: 'text-end', id: '0' },
  { type: 'finish', finishReason: { unified: 'stop', raw: 'stop' }, usage: { inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 }, outputTokens: { total: 1, text: 1, reasoning: 0 } } },
] as const;

describe('the adapter', () => {
  const ui = (id: string, role: 'user' | 'assistant', text: string): UIMessage => ({ id, role, parts: [{ type: 'text', text }] });

  test('for the AI SDK saves a chat by message ids: new, edited, regenerated and removed ones', async () => {
    const store = adapters.aiSdk.createChatStore(client);
    const saved = async (...messages: UIMessage[]): Promise<number> => {
      await store.saveChat({ chatId: 'chat', messages });
      assert.deepEqual(await store.loadChat('chat'), messages);
      return (await client.context('chat').info()).version;
    };
    assert.deepEqual(await store.loadChat('chat'), []);
    const question = ui('1', 'user', 'Hello');
    assert.equal(await saved(question, ui('2', 'assistant', 'Hi')), 2);
    assert.equal(await saved(question, ui('2', 'assistant', 'Hi')), 2, 'nothing changed');
    const approval: UIMessage = { id: '2', role: 'assistant', metadata: { model: 'm' }, parts: [{ type: 'dynamic-tool', toolName: 'pay', toolCallId: 'c', state: 'approval-requested', input: {}, approval: { id: 'a' } }] };
    assert.equal(await saved(question, approval, ui('3', 'user', 'Well?')), 4, 'one edit and one new message');
    assert.equal(await saved(question, ui('4', 'assistant', 'Again')), 6, 'taken back, and another answer');
    await store.saveChat({ chatId: 'chat', messages: [ui('5', 'user', 'Another chat')], seen: ['1', '4'] });
    assert.equal(await saved(ui('5', 'user', 'Another chat')), 8);
    assert.equal(await saved(), 9);
  });

  test('for the AI SDK stores an answer while it is written, for readers that reload', async () => {
    const store = adapters.aiSdk.createChatStore(client);
    const messages = [ui('q', 'user', 'Tell me a story')];
    const reloaded = Promise.withResolvers<void>();
    const chunks = async function* () {
      yield* ANSWER.slice(0, 3);
      await reloaded.promise;
      yield* ANSWER.slice(3);
    };
    const model = new MockLanguageModelV4({ doStream: async () => ({ stream: ReadableStream.from(chunks()) }) });
    assert.equal((await store.resume('story')).status, 204);
    const stream = store.streamFor('story');
    const result = streamText({ model, messages: await convertToModelMessages(messages), abortSignal: stream.signal });
    const answer = createUIMessageStreamResponse({
      stream: toUIMessageStream({ stream: result.stream, originalMessages: messages, generateMessageId: generateId, onEnd: (end) => store.saveChat({ chatId: 'story', messages: end.messages }) }),
      consumeSseStream: stream.consumeSseStream,
    });
    // The page is reloaded: nobody reads the first answer to its end.
    const first = answer.text();
    await until('the draft', async () => (await draftsOf('story')).includes('"draft"'));
    const transport = new DefaultChatTransport({ fetch: () => store.resume('story') });
    const resumed = (await transport.reconnectToStream({ chatId: 'story' })) ?? assert.fail('the answer is under way');
    reloaded.resolve();
    let message: UIMessage | undefined;
    for await (const state of readUIMessageStream({ stream: resumed })) message = state;
    assert.match(await first, /\[DONE\]/);
    const stored = await store.loadChat('story');
    assert.deepEqual(stored.map(({ role }) => role), ['user', 'assistant']);
    assert.partialDeepStrictEqual(message, { id: stored[1]?.id, parts: [{ type: 'step-start' }, { type: 'text', text: 'Once upon a time' }] });
    await until('the end of the draft', async () => (await store.resume('story')).status === 204);
  });

  test('for the OpenAI Agents SDK keeps the items of runs, tool calls included', async () => {
    const session = new adapters.openaiAgents.FastpacaSession({ client, sessionId: 'agent' });
    assert.deepEqual([await session.getSessionId(), await session.getItems(), await session.popItem()], ['agent', [], undefined]);
    await session.clearSession();
    const requests: AgentInputItem[][] = [];
    const says = (text: string): ModelResponse['output'] => [{ type: 'message', role: 'assistant', status: 'completed', content: [{ type: 'output_text', text }] }];
    const outputs: ModelResponse['output'][] = [[{ type: 'function_call', callId: 'c1', name: 'order', arguments: '{"id":17}', status: 'completed' }], says('It is on its way.'), says('Tomorrow.')];
    const model: Model = {
      async getResponse({ input }: ModelRequest): Promise<ModelResponse> {
        requests.push(typeof input === 'string' ? [] : structuredClone(input));
        return { usage: new Usage(), output: outputs[requests.length - 1] ?? [] };
      },
      getStreamedResponse: () => assert.fail('not used'),
    };
    const order = tool({ name: 'order', description: 'Finds an order', parameters: z.object({ id: z.number() }), execute: async ({ id }) => `order ${id} left` });
    const agent = new Agent({ name: 'shop', instructions: 'Help.', model, tools: [order] });
    const runner = new Runner({ tracingDisabled: true });
    assert.equal((await runner.run(agent, 'Where is order 17?', { session })).finalOutput, 'It is on its way.');
    assert.equal((await runner.run(agent, 'When will it come?', { session })).finalOutput, 'Tomorrow.');
    const items = await session.getItems();
    assert.deepEqual(items.map((item) => item.type ?? 'message'), ['message', 'function_call', 'function_call_result', 'message', 'message', 'message']);
    assert.deepEqual(requests[2], items.slice(0, 5), 'the second run sends what the first one stored');
    const { messages } = await client.context('agent').window({ for: 'openai' });
    assert.deepEqual(messages.map(({ role }: { role: string }) => role), ['user', 'assistant', 'tool', 'assistant', 'user', 'assistant']);
    assert.deepEqual(await session.getItems(2), items.slice(-2));
    assert.deepEqual(await session.popItem(), items.at(-1));
    assert.deepEqual(await session.getItems(), items.slice(0, -1));
    await session.clearSession();
    assert.deepEqual(await session.getItems(), []);
  });

  test('for LangChain returns the messages that were added', async () => {
    const history = new adapters.langchain.FastpacaChatMessageHistory({ client, sessionId: 'langchain' });
    await history.clear();
    const messages = [
      new SystemMessage('Help.'),
      new HumanMessage({ content: [{ type: 'text', text: 'Where is order 17?' }], name: 'ann' }),
      new AIMessage({ id: 'm', content: '', tool_calls: [{ id: 'c1', name: 'order', args: { id: 17 }, type: 'tool_call' }], response_metadata: { model: 'x' } }),
      new ToolMessage({ content: 'It left.', tool_call_id: 'c1' }),
      // Anthropic's content repeats the calls.
      new AIMessage({ content: [{ type: 'text', text: 'Look' }, { type: 'tool_use', id: 'c2', name: 'photo', input: {} }], tool_calls: [{ id: 'c2', name: 'photo', args: {}, type: 'tool_call' }] }),
      new ToolMessage({ content: [{ type: 'text', text: 'Here' }, { type: 'image_url', image_url: { url: 'https://example.com/a.png' } }], tool_call_id: 'c2', status: 'success' }),
    ];
    await history.addMessages(messages);
    await history.addAIMessage('It is on its way.');
    const read = await history.getMessages();
    assert.deepEqual(read.map((message) => message.toDict()), [...messages, new AIMessage('It is on its way.')].map((message) => message.toDict()));
    assert.ok(read[2] instanceof AIMessage);
    const { messages: window } = await client.context('langchain').window({ for: 'openai' });
    assert.partialDeepStrictEqual(window.slice(2), [{ role: 'assistant', tool_calls: [{ id: 'c1', function: { name: 'order', arguments: '{"id":17}' } }] }, { role: 'tool', tool_call_id: 'c1', content: 'It left.' }, { tool_calls: [{ id: 'c2' }] }, { tool_call_id: 'c2' }]);
    assert.equal(JSON.stringify(window).split('"photo"').length, 2, 'a call is shown once');
    await history.clear();
    assert.deepEqual(await history.getMessages(), []);
    await history.addMessage(new HumanMessage({ contentBlocks: [{ type: 'image', mimeType: 'image/png', data: new Uint8Array([1, 2, 3]) }] }));
    assert.deepEqual((await history.getMessages())[0]?.content, [{ type: 'image', mimeType: 'image/png', data: 'AQID' }]);
  });

  test('of each framework runs the code of docs/frameworks', async () => {
    const setup = `
      import { createClient } from '@fastpaca/client';
      import { simulateReadableStream } from 'ai';
      import { MockLanguageModelV4 } from 'ai/test';
      const client = createClient({ baseUrl: '${url}' });
      const model = new MockLanguageModelV4({ doStream: async ({ prompt, abortSignal }) => ({
        stream: JSON.stringify(prompt.at(-1)).includes('Endless')
          ? new ReadableStream({ start(to) { ${JSON.stringify(ANSWER.slice(0, 2))}.forEach((chunk) => to.enqueue(chunk as never)); abortSignal?.addEventListener('abort', () => to.error(abortSignal.reason)); } })
          : simulateReadableStream({ chunks: JSON.stringify(prompt).includes('Broken') ? [...${JSON.stringify(ANSWER.slice(0, 2))}, { type: 'error', error: 'Overloaded' }] as never : ${JSON.stringify(ANSWER)} }),
      }) });
    `;
    const use = `
      await history.addUserMessage('one');
      await session.addItems([{ role: 'user', content: 'one' }]);
      await (await answerChat('docs', [{ id: '1', role: 'user', parts: [{ type: 'text', text: 'Hi' }] }])).text();
      await stop('docs');
      console.log((await store.loadChat('docs')).length, (await resume('none')).status, (await history.getMessages()).length, (await session.getItems()).length, await checkpointer.getTuple({ configurable: { thread_id: 'none' } }));

      const ask = (id: string, body?: ChatRequest) => streamChat('docs-own', { id, role: 'user', parts: [{ type: 'text', text: id }] }, body);
      await client.context('docs-own').update({ metadata: { user_id: 'docs' } });
      for (const id of ['First', 'First']) await (await ask(id)).text();
      await (await ask('Endless')).body?.getReader().read();
      let resumed = await resume('docs-own');
      while (resumed.status === 204) resumed = await resume('docs-own');
      await stop('docs-own');
      const replay = await resumed.text();
      await rename('docs-own', 'Own');
      await vote('docs-own', 'First', 'up');
      const shown = (await store.loadChat('docs-own')).map(({ parts, metadata }) => [parts.map((part) => ('text' in part ? part.text : part.type)).join(), metadata ?? null]);
      const { calls } = await client.context('docs-own').costs();
      const prompt = model.doStreamCalls.at(-1)?.prompt;
      await (await ask('Broken')).text();
      const broken = (await store.loadChat('docs-own')).at(-1)?.metadata;
      console.log(JSON.stringify({ shown, replay, prompt, broken, calls: calls.length, titles: (await sidebar('docs')).contexts.map(({ metadata }) => metadata['title']) }));
    `;
    const [options = ''] = documentedCode('docs/frameworks/README.md');
    await compile(app, 'docs', setup + options + documentedCode('docs/frameworks/ai-sdk.md').join('') + use, ['--skipLibCheck']);
    const { stdout } = await run(process.execPath, ['docs.mjs'], { cwd: app });
    assert.match(stdout, /^2 204 1 1 undefined$/m);
    const { shown, replay, prompt, broken, calls, titles } = JSON.parse(stdout.trim().split('\n').at(-1) ?? '');
    assert.deepEqual(shown, [['First', { vote: 'up' }], ['data-sources,step-start,Once upon a time', null], ['Endless', null], ['data-sources,step-start,Once ', { unfinished: 'stopped' }]]);
    assert.match(replay, /Searching[^]*handbook[^]*Once [^]*"abort"/);
    assert.match(JSON.stringify(prompt), /^(?!.*(handbook|Searching)).*First.*Once upon a time.*Endless/);
    assert.deepEqual([calls, titles, broken], [2, ['Own'], { unfinished: 'failed' }]);
  });

  test('for the AI SDK is documented with the code of the example chat', async () => {
    const example = await readFile(new URL('../../../examples/chat/chat.ts', import.meta.url), 'utf8');
    assert.ok(documentedCode('docs/frameworks/ai-sdk.md').includes(example.slice(example.indexOf('import { createChatStore'))));
  });

  test('of each framework runs its quick start', async (t) => {
    const model = await startModel();
    t.after(() => model.close());
    const starts = quickStartsOf('js');
    assert.equal(starts.length, 4);
    await Promise.all(starts.map((start) => playQuickStart(start, app, environmentOf(url, model.url))));
  });
});
