/** `client.recall` and the tools `recall` and `read`, with the real runner of each framework. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import Anthropic from '@anthropic-ai/sdk';
import { DynamicStructuredTool } from '@langchain/core/tools';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import { ToolNode, toolsCondition } from '@langchain/langgraph/prebuilt';
import { ChatOpenAI } from '@langchain/openai';
import { Agent, OpenAIResponsesModel, Runner, tool } from '@openai/agents';
import { generateText, isStepCount } from 'ai';
import OpenAI from 'openai';
import { createChatStore } from '../../../sdk/src/ai-sdk.ts';
import { createClient } from '../../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../../sdk/src/langchain.ts';
import { FastpacaSaver } from '../../../sdk/src/langgraph.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import { recallTools } from '../../../sdk/src/tools.ts';
import { FACT, modelOf, playRecall, QUESTION, type Turn } from '../../frameworks/recall-story.ts';
import { compile, documentedCode } from '../package.ts';
import { app, KEY, url } from '../setup.ts';

const client = createClient({ baseUrl: url, apiKey: KEY });
const scopeOf = (user: string) => ({ metadata: { user_id: user } });
const toolsOf = (user: string) => recallTools(client, scopeOf(user));
const said = (content: string) => ({ role: 'user' as const, content });
const NOWHERE = { apiKey: 'none', baseURL: 'http://127.0.0.1' };
const model = 'mock';

const FRAMEWORKS: Record<string, (turn: Turn) => Promise<unknown>> = {
  async 'chat-completions'({ user, chat, text, fetch }) {
    const [context, tools] = [client.context(chat, scopeOf(user)), toolsOf(user)];
    const api = new OpenAI({ ...NOWHERE, fetch }).chat.completions;
    await context.append(said(text));
    for (let isCalling = true; isCalling;) {
      const { messages } = await context.window({ for: 'openai' });
      const { choices } = await api.create({ model, messages, tools: tools.openai });
      const { message } = choices[0] ?? assert.fail();
      await context.append(message);
      const calls = message.tool_calls?.filter((call) => call.type === 'function') ?? [];
      for (const { id, function: called } of calls) {
        const content = await tools.run(called.name, called.arguments);
        await context.append({ role: 'tool', tool_call_id: id, content });
      }
      isCalling = calls.length > 0;
    }
  },

  async responses({ user, chat, text, fetch }) {
    const [context, tools] = [client.context(chat, scopeOf(user)), toolsOf(user)];
    const api = new OpenAI({ ...NOWHERE, fetch }).responses;
    await context.append(said(text));
    for (let isCalling = true; isCalling;) {
      const { input } = await context.window({ for: 'openai-responses' });
      const { output } = await api.create({ model, input, tools: tools.openaiResponses });
      await context.append({ role: 'assistant', parts: output });
      const calls = output.filter((item) => item.type === 'function_call');
      for (const { call_id, name, arguments: json } of calls) {
        const result = {
          type: 'function_call_output',
          call_id,
          output: await tools.run(name, json),
        };
        await context.append({ role: 'tool', parts: [result] });
      }
      isCalling = calls.length > 0;
    }
  },

  async anthropic({ user, chat, text, fetch }) {
    const [context, tools] = [client.context(chat, scopeOf(user)), toolsOf(user)];
    const api = new Anthropic({ ...NOWHERE, fetch }).messages;
    await context.append(said(text));
    for (let isCalling = true; isCalling;) {
      const { messages } = await context.window({ for: 'anthropic' });
      const answer = await api.create({ model, max_tokens: 99, messages, tools: tools.anthropic });
      await context.append({ role: 'assistant', content: answer.content });
      const calls = answer.content.filter((block) => block.type === 'tool_use');
      for (const { id, name, input } of calls) {
        const content = await tools.run(name, input);
        const result = { type: 'tool_result', tool_use_id: id, content };
        await context.append({ role: 'user', content: [result] });
      }
      isCalling = calls.length > 0;
    }
  },

  async 'ai-sdk'({ user, chat, text, fetch }) {
    const context = client.context(chat, scopeOf(user));
    const { window } = await context.append(said(text), { window: { for: 'ai-sdk' } });
    const { responseMessages } = await generateText({
      model: createAnthropic({ ...NOWHERE, fetch })('claude-haiku-4-5'),
      messages: window.messages,
      tools: recallTools(client, scopeOf(user), { current: chat }).aiSdk,
      stopWhen: isStepCount(5),
    });
    await context.append(responseMessages);
  },

  async answer({ user, chat, text, fetch }) {
    const saving: Promise<unknown>[] = [];
    const response = await createChatStore(client).answer({
      id: chat,
      message: { id: 'question', role: 'user', parts: [{ type: 'text', text }] },
      settings: scopeOf(user),
      model: createAnthropic({ ...NOWHERE, fetch })('claude-haiku-4-5'),
      tools: toolsOf(user).aiSdk,
      stopWhen: isStepCount(5),
      waitUntil: (promise) => void saving.push(promise),
    });
    await response.text();
    await Promise.all(saving);
  },

  async 'openai-agents'({ user, chat, text, fetch }) {
    const agent = new Agent({
      name: 'Assistant',
      model: new OpenAIResponsesModel(new OpenAI({ ...NOWHERE, fetch }), model),
      tools: toolsOf(user).openaiAgents.map(tool),
    });
    const session = new FastpacaSession({ client, sessionId: chat, settings: scopeOf(user) });
    await new Runner({ tracingDisabled: true }).run(agent, text, { session });
  },

  async langchain({ user, chat, text, fetch }) {
    const settings = scopeOf(user);
    const history = new FastpacaChatMessageHistory({ client, sessionId: chat, settings });
    const { tools, llm } = langChainOf(user, fetch);
    await history.addUserMessage(text);
    for (let isCalling = true; isCalling;) {
      const answer = await llm.invoke(await history.getMessages());
      await history.addMessage(answer);
      for (const call of answer.tool_calls ?? []) {
        const called = tools.find(({ name }) => name === call.name) ?? assert.fail(call.name);
        await history.addMessage(await called.invoke(call));
      }
      isCalling = Boolean(answer.tool_calls?.length);
    }
  },

  async langgraph({ user, chat, text, fetch }) {
    const settings = scopeOf(user);
    const { tools, llm } = langChainOf(user, fetch);
    const graph = new StateGraph(MessagesAnnotation)
      .addNode('model', async ({ messages }) => ({ messages: await llm.invoke(messages) }))
      .addNode('tools', new ToolNode(tools))
      .addEdge(START, 'model')
      .addConditionalEdges('model', toolsCondition)
      .addEdge('tools', 'model')
      .compile({ checkpointer: new FastpacaSaver({ client, prefix: '', settings }) });
    const config = { configurable: { thread_id: chat } };
    await graph.invoke({ messages: [said(text)] }, config);
  },
};

function langChainOf(user: string, fetch: Turn['fetch']) {
  const tools = toolsOf(user).langchain.map((fields) => new DynamicStructuredTool(fields));
  const configuration = { ...NOWHERE, fetch };
  return { tools, llm: new ChatOpenAI({ model, apiKey: 'none', configuration }).bindTools(tools) };
}

describe('recall', () => {
  const run = (user: string, name: string, input: object) => toolsOf(user).run(name, input);
  for (const [name, ask] of Object.entries(FRAMEWORKS)) {
    test(`${name}: the model recalls and reads, and its lookups are not found again`, () =>
      playRecall(`recall-${name}`, { ask, run }));
  }

  test('runs the code of docs/recall.md', async (t) => {
    await compile(app, 'recall', documentedCode('docs/recall.md').join(''), ['--skipLibCheck']);
    const { ask } = await import(join(app, 'recall.mjs'));
    await client.context('documented', scopeOf('documented')).append(said(FACT));
    t.mock.property(process, 'env', { ...process.env, FASTPACA_URL: url });
    const claude = createAnthropic({ ...NOWHERE, fetch: modelOf([]) })('claude-haiku-4-5');
    const { steps } = await ask(claude, 'documented', QUESTION);
    assert.match(steps[0].toolResults[0].output, /Zanzibar/);
  });

  test('the client passes each part of the scope, the times and the budget', async () => {
    for (const [id, day] of Object.entries({ a1: '01', a2: '03', b1: '05' })) {
      const message = { ...said('kayak '.repeat(100)), inserted_at: `2026-01-${day}T00:00:00Z` };
      await client.context(`kayak/${id}`, { metadata: { kayak: id[1] } }).append(message);
    }
    const found = async (query: Parameters<typeof client.recall>[1]) =>
      (await client.recall('kayaks', query)).passages.map((p) => p.context.slice(-2)).toSorted();
    assert.deepEqual(await found({ context: 'kayak/a2' }), ['a2']);
    assert.deepEqual(await found({ prefix: 'kayak/a' }), ['a1', 'a2']);
    assert.deepEqual(await found({ metadata: { kayak: '1' } }), ['a1', 'b1']);
    const days = { since: '2026-01-02', until: '2026-01-04' };
    assert.deepEqual(await found({ prefix: 'kayak/', ...days }), ['a2']);
    const small = await client.recall('kayak', { prefix: 'kayak/', budget_tokens: 200 });
    assert.ok(small.used_tokens <= 200);
    await assert.rejects(client.recall('kayak'), { code: 'invalid_request', path: 'scope' });

    const tools = recallTools(client, { prefix: 'kayak/' });
    assert.deepEqual((await tools.run('recall', { q: 'kayak', ...days })).match(/kayak\/../g), [
      'kayak/a2',
    ]);
  });

  test('a time alone gives an overview, and the current conversation is left out', async () => {
    const scope = { prefix: 'days/' };
    const message = { ...said('My brakes squeal.'), inserted_at: '2025-03-04T10:00:00Z' };
    await client.context('days/old').append(message);
    await client
      .context('days/new')
      .append([said('New brakes.'), { role: 'assistant', content: 'Good.' }]);
    const { passages } = await client.recall(null, { ...scope, until: '2025-03-05' });
    assert.deepEqual(
      passages.map(({ context }) => context),
      ['days/old'],
    );
    await assert.rejects(client.recall(null, scope), { path: 'q', message: /since or until/ });
    const found = async (input: object, current?: string) =>
      (await recallTools(client, scope, { current }).run('recall', input)).match(/days\/\w+/g);
    assert.deepEqual(await found({ q: null, day: '2025-03-04' }), ['days/old']);
    assert.deepEqual(await found({ since: '2025-03-01' }), ['days/new', 'days/old']);
    assert.deepEqual(await found({ q: 'brakes' }, 'days/new'), ['days/old']);
  });

  test('the model can change neither the scope nor the budget', async () => {
    await client.context('scope/ada', scopeOf('scope-ada')).append(said('secret a '.repeat(900)));
    await client.context('scope/bob', scopeOf('scope-bob')).append(said('secret of Bob'));
    const { token } = await client.context('scope/ada').token();
    const reader = createClient({ baseUrl: url, apiKey: token });
    const scopes = [{ context: 'scope/ada' }, { prefix: 'scope/a' }, scopeOf('scope-ada')];
    const options = { budget_tokens: 300 };
    const all = scopes.map((scope) => recallTools(client, scope, options));
    const wider = {
      ...scopeOf('scope-bob'),
      'metadata.user_id': 'scope-bob',
      context: 'scope/bob',
      prefix: 'scope/',
      budget_tokens: 9000,
    };
    for (const tools of [...all, recallTools(reader, {}, options)]) {
      const found = await tools.run('recall', { q: 'secret', ...wider });
      const read = (context: string) => tools.run('read', { ...wider, context, from_seq: 1 });
      for (const result of [found, await read('scope/ada')]) {
        assert.deepEqual(result.match(/scope\/\w+/g), ['scope/ada']);
        assert.ok(JSON.parse(result).used_tokens <= 300);
      }
      assert.match(await read('scope/bob'), /^\{"error":".*recall/);
      assert.equal(await read('scope/bob'), await read('scope/nobody'));
    }
  });

  test('read goes on from next until a long text is whole', async () => {
    const text = Array.from({ length: 400 }, (_, i) => `w${i}`).join(' ');
    await client.context('read-on').append(said(text));
    const tools = recallTools(client, { context: 'read-on' }, { budget_tokens: 300 });
    const pieces: string[] = [];
    for (let next = { from_seq: 1 }; next !== null && pieces.length < 50;) {
      const result = JSON.parse(await tools.run('read', { context: 'read-on', ...next }));
      pieces.push(result.passages[0].messages[0].text);
      next = result.next;
    }
    assert.ok(pieces.length > 1);
    assert.equal(pieces.join('').replaceAll('…', ''), text);
  });

  test('loose input is accepted, and wrong input is explained to the model', async () => {
    const context = 'input';
    const tools = recallTools(client, { context }, { name_prefix: 'memory_' });
    assert.deepEqual(JSON.parse(await tools.run('memory_recall', { q: 'order' })).passages, []);
    await client.context(context).append(said('Order 4711'));
    const loose = [
      ['memory_recall', '{"q":"order","since":null,"until":""}'],
      ['memory_recall', { q: 4711 }],
      ['memory_read', { context, from_seq: '1', offset: null }],
      ['memory_read', { context, from_seq: 1, offset: '' }],
    ] as const;
    for (const [name, input] of loose) assert.match(await tools.run(name, input), /Order 4711/);
    const [viaLangChain] = tools.langchain.map((fields) => new DynamicStructuredTool(fields));
    assert.match(await viaLangChain!.invoke({ q: 4711, since: null }), /Order 4711/);

    const wrong = [
      ['recall', { q: 'order' }, /memory_recall or memory_read/],
      ['memory_recall', '{', /\bq\b/],
      ['memory_recall', null, /\bq\b/],
      ['memory_recall', { q: '' }, /\bq\b/],
      ['memory_recall', { q: ['order'] }, /\bq\b/],
      ['memory_recall', { q: 'ü'.repeat(600) }, /\bq\b/],
      ['memory_recall', { q: 'x'.repeat(100_000) }, /\bq\b/],
      ['memory_recall', { q: 'order', since: 'yesterday' }, /since/],
      ['memory_read', { from_seq: 1 }, /context/],
      ['memory_read', { context: '\n'.repeat(600), from_seq: 1 }, /context/],
      ['memory_read', { context: 'ü'.repeat(1000), from_seq: 1 }, /context/],
      ['memory_read', { context }, /from_seq/],
      ['memory_read', { context, from_seq: 'first' }, /from_seq/],
      ['memory_read', { context, from_seq: 1, offset: -1 }, /offset/],
    ] as const;
    for (const [name, input, hint] of wrong) {
      assert.match(JSON.parse(await tools.run(name, input)).error, hint);
    }
  });

  test('faults of the application throw, an unset part of the scope at once', async () => {
    const unset = [
      undefined,
      'user-17',
      { context: undefined },
      { prefix: '' },
      { metadata: {} },
      { prefix: 'a', metadata: { user_id: undefined } },
      { metadata: { user_id: '' } },
      { user_id: 'ada' },
    ];
    for (const scope of unset) assert.throws(() => recallTools(client, scope as never), TypeError);
    for (const options of [{ budget_tokens: 99 }, { budget_tokens: NaN }, { name_prefix: 'a b' }]) {
      assert.throws(() => recallTools(client, { prefix: 'a' }, options), RangeError);
    }
    const stranger = createClient({ baseUrl: url, apiKey: 'wrong' });
    const input = { q: 'order', context: 'a', from_seq: 1 };
    const signal = AbortSignal.abort();
    for (const name of ['recall', 'read']) {
      await assert.rejects(recallTools(client, {}).run(name, input), { path: 'scope' });
      await assert.rejects(recallTools(stranger, { prefix: 'a' }).run(name, input), {
        status: 401,
      });
      await assert.rejects(toolsOf('ada').run(name, input, { signal }), { name: 'AbortError' });
    }
  });

  test('the forms for OpenAI meet its strict mode, the others have no lists of types', () => {
    const { openaiResponses, anthropic } = toolsOf('ada');
    for (const { parameters } of openaiResponses) {
      assert.deepEqual(parameters.required, Object.keys(parameters.properties));
    }
    assert.deepEqual(openaiResponses[1]?.parameters.properties['offset']?.type, [
      'integer',
      'null',
    ]);
    assert.deepEqual(
      anthropic.map(({ input_schema }) => input_schema.required),
      [[], ['context', 'from_seq']],
    );
    assert.doesNotMatch(JSON.stringify(anthropic), /null/);
  });
});
