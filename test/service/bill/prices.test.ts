/** Prices of calls: the bundled table, judged by its own package, and the operator's file. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { calcPrice, waitForUpdate } from '@pydantic/genai-prices';
import { parsePrices, readPricesFile } from '../../../src/config/prices-file.ts';
import { CACHE_PRESETS } from '../../../src/ingest/savings.ts';
import { withResult } from '../../../src/contexts/records/calls/model-calls.ts';
import { readReport } from '../../../src/prices/report.ts';
import { Prices } from '../../../src/prices/prices.ts';
import { newDirectory } from '../../storage/stores.ts';

const bundled = await Prices.load(new Map());
const NOW = '2026-12-01T12:00:00Z';

/** A tenth of the input is read from the cache, and a fifth is written to it. */
function usdOf(
  prices: Prices,
  model: string,
  { at = NOW, size = 1_000_000, ttlSeconds = 300 } = {},
) {
  const details = { calibrate: true, refused: false, step: 0, model, cacheWriteTokens: size / 5 };
  const counts = { inputTokens: size, cachedTokens: size / 10, outputTokens: 1000, toolTokens: 0 };
  const usage = { version: 1, ...counts, details };
  const nanos = prices.nanosOf(model, { usage, stampMs: Date.parse(at), ttlSeconds });
  return nanos === null ? null : nanos / 1e9;
}

test('each model of the table costs what its package says, at each step, date and hour', async () => {
  const hours = ['00:29', '00:30', '03:59', '04:00', '07:00', '16:30'];
  const times = ['2020-01-01T12:00Z', ...hours.map((hour) => `2026-12-01T${hour}Z`)];
  let compared = 0;
  for (const { id: providerId, models } of (await waitForUpdate()) ?? []) {
    for (const { id, prices } of models) {
      const hasSteps = JSON.stringify(prices).includes('tiers');
      for (const at of Array.isArray(prices) ? times : [NOW]) {
        for (const size of hasSteps ? [100_000, 200_000, 200_010, 600_000] : [1000]) {
          const cache = { cache_read_tokens: size / 10, cache_write_tokens: size / 5 };
          const usage = { input_tokens: size, output_tokens: 1000, ...cache };
          const expected = calcPrice(usage, id, { providerId, timestamp: new Date(at) });
          if (expected === null) continue;
          const usd = usdOf(bundled, `${providerId}:${id}`, { at, size }) ?? NaN;
          assert.ok(Math.abs(usd - expected.total_price) < 1e-9, `${id} ${at} ${size}: ${usd}`);
          compared++;
        }
      }
    }
  }
  assert.ok(compared > 2000, `${compared}`);
});

test('names are read as frameworks and gateways report them', () => {
  const names = {
    'gpt-4o': ['GPT-4o', 'gpt-4o-2024-08-06', 'openai/gpt-4o', 'openai:gpt-4o'],
    'gemini-2.5-pro': ['models/gemini-2.5-pro', 'google/gemini-2.5-pro'],
    'claude-sonnet-4-5': [
      'anthropic/claude-sonnet-4.5',
      'global.anthropic.claude-sonnet-4-5-20250929-v1:0',
    ],
  };
  for (const [model, others] of Object.entries(names)) {
    const usd = usdOf(bundled, model, { size: 1000 }) ?? assert.fail(model);
    for (const name of others) assert.equal(usdOf(bundled, name, { size: 1000 }), usd, name);
  }
  const tagged = [
    'llama3.1:8b',
    'deepseek-r1:7b',
    'deepseek-r1:latest',
    'deepseek/deepseek-r1:free',
  ];
  for (const name of ['', 'Qwen/Qwen3.5-4B', ...tagged, 'constructor', '/', '(*']) {
    assert.equal(usdOf(bundled, name), null, name);
  }
});

test('cache writes for an hour have their own price', () => {
  const [short, long] = [300, 3600].map((ttlSeconds) =>
    usdOf(bundled, 'claude-sonnet-5-5', { ttlSeconds }),
  );
  assert.deepEqual([short, long], [1.92, 2.22]);
});

test('the presets of `cache` have the ratios of the table', () => {
  const models = {
    anthropic: 'claude-sonnet-5-5',
    openai: 'gpt-6-astra',
    gemini: 'gemini-3.1-pro-preview',
  };
  for (const [preset, { write, read }] of Object.entries(CACHE_PRESETS)) {
    const model = models[preset as keyof typeof models];
    const price = (more: object): number =>
      calcPrice({ input_tokens: 1000, ...more }, model, { timestamp: new Date(NOW) })
        ?.total_price ?? NaN;
    const ratio = (name: string): number => +(price({ [name]: 1000 }) / price({})).toFixed(6);
    assert.deepEqual([ratio('cache_write_tokens'), ratio('cache_read_tokens')], [write, read]);
  }
});

