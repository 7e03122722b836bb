/** LangChain's history and LangGraph's saver bill what the providers' own packages were answered. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { ChatAnthropic } from '@langchain/anthropic';
import { InMemoryCache } from '@langchain/core/caches';
import type { BaseChatModel } from '@langchain/core/language_models/chat_models';
import {
  AIMessage,
  HumanMessage,
  mapStoredMessageToChatMessage,
  ToolMessage,
  type AIMessageChunk,
  type BaseMessage,
} from '@langchain/core/messages';
import { ChatGoogleGenerativeAI } from '@langchain/google-genai';
import { END, MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import { ChatOpenAI } from '@langchain/openai';
import { ChatOpenRouter } from '@langchain/openrouter';
import { createClient } from '../../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../../sdk/src/langchain.ts';
import { FastpacaSaver } from '../../../sdk/src/langgraph.ts';
import { ClusterProcesses, until } from '../../support/processes.ts';

const program = join(import.meta.dirname, 'priced-providers.ts');
const providers = spawn(process.execPath, [program], { stdio: ['pipe', 'pipe', 'inherit'] });
const root = String(await once(providers.stdout, 'data')).trim();
const cluster = await ClusterProcesses.start(1);
after(() => {
  providers.stdin.end();
  return cluster.stop();
});
const client = createClient({ baseUrl: cluster.node(0).url });

const COMMON = { apiKey: 'none', maxRetries: 0 };
const LLAMA = 'meta-llama/llama-3.3-70b-instruct';
const LOOKUP = { name: 'lookup', description: 'Finds a parcel', schema: { type: 'object' } };

function openai(url: string, more = {}): BaseChatModel {
  const configuration = { baseURL: `${url}/openai` };
  return new ChatOpenAI({ ...COMMON, model: 'gpt-5', configuration, ...more });
}

const MODELS = {
  'Chat Completions': (url) => openai(url, { service_tier: 'flex' }),
  Responses: (url) => openai(url, { service_tier: 'flex', useResponsesApi: true }),
  Anthropic: (url) =>
    new ChatAnthropic({
      ...COMMON,
      model: 'claude-sonnet-4-6',
      anthropicApiUrl: `${url}/anthropic`,
    }),
  Gemini: (url) =>
    new ChatGoogleGenerativeAI({ ...COMMON, model: 'gemini-2.5-flash', baseUrl: `${url}/google` }),
  OpenRouter: (url) =>
    new ChatOpenRouter({ ...COMMON, model: LLAMA, baseURL: `${url}/openrouter` }),
  // The requests go to the local server.
  "OpenRouter through OpenAI's package": (url) => {
    const local: typeof fetch = (_, init) => fetch(`${url}/openrouter/chat/completions`, init);
    const configuration = { baseURL: 'https://openrouter.ai/api/v1', fetch: local };
    return openai(url, { model: LLAMA, configuration });
  },
} satisfies Record<string, (url: string) => BaseChatModel>;

/** A new account at the providers. The ids of its conversations begin with `id`. */
function start(modelAt: (url: string) => BaseChatModel, settings = {}) {
  const id = crypto.randomUUID();
  const reports: Promise<unknown>[] = [];
  const options = { client, settings, waitUntil: (work: Promise<unknown>) => reports.push(work) };
  const ledger = async () => (await (await fetch(`${root}/${id}`)).json()) as (number | null)[];
  return {
    id,
    ledger,
    model: modelAt(`${root}/${id}`),
    config: { configurable: { thread_id: id } },
    history: (sessionId: string = id) => new FastpacaChatMessageHistory({ ...options, sessionId }),
    saver: (more = {}) => new FastpacaSaver({ ...options, prefix: '', ...more }),
    /** The providers gave this many answers, and the bill has each at its price. */
    async assertBilled(calls: number): Promise<void> {
      await Promise.all(reports);
      const [prices, { total }] = [await ledger(), await client.costs({ prefix: id })];
      const unmeasured = prices.filter((price) => price === null).length;
      const usd = prices.reduce((sum: number, price) => sum + (price ?? 0), 0).toFixed(6);
      assert.deepEqual(
        [prices.length, total.calls, total.unmeasured_calls, total.usd?.toFixed(6)],
        [calls, calls, unmeasured, unmeasured > 0 ? undefined : usd],
      );
    },
  };
}

const resultsOf = ({ tool_calls = [] }: AIMessage): ToolMessage[] =>
  tool_calls.map(({ id = '', name }) => new ToolMessage('Found', id, name));

async function joined(stream: Promise<AsyncIterable<AIMessageChunk>>): Promise<AIMessageChunk> {
  return (await Array.fromAsync(await stream)).reduce((all, chunk) => all.concat(chunk));
}

