/** Metrics of model calls: their values, the bound on model names, and series that start at 0. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createMetrics, type CountedCall, type Metrics } from '../../src/telemetry/metrics.ts';

const COMPLETED: CountedCall = {
  model: 'gpt-4o',
  status: 'completed',
  inputTokens: 100,
  cachedTokens: 60,
  outputTokens: 7,
  firstTokenMs: 300,
};
const FAILED: CountedCall = {
  model: 'gpt-4o',
  status: 'failed',
  inputTokens: 0,
  cachedTokens: 0,
  outputTokens: 0,
  firstTokenMs: null,
};

/** Lines of the model metrics, without their common prefix. */
async function scrape({ registry }: Metrics): Promise<string[]> {
  const text = await registry.metrics();
  return text.match(/(?<=^fastpaca_model_).*/gm) ?? [];
}

async function assertExports(metrics: Metrics, expected: string[]): Promise<void> {
  const lines = await scrape(metrics);
  const missing = expected.filter((line) => !lines.includes(line));
  assert.deepEqual(missing, [], lines.join('\n'));
}

async function modelsOf(metrics: Metrics): Promise<string[]> {
  const lines = await scrape(metrics);
  return [...new Set(lines.flatMap((line) => /model="(.*?)"/.exec(line)?.[1] ?? []))];
}

test('calls, errors, tokens and the time to the first token are counted by model', async () => {
  const metrics = createMetrics();
  metrics.modelCalled(COMPLETED);
  metrics.modelCalled({ ...COMPLETED, status: 'stopped', firstTokenMs: 0 });
  metrics.modelCalled(FAILED);
  metrics.modelCalled({ ...FAILED, status: 'lost' });
  metrics.modelCalled({ ...COMPLETED, model: 'meta-llama/Llama-3.1:8b' });
  // A scrape must not change the totals.
  await scrape(metrics);
  await assertExports(metrics, [
    'calls_total{model="gpt-4o",status="completed"} 1',
    'calls_total{model="gpt-4o",status="stopped"} 1',
    'calls_total{model="gpt-4o",status="failed"} 1',
    'calls_total{model="gpt-4o",status="lost"} 1',
    'calls_total{model="meta-llama/Llama-3.1:8b",status="completed"} 1',
    'errors_total 2',
    'tokens_total{model="gpt-4o",kind="input"} 200',
    'tokens_total{model="gpt-4o",kind="cached"} 120',
    'tokens_total{model="gpt-4o",kind="output"} 14',
    'first_token_ms_count{model="gpt-4o"} 2',
    'first_token_ms_sum{model="gpt-4o"} 300',
  ]);
});

test('series start at 0, so that the first error is an increase', async () => {
  const metrics = createMetrics();
  await assertExports(metrics, [
    'errors_total 0',
    'calls_total{model="other",status="failed"} 0',
    'calls_total{model="other",status="lost"} 0',
    'tokens_total{model="other",kind="output"} 0',
    'first_token_ms_count{model="other"} 0',
  ]);
  metrics.modelCalled({ ...COMPLETED, firstTokenMs: null });
  await assertExports(metrics, [
    'calls_total{model="gpt-4o",status="failed"} 0',
    'calls_total{model="gpt-4o",status="lost"} 0',
    'first_token_ms_count{model="gpt-4o"} 0',
  ]);
});

test('only a completed call gives a model its own label', async () => {
  const metrics = createMetrics();
  for (const status of ['failed', 'stopped', 'lost'] as const) {
    for (let i = 0; i < 100; i++) metrics.modelCalled({ ...FAILED, status, model: `typo-${i}` });
  }
  metrics.modelCalled(COMPLETED);
  assert.deepEqual(await modelsOf(metrics), ['other', 'gpt-4o']);
  await assertExports(metrics, ['calls_total{model="other",status="failed"} 100']);
});

test('the first 50 models keep their labels, and later models count as other', async () => {
  const metrics = createMetrics();
  for (let i = 1; i <= 60; i++) metrics.modelCalled({ ...COMPLETED, model: `model-${i}` });
  metrics.modelCalled({ ...FAILED, model: 'model-50' });
  assert.equal((await modelsOf(metrics)).length, 51);
  await assertExports(metrics, [
    'calls_total{model="model-50",status="failed"} 1',
    'calls_total{model="other",status="completed"} 10',
    'first_token_ms_count{model="other"} 10',
  ]);
});

test('a name that is empty, long or not plain counts as other', async () => {
  const metrics = createMetrics();
  const longest = 'x'.repeat(100);
  for (const model of ['', `${longest}x`, 'a"b', 'a\n', '\ud800', 'other', longest]) {
    metrics.modelCalled({ ...COMPLETED, model });
  }
  assert.deepEqual(await modelsOf(metrics), ['other', longest]);
  await assertExports(metrics, ['calls_total{model="other",status="completed"} 6']);
});

test('an impossible token count from the upstream does not break the scrape', async () => {
  const metrics = createMetrics();
  metrics.modelCalled({ ...COMPLETED, inputTokens: -5, cachedTokens: NaN, outputTokens: Infinity });
  metrics.modelCalled(COMPLETED);
  await assertExports(metrics, [
    'tokens_total{model="gpt-4o",kind="input"} 100',
    'tokens_total{model="gpt-4o",kind="cached"} 60',
    'tokens_total{model="gpt-4o",kind="output"} 7',
  ]);
});
