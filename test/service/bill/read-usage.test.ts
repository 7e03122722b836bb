/** Usage objects of providers and frameworks, from a report to its price. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { calcPrice, waitForUpdate, type PriceOptions } from '@pydantic/genai-prices';
import { parsePrices } from '../../../src/config/prices-file.ts';
import { Prices } from '../../../src/prices/prices.ts';
import { readReport, type ReportFields } from '../../../src/prices/report.ts';

const bundled = await Prices.load(new Map());
const timestamp = new Date('2026-12-01T12:00:00Z');

async function usdOf(report: ReportFields, prices = bundled, ttlSeconds = 300) {
  const call = { usage: await readReport(report), stampMs: timestamp.getTime(), ttlSeconds };
  const nanos = prices.nanosOf(report.model ?? '', call);
  return nanos === null ? null : nanos / 1e9;
}

function listed(units: Record<string, number>, model: string, options: PriceOptions = {}): number {
  return calcPrice(units, model, { timestamp, ...options })?.total_price ?? assert.fail(model);
}

function assertUsd(usd: number | null, expected: number, label = ''): void {
  assert.ok(usd !== null && Math.abs(usd - expected) < 1e-8, `${label}: ${usd}, not ${expected}`);
}

/** Each has 1,000 input tokens, of which 300 are read and 200 written, and 50 of output. */
const WRITING = {
  Anthropic: {
    input_tokens: 500,
    cache_read_input_tokens: 300,
    cache_creation_input_tokens: 200,
    output_tokens: 50,
  },
  Bedrock: {
    inputTokens: 500,
    cacheReadInputTokens: 300,
    cacheWriteInputTokens: 200,
    outputTokens: 50,
    totalTokens: 1050,
  },
  'Chat Completions': {
    prompt_tokens: 1000,
    prompt_tokens_details: { cached_tokens: 300, cache_write_tokens: 200 },
    completion_tokens: 50,
  },
  LiteLLM: {
    prompt_tokens: 1000,
    prompt_tokens_details: { cached_tokens: 300 },
    cache_read_input_tokens: 300,
    cache_creation_input_tokens: 200,
    completion_tokens: 50,
  },
  'our own names': {
    input_tokens: 1000,
    cached_tokens: 300,
    cache_write_tokens: 200,
    output_tokens: 50,
  },
  Responses: {
    input_tokens: 1000,
    input_tokens_details: { cached_tokens: 300, cache_write_tokens: 200 },
    output_tokens: 50,
  },
  LangChain: {
    input_tokens: 1000,
    input_token_details: { cache_read: 300, cache_creation: 200 },
    output_tokens: 50,
  },
  'LangChain with lifetimes': {
    input_tokens: 1000,
    input_token_details: { cache_read: 300, cache_creation: 0, ephemeral_5m_input_tokens: 200 },
    output_tokens: 50,
  },
  'AI SDK': {
    inputTokens: 1000,
    inputTokenDetails: { noCacheTokens: 500, cacheReadTokens: 300, cacheWriteTokens: 200 },
    outputTokens: 50,
    raw: { unknown_count: 7 },
  },
  'AI SDK provider': {
    inputTokens: { total: 1000, cacheRead: 300, cacheWrite: 200 },
    outputTokens: { total: 50 },
  },
  Mastra: {
    inputTokens: 1000,
    cachedInputTokens: 300,
    cacheCreationInputTokens: 200,
    outputTokens: 50,
  },
  'Google ADK with Claude': {
    prompt_token_count: 1000,
    cached_content_token_count: 300,
    cache_creation_input_tokens: 200,
    candidates_token_count: 50,
  },
  'Pydantic AI': {
    input_tokens: 1000,
    cache_read_tokens: 300,
    cache_write_tokens: 200,
    output_tokens: 50,
  },
};
/** The same without writes. */
const READING = {
  Gemini: {
    promptTokenCount: 1000,
    cachedContentTokenCount: 300,
    candidatesTokenCount: 20,
    thoughtsTokenCount: 30,
  },
  'Gemini in Python': {
    prompt_token_count: 1000,
    cached_content_token_count: 300,
    candidates_token_count: 50,
    thoughts_token_count: null,
  },
  'Google ADK with OpenAI': {
    prompt_token_count: 1000,
    cached_content_token_count: 300,
    candidates_token_count: 50,
    thoughts_token_count: 30,
    total_token_count: 1050,
  },
  Codex: { input_tokens: 1000, cached_input_tokens: 300, output_tokens: 50 },
  Moonshot: { prompt_tokens: 1000, cached_tokens: 300, completion_tokens: 50 },
  'thinking only in the total': {
    input_tokens: 1000,
    input_token_details: { flex_cache_read: 300 },
    output_tokens: 20,
    total_tokens: 1050,
  },
  'thinking beside a smaller output': {
    input_tokens: 1000,
    cache_read_tokens: 300,
    output_tokens: 20,
    output_reasoning_tokens: 30,
  },
  DeepSeek: { prompt_tokens: 1000, prompt_cache_hit_tokens: 300, completion_tokens: 50 },
  'a raw that is read in part': {
    input_tokens: 1000,
    cached_tokens: 300,
    output_tokens: 50,
    raw: { inputTokens: 1000, outputTokens: 50, cacheHits: 300 },
  },
  'raw before the digest': {
    inputTokens: 1,
    raw: { input_tokens: 700, cache_read_input_tokens: 300, output_tokens: 50 },
  },
};

