/** The arithmetic of budgets, with figures that were worked out by hand. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as budget from '../../../src/contexts/records/budget.ts';
import type { Limits, Policy } from '../../../src/contexts/records/budget.ts';
import { append, codeOf, created, policy, put, user } from '../../support/contexts-fixture.ts';

const { AS_COUNTED } = budget;
const SAVINGS = { cache: null, resultTokensMax: 0, mask: false, keepTools: [] };
const cost = (factor: number, fixedTokens = 0) => ({ calibration: factor * 1024, fixedTokens });
const names = (count: number): string[] => Array.from({ length: count }, (_, i) => `n${i}`);

function limits(change: Partial<Policy> = {}): Limits {
  return { tokenBudget: 1000, triggerRatio: 0.75, policy: policy({ limit: 100, ...change }) };
}

function priceStep(stepTokens: number): Partial<Policy> {
  const cache = { name: '', write: 1, read: 0.1, ttlSeconds: 300, stepTokens };
  return { savings: { ...SAVINGS, cache } };
}

test('trigger and target follow the ratios, the cost, recall and a price step', () => {
  const rows = [
    ['plain', {}, AS_COUNTED, [750, 500, 66]],
    ['a factor and a fixed part', {}, cost(2, 100), [325, 200, 66]],
    ['a fixed part takes half at most', {}, cost(1, 900), [375, 250, 66]],
    ['a target at the trigger', { targetRatio: 0.75 }, AS_COUNTED, [750, 750, 100]],
    ['a target above it', { targetRatio: 1 }, AS_COUNTED, [750, 750, 100]],
    ['one message stays', { limit: 1 }, AS_COUNTED, [750, 500, 1]],
    ['recall above the trigger', { recallTokens: 200 }, AS_COUNTED, [750, 500, 66]],
    ['recall below the trigger', { recallTokens: 400 }, AS_COUNTED, [600, 400, 66]],
    ['recall takes half at most', { recallTokens: 900 }, AS_COUNTED, [500, 333, 66]],
    ['a low target stays', { recallTokens: 400, targetRatio: 0.25 }, AS_COUNTED, [600, 250, 33]],
    ['a price step', priceStep(551), AS_COUNTED, [551, 500, 66]],
    ['a step close above the target', priceStep(549), AS_COUNTED, [750, 500, 66]],
    ['a step above the trigger', priceStep(800), AS_COUNTED, [750, 500, 66]],
  ] as const;
  for (const [what, change, price, expected] of rows) {
    const { tokens, count } = budget.cutTarget(limits(change), price);
    const trigger = budget.triggerTokens(limits(change), price);
    assert.deepEqual([trigger, tokens, count].map(Math.round), expected, what);
  }
  assert.equal(budget.messageRoom(policy({ recallTokens: 400 }), 1000, cost(2, 100)), 250);
  assert.equal(budget.usedTokens(3, cost(1.0625, 10)), 14);
});

test('a cut is due above the trigger or the limit, and never under manual', () => {
  const isDue = (tokens: number, count: number, change = {}): boolean =>
    budget.compactionDue(limits(change), { tokens, count }, AS_COUNTED);
  assert.deepEqual(
    [isDue(750, 100), isDue(751, 1), isDue(1, 101), isDue(751, 101, { strategy: 'manual' })],
    [false, true, true, false],
  );
  const needs = (tokens: number, isBehind: boolean): boolean =>
    budget.needsCompaction(limits(), tokens, { ...AS_COUNTED, summary: { isBehind } });
  assert.deepEqual([needs(750, false), needs(751, false), needs(1, true)], [false, true, true]);
});

test('without a floor, no reported cost takes from the newest turn', () => {
  assert.deepEqual(budget.keptMax(limits(), cost(2), false), { tokens: 750, count: 100 });
  assert.deepEqual(budget.keptMax(limits(), cost(2), true), { tokens: 375, count: 100 });
});

test('a policy is taken up to its bounds, and refused beyond them', () => {
  const keeping = (count: number) => ({ savings: { ...SAVINGS, keepTools: names(count) } });
  const pairs: [taken: Partial<Policy>, refused: Partial<Policy>][] = [
    [{ limit: 1 }, { limit: 0 }],
    [{ limit: 10_000 }, { limit: 10_001 }],
    [{ targetRatio: 1 }, { targetRatio: 1.01 }],
    [{ targetRatio: 0.01 }, { targetRatio: 0 }],
    [{ skipKinds: names(32) }, { skipKinds: names(33) }],
    [{ skipKinds: ['a'] }, { skipKinds: ['a', ''] }],
    [keeping(64), keeping(65)],
    [
      { strategy: 'manual', limit: 0 },
      { strategy: 'manual', savings: SAVINGS },
    ],
  ];
  for (const pair of pairs) {
    const codes = pair.map((each) => codeOf(created().run(put({ policy: policy(each) })).reply));
    assert.deepEqual(codes, ['ok', 'invalid_command'], JSON.stringify(pair));
  }
});

test('by default a cut leaves half of the budget', () => {
  const rows = created({ tokenBudget: 1000 });
  rows.run(append(Array.from({ length: 11 }, () => user(100))));
  assert.equal(rows.head.window.tokens, 500);
});

test('a report that differs in any count, or in its step, is another one', () => {
  const report = { version: 1, inputTokens: 1, outputTokens: 1, cachedTokens: 1, toolTokens: 1 };
  const details = { calibrate: true, step: 0, model: '', cacheWriteTokens: 0, refused: false };
  assert.ok(budget.sameUsage(report, { ...report, details }));
  assert.ok(!budget.sameUsage(report, { ...report, details: { ...details, step: 1 } }));
  for (const name of Object.keys(report)) {
    assert.ok(!budget.sameUsage(report, { ...report, [name]: 2 }), name);
  }
});

test('after a refusal the factor rises until the excess has left, and never falls', () => {
  const after = (charged: number, before = AS_COUNTED) =>
    budget.costAfterRefusal({ counted: 800, charged }, 1000, before);
  assert.deepEqual(after(1000), AS_COUNTED);
  assert.deepEqual(after(1300), cost(2));
  assert.deepEqual(after(1300, cost(1, 250)), cost(1.5, 250));
  assert.deepEqual(after(1300, cost(1.5)), cost(2));
  assert.deepEqual(after(1300, cost(3)), cost(3));
  assert.deepEqual(after(9000), cost(8));
});

test('a factor is at most 2 until it is proven, and of two fixed parts the lower counts', () => {
  const learn = (...pairs: [number, number][]) =>
    budget.learnCost(
      pairs.map(([counted, charged]) => ({ counted, charged })),
      1024,
    );
  assert.equal(learn([100, 500], [200, 1000]).calibration, 2048);
  assert.deepEqual(learn([100, 150], [100, 170]), cost(1, 50));
  assert.deepEqual(learn([100, 75]), cost(0.75));
});
