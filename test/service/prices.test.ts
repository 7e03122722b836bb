/** Prices of calls: the bundled table, judged by its own package, and the operator's file. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { calcPrice, waitForUpdate } from '@pydantic/genai-prices';
import { parsePrices, readPricesFile } from '../../src/config/prices-file.ts';
import { CACHE_PRESETS } from '../../src/ingest/savings.ts';
import { Prices } from '../../src/prices/prices.ts';
import { newDirectory } from '../storage/stores.ts';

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
  const page = await readFile(join(import.meta.dirname, '../../docs/costs.md'), 'utf8');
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