test("the manual's file adds and overrides prices", async () => {
  const page = await readFile(join(import.meta.dirname, '../../../docs/costs.md'), 'utf8');
  const file = JSON.parse(/```json\n([^`]+)```/.exec(page)?.[1] ?? '');
  const later = { start_date: '2026-11-01', input_mtok: 1, output_mtok: 0 };
  const own = await Prices.load(parsePrices({ ...file, 'claude-*': later, 'Ollama/X*': later }));
  const expected = [
    ['Ollama/llama3', {}, 0],
    ['ollama/x1', {}, 1],
    ['anthropic:claude-sonnet-5-5', {}, 1],
    ['openai/our-model', {}, 1.603],
    ['gpt-4o-2024-08-06', {}, 1.908],
    ['gpt-4o-mini', {}, usdOf(bundled, 'gpt-4o-mini')],
    ['our-model', { at: '2026-06-30T23:59Z' }, 1.004],
    ['our-model', { at: '2026-07-01T00:00Z', size: 200_000 }, 0.163],
    ['our-model', {}, 1.603],
    ['claude-sonnet-5-5', {}, 1],
    ['claude-sonnet-5-5', { at: '2026-10-31T00:00Z' }, 1.92],
  ] as const;
  for (const [model, call, usd] of expected) assert.equal(usdOf(own, model, call), usd, model);
});

const rate = (input_mtok: unknown) => ({ input_mtok, output_mtok: 0 });
const INPUT = { input_tokens: 1e6 };

async function callOf(report: Parameters<typeof readReport>[0]) {
  return { usage: await readReport(report), stampMs: Date.parse(NOW), ttlSeconds: 300 };
}

test('an own price is found by provider and model, then by the model, then by a pattern', async () => {
  const file = {
    'groq/m': rate(1),
    m: rate(2),
    'm*': rate(3),
    'x/m': rate(4),
    'gpt-4o': rate(5),
    'gpt*': rate(6),
  };
  const own = await Prices.load(parsePrices(file));
  for (const [provider, model, usd] of [
    ['groq', 'm', 1],
    ['openai', ' M ', 2],
    ['openai', 'm2', 3],
    ['openai', 'x/m', 4],
    ['openai', 'gpt-4o-2024-08-06', 5],
    ['openai', 'am', null],
    ['openai', 'x/other', null],
  ] as const) {
    assert.equal(own.usdOf(model, await callOf({ ...INPUT, provider })), usd, model);
  }
});

test('the highest tier that a call exceeds applies, in any order', async () => {
  const tiers = [
    { start: 500_000, price: 3 },
    { start: 100_000, price: 2 },
  ];
  const own = await Prices.load(parsePrices({ m: rate({ base: 1, tiers }) }));
  assert.deepEqual(
    [100_000, 500_000, 1_000_000].map((size) => usdOf(own, 'm', { size })),
    [0.1, 1, 3],
  );
});

test("a local server's model has no listed price, and another behind Anthropic's API has", async () => {
  for (const provider of ['llamacpp', 'llama_cpp', 'lmstudio', 'lm-studio', 'vllm', 'hosted_vllm'])
    assert.equal(bundled.usdOf('gpt-4o', await callOf({ ...INPUT, provider })), null, provider);
  assert.equal(bundled.usdOf('gpt-4o', await callOf({ ...INPUT, provider: 'anthropic' })), 2.5);
});

test("a provider's model may have the prefix of Gemini's API, but not another maker's", async () => {
  const at = async (model: string) =>
    bundled.usdOf(model, await callOf({ ...INPUT, provider: 'google' }));
  assert.deepEqual(
    [await at('models/gemini-2.5-flash'), await at('openai/gemini-2.5-flash')],
    [0.3, null],
  );
});

test('a refusal is free, a call without counts has no price, and a charge overrides the table', async () => {
  const ended = {
    status: 'completed',
    isRefused: false,
    error: null,
    firstTokenMs: 0,
    durationMs: 0,
  } as const;
  const call = await callOf({ ...INPUT, provider: 'openai' });
  const resulting = (result: object, inputTokens = 1e6) => ({
    ...call,
    usage: withResult({ ...call.usage, inputTokens }, { ...ended, ...result }),
  });
  const calls = [
    call,
    resulting({ isRefused: true }),
    resulting({}, 0),
    resulting({ chargedNanos: 0 }),
  ];
  assert.deepEqual(
    calls.map((each) => bundled.usdOf('gpt-4o', each)),
    [2.5, 0, null, 0],
  );
  const threeOf = [call, resulting({ chargedNanos: 7 })].map((each) =>
    bundled.nanosOf('gpt-4o', each, 3),
  );
  assert.deepEqual(threeOf, [7.5e9, 21]);
});

test('a wrong file is refused with the place and the remedy', async () => {
  const folder = newDirectory();
  const path = join(folder, 'prices.json');
  await assert.rejects(readPricesFile(path), /FASTPACA_PRICES_FILE .*no such file/);
  const good = '{"input_mtok":1,"output_mtok":2}';
  const input = (rate: string): string => `{"m":{"output_mtok":2,"input_mtok":${rate}}}`;
  const files = [
    ['', /is no JSON/],
    ['[]', /must be an object such as/],
    ['{"m":3}', /"m" must be an object with input_mtok/],
    ['{"m":[]}', /"m" has no prices/],
    ['{"m":{"input_mtok":1}}', /"m" lacks output_mtok/],
    ['{"m":{"input":1}}', /unknown field "input"; known are input_mtok/],
    [`{"*m":${good}}`, /its start followed by \*/],
    [`{"m":${good},"M":${good}}`, /"M" is listed twice/],
    [`{"m":[${good},${good}]}`, /two prices for one time/],
    [input('"1"'), /"m"\.input_mtok is "1"/],
    [input('-1'), /is -1: .* from 0/],
    [input('1,"start_date":"July"'), /start_date is "July"/],
    [input('{"base":1}'), /tiers must be a list/],
    [input('{"tiers":[]}'), /base is missing/],
    [input('{"base":1,"tiers":[{"price":2}]}'), /tiers\[0\]\.start must be/],
  ] as const;
  for (const [text, message] of files) {
    await writeFile(path, text);
    await assert.rejects(readPricesFile(path), message);
  }
  await writeFile(path, `\ufeff{"m":${good}}`, 'utf16le');
  assert.deepEqual([...(await readPricesFile(path)).keys()], ['m']);
});