/** A tool loop. `check` may reject an answer, and the node is then run again. */
function agent(model: BaseChatModel, checkpointer: FastpacaSaver, check = (): void => undefined) {
  const bound = model.bindTools?.([LOOKUP]) ?? assert.fail();
  const retryPolicy = {
    initialInterval: 1,
    maxAttempts: 4,
    jitter: false,
    logWarning: false,
    retryOn: () => true,
  };
  const last = (messages: BaseMessage[]): AIMessage => messages.at(-1) as AIMessage;
  const ask = async ({ messages }: typeof MessagesAnnotation.State) => {
    const answer = await bound.invoke(messages);
    check();
    return { messages: answer };
  };
  return new StateGraph(MessagesAnnotation)
    .addNode('model', ask, { retryPolicy })
    .addNode('tools', ({ messages }) => ({ messages: resultsOf(last(messages)) }))
    .addEdge(START, 'model')
    .addConditionalEdges('model', ({ messages }) =>
      last(messages).tool_calls?.[0] ? 'tools' : END,
    )
    .addEdge('tools', 'model')
    .compile({ checkpointer });
}

/** Answers that lack what their price depends on, so that only the handler can tell it. */
const NEEDS_HANDLER = /^(Chat Completions invoke|Gemini|OpenRouter stream|OpenRouter through)/;

for (const [name, modelAt] of Object.entries(MODELS)) {
  describe(name, () => {
    for (const way of ['invoke', 'stream']) {
      test(`a history bills a tool loop, a retry and a fork once: ${way}`, async () => {
        for (const hasHandler of NEEDS_HANDLER.test(`${name} ${way}`) ? [true] : [true, false]) {
          const { id, model, history, assertBilled } = start(modelAt);
          const bound = model.bindTools?.([LOOKUP]) ?? assert.fail();
          const step = async (sessionId: string, input: BaseMessage[]): Promise<AIMessage> => {
            const chat = history(sessionId);
            const messages = [...(await chat.getMessages()), ...input];
            const options = { callbacks: hasHandler ? [chat.usageHandler()] : [] };
            const ask = () =>
              way === 'stream'
                ? joined(bound.stream(messages, options))
                : bound.invoke(messages, options);
            await assert.rejects(ask(), /Refused/);
            const answer = await ask();
            await chat.addMessages([...input, answer]);
            return answer;
          };
          await step(id, resultsOf(await step(id, [new HumanMessage('Flaky')])));
          await client.context(id).fork(`${id}-fork`);
          await step(`${id}-fork`, [new HumanMessage('And now?')]);
          for (const message of await history().getMessages())
            await history(`${id}-copy`).addMessage(message);
          await assertBilled(3);
        }
      });

      test(`a saver bills a tool loop, a repeated node and a fork once: ${way}`, async () => {
        const { id, model, saver, assertBilled } = start(modelAt);
        let checks = 0;
        for (const thread_id of [id, `${id}-fork`]) {
          if (thread_id !== id) await client.context(id).fork(thread_id);
          const [checkpointer, config] = [saver(), { configurable: { thread_id } }];
          const graph = agent(model, checkpointer, () => assert.ok(checks++ > 0));
          const options = { ...config, callbacks: [checkpointer.usageHandler(config)] };
          const input = { messages: 'Flaky' };
          if (way === 'invoke') await graph.invoke(input, options);
          else
            await Array.fromAsync(
              await graph.stream(input, { ...options, streamMode: 'messages' }),
            );
          await assertBilled(thread_id === id ? 3 : 4);
        }
      });
    }

    test('a stopped run is one unmeasured call', async () => {
      const { model, saver, config, ledger, assertBilled } = start(modelAt);
      const [checkpointer, stop, failed] = [saver(), new AbortController(), new EventTarget()];
      const watcher = { handleLLMError: () => failed.dispatchEvent(new Event('end')) };
      const callbacks = [checkpointer.usageHandler(config), watcher];
      const options = { ...config, callbacks, signal: stop.signal };
      const run = agent(model, checkpointer).invoke({ messages: 'Endless' }, options);
      await until('the request', async () => (await ledger()).length > 0);
      const ended = once(failed, 'end');
      stop.abort();
      await assert.rejects(run);
      // Google's package does not cancel its request.
      if (name === 'Gemini') await fetch(root, { method: 'DELETE' });
      await ended;
      await assertBilled(1);
    });

    test('a stream that closes early is one unmeasured call', async () => {
      for (const hasHandler of [true, false]) {
        const { model, history, assertBilled } = start(modelAt, { model: 'gemini-2.5-flash' });
        const chat = history();
        const callbacks = hasHandler ? [chat.usageHandler()] : [];
        await chat.addMessage(await joined(model.stream('Severed', { callbacks })));
        await assertBilled(1);
      }
    });

    // Google's package leaves a rejection unhandled when its stream is stopped.
    if (name === 'Gemini') return;
    test('a stopped stream is one unmeasured call, also if its beginning is stored', async () => {
      const { model, history, assertBilled } = start(modelAt);
      const [stop, chunks] = [new AbortController(), [] as AIMessageChunk[]];
      const ended = Promise.withResolvers<unknown>();
      const watcher = {
        handleLLMNewToken: (token: string) => token && stop.abort(),
        handleLLMError: ended.resolve,
      };
      const options = { signal: stop.signal, callbacks: [history().usageHandler(), watcher] };
      await assert.rejects(async () => {
        for await (const chunk of await model.stream('Endless', options)) chunks.push(chunk);
      });
      await ended.promise;
      await assertBilled(1);
      await history().addMessage(chunks.reduce((all, chunk) => all.concat(chunk)));
      await assertBilled(1);
    });
  });
}

