/** Calls, failures and dollars by application, and the bound on their labels. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Registry } from 'prom-client';
import { createAppMetrics } from '../../src/telemetry/app-metrics.ts';

test('clients cannot use up the labels, nor take that of a listed application', async () => {
  const registry = new Registry();
  const count = createAppMetrics(registry, () => ['shop', 'idle']);
  count({ name: 'typo', status: 'failed', nanos: 0 });
  count({ name: 'no "name"', status: 'completed', nanos: Infinity });
  for (let i = 0; i < 150; i++) count({ name: `app-${i}`, status: 'completed', nanos: 0 });
  count({ name: 'shop', status: 'lost', nanos: 0 });
  count({ name: 'shop', status: 'stopped', nanos: 25e7 });
  const lines = (await registry.metrics()).split('\n');
  assert.equal(lines.filter((line) => line.startsWith('fastpaca_app_calls_total')).length, 103);
  const expected = [
    'calls_total{app="shop"} 2',
    'failures_total{app="shop"} 1',
    'usd_total{app="shop"} 0.25',
    'calls_total{app="idle"} 0',
    'calls_total{app="_other"} 52',
    'usd_total{app="_other"} 0',
  ];
  for (const line of expected) assert.ok(lines.includes(`fastpaca_app_${line}`), line);
});
