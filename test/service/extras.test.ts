/** A price is right or unknown: usage beyond a model's standard token rates. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parsePrices } from '../../src/config/prices-file.ts';
import { Prices, readReport, usageOfResponse } from '../../src/prices/index.ts';
import type { ReportFields } from '../../src/prices/report.ts';
import { plainCall } from '../models/calls/made-call.ts';

const bundled = await Prices.load(new Map());
const WHEN = { stampMs: Date.parse('2026-12-01T12:00:00Z'), ttlSeconds: 0 };
const TOKENS = { input_tokens: 100_000, output_tokens: 10_000 };
const CHAT = { prompt_tokens: 100_000, completion_tokens: 10_000 };
const AUDIO = { audio_tokens: 1000 };
const SPOKEN = { ...CHAT, prompt_tokens_details: AUDIO, completion_tokens_details: AUDIO };

async function usdOf(model: string, report: ReportFields, prices = bundled) {
  return prices.usdOf(model, { ...WHEN, usage: await readReport({ model, ...report }) });
}

async function assertPrices(cases: readonly [string, Record<string, unknown>, number | null][]) {
  for (const [model, usage, usd] of cases)
    assert.equal(await usdOf(model, { usage }), usd, `${model} ${JSON.stringify(usage)}`);
}

test('audio and images have their own rate, or no price', async () => {
  const heard = [{ modality: 'AUDIO', tokenCount: 1000 }];
  const gemini = { promptTokenCount: 100_000, promptTokensDetails: heard };
  const drawn = { ...CHAT, completion_tokens_details: { image_tokens: 10_000 } };
  const shown = { input_tokens_details: { image_tokens: 100_000 } };
  await assertPrices([
    ['gpt-4o-audio-preview', SPOKEN, null],
    ['gpt-4o-audio-preview', CHAT, 0.35],
    ['gpt-audio', SPOKEN, 0.4335],
    ['gpt-4o-transcribe', { ...TOKENS, input_token_details: AUDIO }, 0.3535],
    ['gpt-4o', { ...CHAT, prompt_tokens_details: { image_tokens: 900 } }, 0.35],
    ['gpt-5-image', drawn, null],
    ['gemini-2.5-flash-image', drawn, 0.33],
    ['gpt-image-1', { ...TOKENS, ...shown, output_tokens_details: { image_tokens: 10_000 } }, 1.4],
    ['gemini-2.5-pro', gemini, 0.125],
    // It does not say how much of the audio was cached.
    ['gemini-2.5-flash', { ...gemini, cachedContentTokenCount: 500 }, null],
  ]);
});

test('a speed or a region other than the standard has no price', async () => {
  const standard = { speed: 'standard', service_tier: 'standard', inference_geo: 'not_available' };
  const gemini = { promptTokenCount: 100_000 };
  await assertPrices([
    ['claude-opus-5', { ...TOKENS, ...standard }, 0.75],
    ['claude-opus-5', { ...TOKENS, inference_geo: 'globalglobal', speed: null }, 0.75],
    ['claude-opus-5', { ...TOKENS, speed: 'fast' }, null],
    ['claude-opus-5', { inputTokens: 100_000, raw: { ...TOKENS, speed: 'fast' } }, null],
    ['claude-opus-5', { ...TOKENS, inference_geo: 'us' }, null],
    ['claude-opus-5', { ...TOKENS, service_tier: 'priority' }, null],
    ['claude-opus-5', { ...TOKENS, service_tier: 'batch' }, 0.375],
    ['gemini-2.5-pro', { ...gemini, trafficType: 'ON_DEMAND' }, 0.125],
    ['gemini-2.5-pro', { ...gemini, trafficType: 'ON_DEMAND_PRIORITY' }, null],
  ]);
});

test('a tier has the price that the table lists for it at that provider', async () => {
  const tiers = { default: 0.225, auto: 0.225, flex: 0.1125, priority: 0.45, scale: null };
  for (const [service_tier, usd] of Object.entries(tiers))
    assert.equal(await usdOf('gpt-5', { ...TOKENS, service_tier }), usd, service_tier);
  assert.equal(await usdOf('gpt-5', { ...TOKENS, service_tier: 'flex', provider: 'azure' }), null);
});

test('an unknown count of tokens or tools has no price, and other numbers are ignored', async () => {
  const tools = (server_tool_use: object) => ({ ...TOKENS, server_tool_use });
  const details = (input_tokens_details: object) => ({ ...TOKENS, input_tokens_details });
  await assertPrices([
    ['claude-opus-5', tools({ web_search_requests: 2, web_fetch_requests: 1 }), 0.77],
    ['claude-opus-5', { ...tools({ web_search_requests: 2 }), hosted_tool_requests: 2 }, 0.77],
    ['claude-opus-5', tools({ code_execution_requests: 1 }), null],
    ['claude-opus-5', tools({ code_execution_requests: 0 }), 0.75],
    ['claude-opus-5', { ...TOKENS, iterations: [{ type: 'fallback_message', ...TOKENS }] }, null],
    ['gpt-5', { ...TOKENS, hosted_tool_requests: 1 }, null],
    ['gpt-5', { ...TOKENS, called_tools: ['function_call', 'mcp_call', 'web_fetch'] }, 0.225],
    ['gpt-5', { ...TOKENS, called_tools: ['mcp_call', 'web_search_call'] }, null],
    ['claude-opus-5', { ...TOKENS, called_tools: ['code_execution'] }, null],
    ['claude-opus-5', { ...tools({ web_search_requests: 2 }), called_tools: ['web_search'] }, 0.77],
    ['gpt-5', details({ cache_write_tokens_details: { ttl_30m_tokens: 9 } }), 0.225],
    ['gpt-5', details({ cache_write_tokens_details: { ttl_12h_tokens: 9 } }), null],
    ['gpt-5', details({ orchestration_input_tokens: 9 }), null],
    ['gpt-5', { ...CHAT, queue_time: 0.2, prompt_cache_miss_tokens: 9, tokens_per_sec: 9 }, 0.225],
    ['gpt-4o-search-preview', CHAT, null],
    ['grok-4', { ...CHAT, num_sources_used: 3 }, null],
  ]);
});

test('the hosted tools of a response count, although its usage omits them', async () => {
  const output = [{ type: 'web_search_call' }];
  const tool_usage = { web_search: { num_requests: 2 } };
  const responses = [
    [{ output: [{ type: 'mcp_call' }, null] }, 0.225],
    [{ output, tool_usage }, 0.245],
    [{ tools: [{ type: { toString: 1 } }] }, 0.225],
    [{ output }, null],
    [{ output, tool_usage, tools: [{ type: 'web_search_preview' }] }, null],
    [{ output: [{ type: 'file_search_call' }] }, 0.2275],
    [{ output: [{ type: 'image_generation_call' }] }, null],
    [{ output: [{ type: 'x_search_call' }] }, null],
  ] as const;
  for (const [response, usd] of responses) {
    const usage = usageOfResponse({ ...response, usage: TOKENS });
    assert.equal(await usdOf('gpt-5', { usage }), usd, JSON.stringify(response));
  }
});

test("the operator's price covers only the usage that it has a rate for, unless it is 0", async () => {
  const text = { input_mtok: 10, output_mtok: 0 };
  const searched = { ...TOKENS, server_tool_use: { web_search_requests: 2 } };
  const shown = { ...TOKENS, input_tokens_details: { image_tokens: 1000 } };
  const cache_write_tokens_details = { ttl_30m_tokens: 4000, ttl_12h_tokens: 2000 };
  const written = { cached_tokens: 0, cache_write_tokens: 6000, cache_write_tokens_details };
  const kept = { ...TOKENS, input_tokens_details: written };
  const cases = [
    ['gpt-audio', text, CHAT, 1],
    ['gpt-audio', text, SPOKEN, null],
    ['ours', text, SPOKEN, null],
    ['gpt-audio', { ...text, input_audio_mtok: 20 }, SPOKEN, null],
    ['gpt-audio', { ...text, input_audio_mtok: 20, output_audio_mtok: 40 }, SPOKEN, 1.05],
    ['gemini-2.5-flash', text, { ...CHAT, prompt_tokens_details: AUDIO }, null],
    ['claude-opus-5', text, searched, null],
    ['claude-opus-5', { ...text, web_searches_kcount: 5 }, searched, 1.01],
    ['claude-opus-5', text, { ...TOKENS, speed: 'fast' }, null],
    ['claude-opus-5', text, { ...TOKENS, service_tier: 'batch' }, null],
    ['gpt-5', text, kept, null],
    ['gpt-5', { ...text, cache_write_mtok: 20, cache_write_12h_mtok: 50 }, kept, 1.12],
    [
      'gpt-5',
      { ...text, cache_write_12h_mtok: 50, web_searches_kcount: 5 },
      { ...searched, ...kept },
      1.09,
    ],
    ['gpt-4o', text, shown, 1],
    ['gpt-image-1', text, shown, null],
    ['perplexity/sonar', text, CHAT, null],
    ['gpt-audio', { ...text, input_mtok: 0 }, { ...SPOKEN, service_tier: 'scale' }, 0],
  ] as const;
  for (const [model, rates, usage, usd] of cases) {
    const own = await Prices.load(parsePrices({ [model]: rates }));
    assert.equal(await usdOf(model, { usage }, own), usd, JSON.stringify([model, rates, usage]));
  }
});

test("the context's cache lifetime does not apply to a call that reports 12-hour writes", async () => {
  const rates = { input_mtok: 10, output_mtok: 0, cache_write_mtok: 20, cache_write_12h_mtok: 50 };
  const own = await Prices.load(parsePrices({ 'gpt-5': { ...rates, cache_write_1h_mtok: 30 } }));
  const cache_write_tokens_details = { ttl_30m_tokens: 4000, ttl_12h_tokens: 2000 };
  const written = { cached_tokens: 0, cache_write_tokens: 6000, cache_write_tokens_details };
  const report = { model: 'gpt-5', usage: { ...TOKENS, input_tokens_details: written } };
  const usage = await readReport(report);
  assert.equal(own.usdOf('gpt-5', { ...WHEN, ttlSeconds: 3600, usage }), 1.12);
});

test('a call that was stored without the mark of extras keeps its price', () => {
  const { details, ...counts } = plainCall({ id: 'a', inputTokens: 1000 });
  const units = ['input_tokens', 'input_audio_tokens'].map((name) => ({ name, count: 1000 }));
  assert.ok(details?.billing);
  const billing = { ...details.billing, tier: 'scale', passes: [{ model: '', units }] };
  const usage = { ...counts, details: { ...details, billing } };
  assert.equal(bundled.usdOf('gpt-4o-audio-preview', { ...WHEN, usage }), 0.0025);
});

test('embeddings have a price, also behind a proxy', async () => {
  const usage = { prompt_tokens: 1e6, total_tokens: 1e6 };
  const models = { 'text-embedding-3-small': 0.02, 'text-embedding-ada-002-v2': 0.1 };
  for (const [model, usd] of Object.entries(models)) {
    for (const provider of ['https://api.openai.com/v1', 'http://proxy:4000/v1'])
      assert.equal(await usdOf(model, { provider, usage }), usd, `${model} ${provider}`);
  }
});
