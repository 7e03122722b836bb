/** Usage reports of the Agents SDK, LangChain and LangGraph, in cases that the oracles do not play. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, test } from 'node:test';
import { AIMessage, HumanMessage } from '@langchain/core/messages';
import { entrypoint, MessagesAnnotation, START, StateGraph, task } from '@langchain/langgraph';
import { InMemoryCache } from '@langchain/langgraph-checkpoint';
import {
  Agent,
  RunContext,
  Runner,
  RunState,
  tool,
  Usage,
  type Model,
  type Session,
} from '@openai/agents';
import { z } from 'zod';
import { createClient, type Client } from '../../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../../sdk/src/langchain.ts';
import { FastpacaSaver } from '../../../sdk/src/langgraph.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import { olderNode } from '../cluster/older-node.ts';
import { url as baseUrl } from '../setup.ts';

const runner = new Runner({ tracingDisabled: true });

function answer(input_tokens: number, id = `answer-${input_tokens}`): AIMessage {
  const usage_metadata = { input_tokens, output_tokens: 1, total_tokens: input_tokens + 1 };
  const message = new AIMessage({ id, content: 'Hi' });
  return Object.assign(message, { usage_metadata });
}

/** Its calls cost 100, 200, … tokens. Asked to pay, it calls its tools; `pay` needs an approval. */
function shop(inputTokens = 0): Agent {
  const model: Model = {
    getResponse: async ({ input, tools }) => {
      inputTokens += 100;
      const status = 'completed';
      const content = [{ type: 'output_text' as const, text: 'Hi' }];
      const names = new Set(['pay', ...tools.map(({ name }) => name)]);
      const call = { type: 'function_call', arguments: '{}', status } as const;
      const output = JSON.stringify(input.at(-1)).includes('Pay')
        ? [...names].map((name) => ({ ...call, callId: name, name }))
        : [{ type: 'message', role: 'assistant', status, content } as const];
      return { usage: new Usage({ inputTokens, outputTokens: 1 }), output };
    },
    getStreamedResponse: () => assert.fail('not used'),
  };
  const pay = { name: 'pay', description: 'Pays', parameters: z.object({}), needsApproval: true };
  return new Agent({ name: 'shop', model, tools: [tool({ ...pay, execute: () => 'paid' })] });
}

function metered(agent: Agent, session: FastpacaSession): Agent {
  return agent.clone({ model: session.meter(agent.model as Model) });
}

/** Approves and resumes a run, as another process would. */
async function resume(agent: Agent, paused: { state: object }, options: { session: Session }) {
  const state = await RunState.fromString(agent, paused.state.toString());
  for (const interruption of state.getInterruptions()) state.approve(interruption);
  await runner.run(agent, state, options);
}

/** Options for an adapter with a new conversation, and the input tokens that it has billed. */
function start(client: Client = createClient({ baseUrl }), reportUsage = true) {
  const reports: Promise<unknown>[] = [];
  const sessionId = crypto.randomUUID();
  const waitUntil = (work: Promise<unknown>): number => reports.push(work);
  const billed = async (): Promise<number[]> => {
    await Promise.all(reports);
    return (await client.context(sessionId).costs()).calls.map((call) => call.input_tokens);
  };
  const options = { client, sessionId, prefix: '', waitUntil, reportUsage };
  return { options, billed, thread: { configurable: { thread_id: sessionId } } };
}

function graphOf(checkpointer: FastpacaSaver) {
  return new StateGraph(MessagesAnnotation)
    .addNode('model', () => ({ messages: answer(100) }))
    .addEdge(START, 'model')
    .compile({ checkpointer });
}

const TURNS: Record<string, (started: ReturnType<typeof start>) => Promise<unknown>> = {
  'a session': ({ options }) => runner.run(shop(), 'Hi', { session: new FastpacaSession(options) }),
  'a history': ({ options }) => new FastpacaChatMessageHistory(options).addMessage(answer(100)),
  'a checkpointer': ({ options, thread }) =>
    graphOf(new FastpacaSaver(options)).invoke({ messages: 'Hi' }, thread),
};