test("Gemini's stream of events is billed, and is unmeasured if it closes early", async () => {
  const { model, history, assertBilled } = start(MODELS.Gemini);
  const handler = Object.assign(history().usageHandler(), {
    lc_prefer_chat_model_stream_events: true,
  });
  await model.invoke('Hi', { callbacks: [handler] });
  await assertBilled(1);
  await model.invoke('Severed', { callbacks: [handler] });
  await assertBilled(2);
});

test('without the handler, Gemini is billed as the model of the settings', async () => {
  const { model, saver, config, assertBilled } = start(MODELS.Gemini, {
    model: 'gemini-2.5-flash',
  });
  await agent(model, saver()).invoke({ messages: 'Flaky' }, config);
  await assertBilled(2);
});

test("an answer without usage is unmeasured, and the application's own is no call", async () => {
  const { model, history, assertBilled } = start(openai);
  const own = new AIMessage({ id: 'own', content: 'Hi', response_metadata: { source: 'faq' } });
  const answers = [await model.invoke('Silent'), await joined(model.stream('Silent'))];
  await history().addMessages([new AIMessage('Welcome'), own, ...answers]);
  await assertBilled(2);
});

test("a hit of the model's cache is no call", async () => {
  const cache = new InMemoryCache();
  const cached = (url: string) => openai(url, { cache, useResponsesApi: true });
  const { id, model, saver, assertBilled } = start(cached);
  for (const thread_id of [id, `${id}-other`]) {
    await new StateGraph(MessagesAnnotation)
      .addNode('model', async () => ({ messages: await model.invoke('Hi') }))
      .addEdge(START, 'model')
      .compile({ checkpointer: saver() })
      .invoke({ messages: 'Hi' }, { configurable: { thread_id } });
  }
  await assertBilled(1);
});

test('an answer that replaces another under its id is a call of its own', async () => {
  const { id, saver, config, assertBilled } = start(openai);
  for (const modelAt of [MODELS.Responses, MODELS.Anthropic]) {
    const answer = Object.assign(await modelAt(`${root}/${id}`).invoke('Hi'), { id });
    await new StateGraph(MessagesAnnotation)
      .addNode('model', () => ({ messages: answer }))
      .addEdge(START, 'model')
      .compile({ checkpointer: saver() })
      .invoke({ messages: 'Hi' }, config);
  }
  await assertBilled(2);
});

test('a thread with the receipt and the report of an earlier client is not billed again', async () => {
  const { id, model, saver, config, assertBilled } = start(MODELS.Responses);
  const graphOf = (checkpointer: FastpacaSaver) =>
    new StateGraph(MessagesAnnotation)
      .addNode('model', async ({ messages }) => ({
        messages: [
          ...messages
            .filter(AIMessage.isInstance)
            .map((old) => mapStoredMessageToChatMessage(structuredClone(old.toDict()))),
          await model.invoke('Hi'),
        ],
      }))
      .addEdge(START, 'model')
      .compile({ checkpointer });
  await graphOf(saver({ reportUsage: false })).invoke({ messages: 'Hi' }, config);
  const receipt = { id: 'receipt', role: 'call', content: '', token_count: 0 };
  const { version } = await client.context(id).append(receipt);
  const counts = { input_tokens: 9000, cached_tokens: 4000, output_tokens: 700 };
  await client.context(id).usage({ version, model: 'gpt-5', service_tier: 'flex', ...counts });
  const { messages } = await graphOf(saver()).invoke({ messages: 'Hi' }, config);
  assert.equal(messages.length, 4);
  await assertBilled(2);
});

test('the handler creates the context of a first call with its settings', async () => {
  const metadata = { user_id: 'ada' };
  const { id, model, history, assertBilled } = start(MODELS.Responses, { metadata });
  await model.invoke('Hi', { callbacks: [history().usageHandler()] });
  await assertBilled(1);
  assert.deepEqual((await client.context(id).info()).metadata, metadata);
});
