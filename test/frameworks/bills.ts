/** Bills of `answer()` and Mastra, with each provider's real package, against genai-prices. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createGoogleGenerativeAI } from '@ai-sdk/google';
import { createOpenAI } from '@ai-sdk/openai';
import { createClient } from '@fastpaca/client';
import { createChatStore } from '@fastpaca/client/ai-sdk';
import { FastpacaStore, withUsage } from '@fastpaca/client/mastra';
import { Agent } from '@mastra/core/agent';
import { Mastra } from '@mastra/core/mastra';
import type { InputProcessor } from '@mastra/core/processors';
import { createTool } from '@mastra/core/tools';
import { Memory } from '@mastra/memory';
import { createOpenRouter } from '@openrouter/ai-sdk-provider';
import { stepCountIs, tool } from 'ai';
import { z } from 'zod';

const URL = String(process.env['PROVIDERS_URL']);
const client = createClient();
const LLAMA = 'meta-llama/llama-3.3-70b-instruct';
const lookup = { description: 'Looks.', inputSchema: z.object({}), execute: async () => 'Found' };
Object.assign(globalThis, { AI_SDK_LOG_WARNINGS: false });

/** `at(provider)` gives the options of a package. */
type Model = (at: (provider: string) => { apiKey: string; baseURL: string }) => unknown;

const MODELS = {
  'OpenAI Responses': (at) => createOpenAI(at('openai'))('gpt-5'),
  'OpenAI Chat': (at) => createOpenAI(at('openai')).chat('gpt-5'),
  Anthropic: (at) => createAnthropic(at('anthropic'))('claude-sonnet-4-5'),
  Gemini: (at) => createGoogleGenerativeAI(at('google'))('gemini-2.5-flash'),
  OpenRouter: (at) => createOpenRouter(at('openrouter'))(LLAMA),
  "OpenRouter through OpenAI's package": (at) => {
    // Only the package sees this host: the request goes to the local server.
    const local = `${at('openrouter').baseURL}/chat/completions`;
    const options = { apiKey: 'none', baseURL: 'https://openrouter.ai/api/v1' };
    return createOpenAI({ ...options, fetch: (_, init) => fetch(local, init) }).chat(LLAMA);
  },
} satisfies Record<string, Model>;

/** Llama has no price in this tier. */
function flexFor({ modelId }: { modelId: string }) {
  return { openai: modelId === LLAMA ? {} : { serviceTier: 'flex' as const } };
}

interface Turn {
  readonly id: string;
  readonly model: never;
  readonly text: string;
  readonly stop: AbortController;
  readonly waitUntil: (work: Promise<unknown>) => void;
  /** Runs for each piece of text that the user sees. */
  readonly onText: () => void;
  readonly isStreamed?: boolean;
  readonly inputProcessors?: InputProcessor[];
}

const storage = new FastpacaStore({ prefix: '' });
const ADAPTERS = {
  'answer()': {
    prefix: '',
    fork: (id: string, to: string) => client.context(id).fork(to),
    async turn({ id, model, text, stop, waitUntil, onText }: Turn): Promise<void> {
      const response = await createChatStore(client).answer({
        id,
        model,
        message: { id: crypto.randomUUID(), role: 'user', parts: [{ type: 'text', text }] },
        tools: text.includes('Look') ? { lookup: tool(lookup) } : {},
        stopWhen: stepCountIs(3),
        providerOptions: flexFor(model),
        abortSignal: stop.signal,
        waitUntil,
        onError: () => undefined,
      });
      for await (const piece of response.body ?? [])
        if (Buffer.from(piece).includes('text-delta')) onText();
    },
  },
  Mastra: {
    prefix: 'thread:',
    fork: (sourceThreadId: string, newThreadId: string) =>
      new Memory({ storage }).cloneThread({ sourceThreadId, newThreadId }),
    async turn({ id, model, text, stop, waitUntil, onText, ...rest }: Turn): Promise<void> {
      const agent = new Agent({
        id: 'support',
        name: 'Support',
        instructions: 'Answer.',
        model,
        maxRetries: 1,
        maxProcessorRetries: 1,
        tools: text.includes('Look') ? { lookup: createTool({ id: 'lookup', ...lookup }) } : {},
        memory: withUsage(new Memory(), { waitUntil }),
        inputProcessors: rest.inputProcessors ?? [],
      });
      void new Mastra({ agents: { agent }, storage, logger: false });
      const memory = { resource: 'r', thread: id };
      const options = { memory, providerOptions: flexFor(model), abortSignal: stop.signal };
      if (rest.isStreamed === false) return void (await agent.generate(text, options));
      const output = await agent.stream(text, options);
      for await (const { type } of output.fullStream) if (type === 'text-delta') onText();
    },
  },
};