describe('usage reports', () => {
  for (const [adapter, turn] of Object.entries(TURNS)) {
    test(`${adapter} goes on without them: turned off or refused`, async (t) => {
      const logged = t.mock.method(console, 'error', () => undefined);
      for (const [fetch, reportUsage, calls, errors] of [
        [globalThis.fetch, true, [100], 0],
        [globalThis.fetch, false, [], 0],
        [olderNode('input_tokens', 'usage'), true, [], 1],
      ] as const) {
        const started = start(createClient({ baseUrl, fetch }), reportUsage);
        await turn(started);
        assert.deepEqual([await started.billed(), logged.mock.callCount()], [calls, errors]);
      }
    });

    test(`${adapter} does not wait for them`, async () => {
      const gate = Promise.withResolvers<void>();
      const slow: typeof fetch = async (to, init) => {
        if (String(to).endsWith('/usage')) await gate.promise;
        return fetch(to, init);
      };
      const started = start(createClient({ baseUrl, fetch: slow }));
      await turn(started);
      gate.resolve();
      assert.deepEqual(await started.billed(), [100]);
    });
  }

  test('a session bills each call once if its runs share a RunContext', async () => {
    const { options, billed } = start();
    const [agent, context] = [shop(), new RunContext()];
    const open = () => ({ session: new FastpacaSession(options), context });
    await runner.run(agent, 'Hi', open());
    // Each run sends its own reports, so those of two runs may overtake each other.
    await billed();
    const paused = await runner.run(agent, 'Pay', open());
    await billed();
    await resume(agent, paused, { session: new FastpacaSession(options) });
    assert.deepEqual(await billed(), [100, 200, 300]);
  });

  test('a session bills its first run to version 0, however late the report is', async () => {
    const written = Promise.withResolvers<void>();
    const slow: typeof fetch = async (to, init) => {
      if (String(to).endsWith('/usage')) await written.promise;
      return fetch(to, init);
    };
    const { options, billed } = start(createClient({ baseUrl, fetch: slow }));
    await runner.run(shop(), 'Hi', { session: new FastpacaSession(options) });
    written.resolve();
    await billed();
    const { calls } = await options.client.context(options.sessionId).costs();
    assert.deepEqual(
      calls.map(({ version }) => version),
      [0],
    );
  });

  test('a session bills a first run that fails, in a context with its settings', async () => {
    const { options, billed } = start();
    const session = new FastpacaSession({ ...options, settings: { metadata: { user_id: 'ada' } } });
    const failing = metered(shop().clone({ tools: [] }), session);
    await assert.rejects(runner.run(failing, 'Pay', { session }), /not found/);
    assert.deepEqual(await billed(), [100]);
    const { metadata } = await options.client.context(options.sessionId).info();
    assert.deepEqual(metadata, { user_id: 'ada' });
  });

  test('a session bills the equal calls of a failed run and of its retry', async () => {
    const { options, billed } = start();
    const session = new FastpacaSession(options);
    await session.addItems([{ role: 'user', content: 'Hi' }]);
    const failing = metered(shop().clone({ tools: [] }), session);
    await assert.rejects(runner.run(failing, 'Pay', { session }), /not found/);
    await billed();
    const agent = metered(shop(), session);
    const paused = await runner.run(agent, 'Pay', { session });
    assert.deepEqual(await billed(), [100, 100]);
    await resume(agent, paused, { session });
    assert.deepEqual(await billed(), [100, 100, 200]);
  });

  test('a call counts once if another session of its conversation has metered it', async () => {
    const { options, billed } = start();
    const agent = metered(shop(), new FastpacaSession(options));
    await runner.run(agent, 'Hi', { session: new FastpacaSession(options) });
    assert.deepEqual(await billed(), [100]);
  });

  test('a session bills a model without meter beside one with it', async () => {
    const { options, billed } = start();
    const session = new FastpacaSession(options);
    const agent = metered(shop(), session);
    const parameters = z.object({});
    agent.tools.push(shop(7).asTool({ toolName: 'ask', parameters, inputBuilder: () => 'Hi' }));
    await resume(agent, await runner.run(agent, 'Pay', { session }), { session });
    assert.deepEqual((await billed()).sort(), [100, 107, 200]);
    assert.throws(() => session.meter('gpt-5' as never), /"gpt-5". Pass a Model/);
  });

  test('a sub-agent with a session of its own is billed only its calls, in a run that pauses', async () => {
    const [outer, inner] = [start(), start()];
    const runOptions = { session: new FastpacaSession(inner.options) };
    const inputBuilder = (): string => 'Hi';
    const parameters = z.object({});
    const ask = shop(7).asTool({ toolName: 'ask', parameters, inputBuilder, runOptions });
    const agent = shop();
    agent.tools.push(ask);
    const open = () => ({ session: new FastpacaSession(outer.options) });
    const paused = await runner.run(agent, 'Pay', open());
    await outer.billed();
    await resume(agent, paused, open());
    assert.deepEqual([await outer.billed(), await inner.billed()], [[100, 200], [107]]);
  });

  test('a history bills no answer again that it keeps after clear', async () => {
    const { options, billed } = start();
    await new FastpacaChatMessageHistory(options).addMessages([new HumanMessage('Hi'), answer(1)]);
    const history = new FastpacaChatMessageHistory(options);
    const added = answer(2);
    await history.addMessage(added);
    const kept = (await history.getMessages()).slice(0, 2);
    await history.clear();
    await history.addMessages([...kept, added, answer(3)]);
    assert.deepEqual((await billed()).sort(), [1, 2, 3]);
  });

  test('a checkpointer bills no deep copy of an answer that the application gave it', async () => {
    const { options, billed, thread } = start();
    const graph = new StateGraph(MessagesAnnotation)
      .addNode('model', () => ({ messages: [answer(1), answer(100)] }))
      .addEdge(START, 'model')
      .compile({ checkpointer: new FastpacaSaver(options) });
    await graph.invoke({ messages: [answer(1), new HumanMessage('Hi')] }, thread);
    assert.deepEqual(await billed(), [100]);
  });

  test('a checkpointer gives up all waiting reports with the first that times out', async (t) => {
    const logged = t.mock.method(console, 'error', () => undefined);
    const timeout = new AbortController();
    const { mock } = t.mock.method(AbortSignal, 'timeout', () => timeout.signal);
    const hanging: typeof fetch = async (to, init) => {
      if (String(to).endsWith('/usage')) await once(init?.signal ?? assert.fail(), 'abort');
      return fetch(to, init);
    };
    const { options, billed, thread } = start(createClient({ baseUrl, fetch: hanging }));
    const checkpointer = new FastpacaSaver(options);
    await new StateGraph(MessagesAnnotation)
      .addNode('model', () => ({ messages: [answer(1), answer(2)] }))
      .addEdge(START, 'model')
      .compile({ checkpointer })
      .invoke({ messages: 'Hi' }, thread);
    mock.restore();
    timeout.abort();
    await checkpointer.deleteThread(options.sessionId);
    assert.deepEqual([await billed(), logged.mock.callCount()], [[], 2]);
  });

  test('a history bills no copy of a conversation', async () => {
    const { options, billed } = start();
    const history = new FastpacaChatMessageHistory(options);
    await history.addMessages([1, 2].flatMap((n) => [new HumanMessage('Hi'), answer(n)]));
    await history.addMessages([new HumanMessage('Hi'), answer(3), answer(4)]);
    assert.deepEqual(await billed(), [3, 4]);
  });

  test('a checkpointer bills no answer that the application gave it', async () => {
    const { options, billed, thread } = start();
    const graph = graphOf(new FastpacaSaver(options));
    await graph.invoke({ messages: [answer(1), new HumanMessage('Hi')] }, thread);
    await graph.updateState(thread, { messages: [answer(2)] }, START);
    await graph.invoke(null, thread);
    assert.deepEqual(await billed(), [100]);
  });

  test("a checkpointer bills no hit of a node's cache in another thread", async () => {
    const [first, second] = [start(), start()];
    const ask = () => ({ messages: answer(100, crypto.randomUUID()) });
    const graph = new StateGraph(MessagesAnnotation)
      .addNode('model', ask, { cachePolicy: { keyFunc: () => 'same' } })
      .addEdge(START, 'model')
      .compile({ checkpointer: new FastpacaSaver(first.options), cache: new InMemoryCache() });
    for (const { thread } of [first, second]) await graph.invoke({ messages: 'Hi' }, thread);
    assert.deepEqual([await first.billed(), await second.billed()], [[100], []]);
  });

  test("a checkpointer bills the answers of a workflow's tasks", async () => {
    const { options, billed, thread } = start();
    const ask = task('ask', async (tokens: number) => answer(tokens));
    const workflow = entrypoint(
      { name: 'workflow', checkpointer: new FastpacaSaver(options) },
      async (tokens: number) => [(await ask(tokens)).text, answer(tokens + 1)],
    );
    await workflow.invoke(5, thread);
    assert.deepEqual((await billed()).sort(), [5, 6]);
  });
});