test('each shape gives the same counts, whichever provider is named', async () => {
  for (const [shapes, written] of [
    [WRITING, 200],
    [READING, 0],
  ] as const) {
    for (const [name, usage] of Object.entries(shapes)) {
      for (const provider of [null, 'openai', 'anthropic', 'azure', 'openrouter', 'aws', 'own']) {
        const { inputTokens, cachedTokens, outputTokens, details } = await readReport({
          provider,
          usage,
        });
        const counts = [inputTokens, cachedTokens, details?.cacheWriteTokens, outputTokens];
        assert.deepEqual(counts, [1000, 300, written, 50], `${name} at ${provider}`);
      }
    }
  }
});

test('a report of each model at each provider and tier costs what the package says', async () => {
  const counts = { input_tokens: 1e6, output_tokens: 1e6, cache_write_tokens: 2e5 };
  const report = { ...counts, cached_tokens: 1e5 };
  const units = { ...counts, cache_read_tokens: 1e5 };
  const hour = { cache_write_1h_tokens: 5e4 };
  const hourly = { ...report, ...hour };
  let compared = 0;
  for (const { id: provider, models } of (await waitForUpdate()) ?? []) {
    for (const { id: model, price_variants: variants = [] } of models) {
      for (const priceContext of [{}, ...variants.map(({ when }) => when)]) {
        const options = { providerId: provider, timestamp, priceContext };
        const expected = calcPrice(units, model, options);
        const [service_tier = null] = Object.values(priceContext);
        const usd = await usdOf({ ...report, provider, model, service_tier });
        // The table lacks the fee of OpenAI's search models.
        if (expected === null || /-search-(preview|api)/.test(model)) continue;
        assertUsd(usd, expected.total_price, `${provider} ${model} ${service_tier}`);
        const ofHour = await usdOf({ ...hourly, provider, model, service_tier });
        if (expected.model_price['cache_write_1h_mtok'] === undefined) assert.equal(ofHour, null);
        else assertUsd(ofHour, listed({ ...units, ...hour }, model, options), model);
        compared++;
      }
    }
  }
  assert.ok(compared > 1900, `${compared}`);
});

test('providers are known by the names of frameworks, and by their URLs', async () => {
  const names = {
    openai: ['openai.responses', 'OpenAI', 'https://api.openai.com/v1/'],
    openrouter: ['openrouter.chat', 'https://openrouter.ai/api/v1'],
    google: ['google.generative-ai', 'google_genai', 'google-gla', 'vertex.anthropic.messages'],
    aws: ['amazon-bedrock', 'bedrock.anthropic.messages', 'bedrock_converse'],
    azure: ['azure.responses', 'azure_openai', 'https://shop.openai.azure.com/openai'],
    together: ['togetherai.chat'],
    'x-ai': ['xai.chat'],
    moonshotai: ['moonshot'],
    'openai-compatible': ['openai-compatible.chat'],
    'llm.example:8080': ['http://user:secret@llm.example:8080/v1?key=secret'],
  };
  for (const [id, spellings] of Object.entries(names)) {
    for (const provider of spellings) {
      const { details } = await readReport({ provider, input_tokens: 1 });
      assert.equal(details?.billing?.provider, id, provider);
    }
  }
});

test('only an unknown provider, or the name of a protocol, leaves the price to the model', async () => {
  const units = { input_tokens: 1000 };
  for (const provider of ['my-proxy', 'openai.chat', 'litellm']) {
    const usd = await usdOf({ ...units, provider, model: 'deepseek-chat' });
    assertUsd(usd, listed(units, 'deepseek-chat'), provider);
  }
  assert.equal(await usdOf({ ...units, provider: 'groq', model: 'gpt-4o' }), null);
  assert.equal(await usdOf({ ...units, provider: 'ollama.chat', model: 'deepseek-r1' }), null);
  const model = 'deepseek/deepseek-r1';
  const routed = listed(units, model, { providerId: 'openrouter' });
  const usage = { prompt_tokens: 1000, completion_tokens: 0, is_byok: false };
  assertUsd(await usdOf({ provider: 'openai.chat', model, usage }), routed);
  const prefixed = { ...units, provider: 'openrouter', model: `openrouter/${model}` };
  assertUsd(await usdOf(prefixed), routed);
});

test("the operator's prices may name a provider", async () => {
  const own = await Prices.load(parsePrices({ 'ollama/*': { input_mtok: 1, output_mtok: 0 } }));
  assert.equal(await usdOf({ provider: 'ollama', model: 'gpt-4o', input_tokens: 1e6 }, own), 1);
});

