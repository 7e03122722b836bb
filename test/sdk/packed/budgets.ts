/** Sessions, histories and checkpointers follow the settings of their context. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { AIMessage, HumanMessage, SystemMessage } from '@langchain/core/messages';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import { Agent, OpenAIChatCompletionsModel, Runner } from '@openai/agents';
import OpenAI from 'openai';
import type { ConversationByContext, ConversationById } from '../../../sdk/src/index.ts';
import { all, user } from '../cases.ts';
import { longAnswer } from '../long-answer.ts';
import { startModel } from '../model.ts';
import { importAdapters } from '../package.ts';
import { app, client } from '../setup.ts';

const { openaiAgents, langchain, langgraph } = await importAdapters(app);
const { FastpacaSession: Session } = openaiAgents;
const { FastpacaChatMessageHistory: History } = langchain;
const LONG = 'word '.repeat(200);
const MESSAGES = Array.from({ length: 60 }, (_, i) => ({
  role: i % 2 ? 'assistant' : 'user',
  content: LONG,
}));

async function sizes(options: ConversationById | ConversationByContext): Promise<number[]> {
  const lists = [await new Session(options).getItems(), await new History(options).getMessages()];
  return lists.map(({ length }) => length);
}

describe('settings of adapters', () => {
  test('a history is the window once somebody has chosen a budget', async () => {
    const context = client.context('budgeted');
    const byId = { client, sessionId: context.id };
    const window = async () => Array(2).fill((await context.window()).messages.length);
    assert.deepEqual(
      [await sizes(byId), await sizes({ context, history: 'window' })],
      [
        [0, 0],
        [0, 0],
      ],
    );
    await context.append(MESSAGES);
    assert.deepEqual(await sizes(byId), [60, 60]);
    assert.deepEqual(await sizes({ context, history: 'window' }), await window());
    assert.deepEqual(await sizes({ ...byId, settings: { budget: 8000 } }), await window());
    await context.update({ budget: 900 });
    assert.deepEqual(await sizes(byId), [4, 4]);
    assert.deepEqual(await sizes({ context, history: 'all' }), [60, 60]);
    assert.equal((await new Session(byId).getItems(Infinity)).length, 60);
  });

  test('a history has only the steps and results of a long answer that the window shows', async () => {
    const context = client.context('lc-steps', { budget: 2000 });
    await context.append([user('Plan a trip.'), longAnswer(12)]);
    const counts = async (budget: number) => {
      await context.update({ budget });
      const sides = [
        await new History({ context }).getMessages(),
        (await context.window()).messages,
      ];
      const [got, shown] = sides.map((side) =>
        [/Let me look/g, /Result \d/g, /characters not shown/g].map(
          (pattern) => JSON.stringify(side).match(pattern)?.length ?? 0,
        ),
      );
      assert.deepEqual(got, shown);
      return shown ?? [];
    };
    const [steps = 0] = await counts(2000);
    assert.ok(steps > 0 && steps < 12, `${steps} steps`);
    assert.deepEqual(await counts(300), [2, 2, 2]);
  });

  test('a history begins with its summary', async () => {
    const context = client.context('summarised');
    await context.append(MESSAGES);
    await context.compact([user('short')], { keep_from_seq: 59 });
    assert.deepEqual(await sizes({ context }), [3, 3]);
  });

  test("LangChain's messages stay as they were around a summary", async () => {
    const context = client.context('lc-summary', { budget: 200, policy: { strategy: 'manual' } });
    const history = new History({ context });
    const prompt = new SystemMessage({ content: 'rules', name: 'shop' });
    await history.addMessages([
      prompt,
      new HumanMessage(LONG),
      new AIMessage('a'),
      new HumanMessage('q'),
    ]);
    await context.compactWith(() => 'short');
    assert.deepEqual(
      (await history.getMessages()).map(({ type, name, text }) => [type, name, text.slice(-5)]),
      [
        ['system', 'shop', 'rules'],
        ['human', undefined, 'short'],
        ['human', undefined, 'q'],
      ],
    );
  });

  test('LangChain gets no call that skip_parts has removed', async () => {
    const policy = { strategy: 'skip_parts', config: { limit: 400 } } as const;
    const context = client.context('lc-skipped', { budget: 1000, policy });
    const history = new History({ context });
    const text = { type: 'text', text: 'looking' };
    const use = (id: string) => [text, { type: 'tool_use', id, name: 'find', input: {} }];
    for (const [id, content] of [
      ['call_a', 'looking'],
      ['call_b', use('call_b')],
    ] as const) {
      const raw = { id, type: 'function', function: { name: 'find', arguments: '{}' } } as const;
      const tool_calls = [{ id, name: 'find', args: {} }];
      const additional_kwargs = { tool_calls: [raw] };
      await history.addMessage(new AIMessage({ content, tool_calls, additional_kwargs }));
    }
    await context.append([
      { role: 'assistant', parts: use('call_c') },
      {
        role: 'user',
        parts: [{ type: 'tool_result', tool_use_id: 'call_c', content: LONG.repeat(4) }],
      },
      user('next'),
    ]);
    const messages = await history.getMessages();
    assert.deepEqual(
      messages.map((message) => message.text),
      ['looking', 'looking', 'looking', 'next'],
    );
    assert.doesNotMatch(JSON.stringify(messages), /call_[abc]/);
  });

  test('a run sends the window to a chat model', async (t) => {
    const { url: baseUrl, close } = await startModel();
    t.after(close);
    const openai = new OpenAI({ apiKey: 'none', baseURL: baseUrl }) as never;
    const agent = new Agent({
      name: 'shop',
      model: new OpenAIChatCompletionsModel(openai, 'fake'),
    });
    const session = new Session({ context: client.context('forgetful', { budget: 200 }) });
    const runner = new Runner({ tracingDisabled: true });
    const ask = async (text: string) => (await runner.run(agent, text, { session })).finalOutput;
    for (const text of ['My name is Ada', LONG, 'My name is Bo']) await ask(text);
    assert.equal(await ask('What is my name?'), 'Your name is Bo.');
  });

  test("a user's conversations are found by their metadata", async () => {
    const settings = { metadata: { user_id: 'owner' } };
    await new Session({ client, sessionId: 'own-1', settings }).addItems([
      { role: 'user', content: 'Hi' },
    ]);
    await new History({ context: client.context('own-2', settings) }).addUserMessage('Hi');
    const checkpointer = new langgraph.FastpacaSaver({
      client,
      prefix: 'own-',
      settings: (_, { configurable }) => ({ metadata: { user_id: configurable?.['user_id'] } }),
    });
    const graph = new StateGraph(MessagesAnnotation).addNode('a', () => ({})).addEdge(START, 'a');
    const configurable = { thread_id: '3', user_id: 'owner' };
    await graph.compile({ checkpointer }).invoke({ messages: ['Hi'] }, { configurable });
    const found = (await all(client.contexts(settings))).map(({ id, policy }) => [
      id,
      policy.strategy,
    ]);
    assert.deepEqual(found, [
      ['own-1', 'last_n'],
      ['own-2', 'last_n'],
      ['own-3', 'manual'],
    ]);
  });

  test('options name one conversation', () => {
    const context = client.context('a');
    for (const Adapter of [Session, History]) {
      assert.throws(() => new Adapter({ client } as never), /context or a sessionId/);
      assert.throws(() => new Adapter({ context, sessionId: 'b' }), /either context/);
      assert.throws(() => new Adapter({ context: structuredClone(context) }), /clone/);
      assert.throws(() => new Adapter({ context, history: 'some' as never }), /history is "some"/);
    }
  });
});