/** A conversation with its own account at the providers. */
function start(adapter: keyof typeof ADAPTERS, modelOf: Model) {
  const { prefix, fork, turn } = ADAPTERS[adapter];
  const id = crypto.randomUUID();
  const works: Promise<unknown>[] = [];
  let refusals = 0;
  /** The network, which is overloaded as often as a test says. */
  const network: typeof fetch = async (to, init) => {
    const headers = { 'retry-after-ms': '1' };
    if (refusals-- > 0) return Response.json({ error: { message: '' } }, { status: 429, headers });
    return fetch(to, init);
  };
  const at = (provider: string) => {
    return { apiKey: 'none', baseURL: `${URL}/${id}/${provider}`, fetch: network };
  };
  return {
    id,
    fork: (to: string) => fork(id, to),
    overload: () => void (refusals = 1),
    async ask(text: string, more: Partial<Turn> = {}): Promise<void> {
      const stop = new AbortController();
      const onText = (): void => void (text === 'Endless' && stop.abort());
      const waitUntil = (work: Promise<unknown>): void => void works.push(work);
      await turn({ id, model: modelOf(at) as never, text, stop, onText, waitUntil, ...more });
      await Promise.all(works);
    },
    async assertBill(calls: number): Promise<void> {
      const ledger = (await (await fetch(`${URL}/${id}`)).json()) as (number | null)[];
      const { total } = await client.costs({ by: 'model', prefix: prefix + id });
      const usd = ledger.reduce((sum: number, each) => sum + (each ?? 0), 0);
      const unmeasured = ledger.filter((each) => each === null).length;
      assert.deepEqual(
        [ledger.length, total.calls, total.unmeasured_calls, total.priced_usd.toFixed(7)],
        [calls, calls, unmeasured, usd.toFixed(7)],
      );
      assert.equal(total.usd === null, unmeasured > 0);
    },
  };
}

for (const adapter of ['answer()', 'Mastra'] as const) {
  for (const [name, model] of Object.entries(MODELS)) {
    test(`${adapter} with ${name} bills a tool loop, a retry, a fork and a stop once`, async () => {
      const chat = start(adapter, model);
      await chat.ask('Look');
      await chat.assertBill(2);
      chat.overload();
      await chat.ask('Again', { isStreamed: false });
      await chat.assertBill(3);
      await chat.fork(`${chat.id}-fork`);
      await chat.ask('Refused', { id: `${chat.id}-fork` });
      await chat.fork(`${chat.id}-other`);
      await chat.ask('More', { id: `${chat.id}-other` });
      await chat.assertBill(4);
      await chat.ask('Endless');
      await chat.assertBill(5);
    });
  }

  test(`${adapter} counts a stream without usage, and one that breaks off, as unmeasured`, async () => {
    const chat = start(adapter, MODELS['OpenAI Chat']);
    await chat.ask('Silent');
    await chat.assertBill(1);
    await chat.ask('Endless', {
      onText: () => void fetch(`${URL}/${chat.id}`, { method: 'DELETE' }),
    });
    // Mastra repeats a call that breaks off.
    await chat.assertBill(adapter === 'Mastra' ? 3 : 2);
  });

  for (const name of ['Anthropic', 'Gemini'] as const) {
    test(`${adapter} counts a stream of ${name} that closes early as unmeasured`, async () => {
      const chat = start(adapter, MODELS[name]);
      await chat.ask('Severed');
      await chat.assertBill(1);
    });
  }

  test(`${adapter} counts a call that is stopped before its first word as unmeasured`, async () => {
    const stop = new AbortController();
    const chat = start(adapter, (at) => {
      const stopping: typeof fetch = async (to, init) => {
        await fetch(to, init);
        stop.abort();
        throw stop.signal.reason;
      };
      return createOpenAI({ ...at('openai'), fetch: stopping })('gpt-5');
    });
    await chat.ask('Endless', { stop });
    await chat.assertBill(1);
  });
}

test("Mastra bills a model of its router at the price of the router's provider", async () => {
  const chat = start('Mastra', (at) => {
    return { id: `openrouter/${LLAMA}`, url: at('openrouter').baseURL, apiKey: 'none' };
  });
  await chat.ask('Look');
  await chat.assertBill(2);
});

test('Mastra bills no response that a processor replays', async () => {
  const responses: never[] = [];
  const cache: InputProcessor = {
    id: 'cache',
    processLLMRequest: ({ stepNumber }) => ({ response: responses[stepNumber] as never }),
    processLLMResponse: ({ chunks }) => void responses.push({ chunks } as never),
  };
  const chat = start('Mastra', MODELS['OpenAI Chat']);
  for (const id of [chat.id, `${chat.id}-again`])
    await chat.ask('Look', { id, inputProcessors: [cache] });
  await chat.assertBill(2);
});