test("Claude's side passes, searches and batches have their prices, and do not calibrate", async () => {
  const [model, adviser] = ['claude-sonnet-4-5', 'claude-opus-4-1'];
  const pass = (input_tokens: number) => ({ input_tokens, output_tokens: 300 });
  const [answer, compaction, advice] = [pass(90_000), pass(160_000), pass(7000)];
  const iterations = [
    { type: 'compaction', ...compaction },
    { type: 'advisor_message', model: adviser, ...advice },
    { type: 'message', ...answer },
  ];
  const reports = [
    [
      { ...answer, iterations },
      listed(answer, model) + listed(compaction, model) + listed(advice, adviser),
    ],
    [
      { ...answer, server_tool_use: { web_search_requests: 3 } },
      listed({ ...answer, web_searches: 3 }, model),
    ],
    [{ ...answer, web_searches: 3 }, listed({ ...answer, web_searches: 3 }, model)],
  ] as const;
  for (const [usage, usd] of reports) {
    assertUsd(await usdOf({ model, usage }), usd);
    assert.equal((await readReport({ version: 1, usage })).details?.calibrate, false);
  }
  const usage = { ...answer, service_tier: 'batch', iterations: iterations.slice(2) };
  assertUsd(await usdOf({ model, usage }), listed(answer, model) / 2);
  assert.equal((await readReport({ version: 1, usage })).details?.calibrate, true);
});

test("a report that tells the lifetime of its cache writes overrides the context's", async () => {
  const model = 'claude-sonnet-4-5';
  const report = { model, input_tokens: 1000, cache_write_tokens: 1000 };
  assert.equal(await usdOf(report, bundled, 3600), 0.006);
  assert.equal(await usdOf({ ...report, cache_write_1h_tokens: 0 }, bundled, 3600), 0.00375);
  assert.equal(await usdOf({ ...report, cache_write_1h_tokens: 1000 }), 0.006);
  const usage = { input_tokens: 1000, cache_write_tokens: 1000, cache_write_1h_tokens: 0 };
  assert.equal(await usdOf({ model, usage }, bundled, 3600), 0.006);
});

test('audio has its own price', async () => {
  const details = [{ modality: 'AUDIO', tokenCount: 600 }];
  const usage = { promptTokenCount: 1000, promptTokensDetails: details };
  const expected = listed({ input_tokens: 1000, input_audio_tokens: 600 }, 'gemini-2.5-flash');
  assertUsd(await usdOf({ model: 'gemini-2.5-flash', usage }), expected);
});

test("the Agents SDK's count of requests is no usage", async () => {
  const usage = { requests: 1, inputTokens: 0, outputTokens: 0 };
  assert.deepEqual(await readReport({ id: 'a', usage }), await readReport({ id: 'a' }));
});

test('a report that cannot be read is refused with its cause', async () => {
  const refusals: [ReportFields, string, RegExp][] = [
    [{ id: 'a', usage: { words: 12 } }, 'usage', /has words/],
    [{ id: 'a', usage: { prompt_tokens: 5, completion_tokens: -3 } }, 'usage', /no counts/],
    [{ id: 'a', usage: { prompt_tokens: '12', completion_tokens: 3 } }, 'usage', /no counts/],
    [{ usage: { input_tokens: 0, output_tokens: 0 } }, 'usage', /only an id/],
    [{ usage: { input_tokens: 1e10, output_tokens: 0 } }, 'usage', /more than/],
    [{ usage: WRITING.Anthropic, input_tokens: 5 }, 'input_tokens', /not both/],
    [{ id: 'a', output_tokens: 5 }, 'input_tokens', /missing/],
    [
      { input_tokens: 9, cache_write_tokens: 1, cache_write_1h_tokens: 2 },
      'cache_write_1h_tokens',
      /part of/,
    ],
    [{ input_tokens: 9, refused: true }, 'refused', /missing version/],
  ];
  for (const [report, path, message] of refusals) {
    await assert.rejects(readReport(report), {
      code: 'invalid_request',
      message,
      fields: { path },
    });
  }
});

test("LangChain's counts complete the rest of Anthropic's usage that a stream leaves", async () => {
  const rest = {
    cache_read_input_tokens: 300,
    cache_creation_input_tokens: 200,
    cache_creation: { ephemeral_1h_input_tokens: 200 },
    iterations: [{ type: 'compaction', input_tokens: 9000, output_tokens: 70 }],
  };
  const call = { provider: 'anthropic', model: 'claude-sonnet-4-6' };
  assert.deepEqual(
    await readReport({ ...call, usage: { ...WRITING.LangChain, raw: rest } }),
    await readReport({ ...call, usage: { ...WRITING.Anthropic, ...rest } }),
  );
});

test("reads the cache of Anthropic's usage that has no output yet", async () => {
  const { output_tokens: _, ...usage } = WRITING.Anthropic;
  const units = { input_tokens: 1000, cache_read_tokens: 300, cache_write_tokens: 200 };
  const model = 'claude-haiku-4-5';
  assertUsd(await usdOf({ id: 'a', model, usage }), listed(units, model));
});
