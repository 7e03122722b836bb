/** The amount that a daily limit is compared with, where calls have no usage. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nanosIn } from '../../src/catalog/bill/bill.ts';
import type { CallResult } from '../../src/contexts/index.ts';
import { addTo, noCalls, Runs, type Prices } from '../../src/prices/index.ts';
import { madeCall } from '../models/calls/made-call.ts';

/** One nanodollar a token. */
const prices = {
  costOf: (_model, { usage }) => ({ nanos: usage.inputTokens + usage.outputTokens, isWhole: true }),
} as Pick<Prices, 'costOf'> as Prices;

const CALL = {
  stampMs: 0,
  ttlSeconds: 0,
  lastSeq: 0,
  countedTokens: 0,
  stableSinceVersion: 0,
  isTruncated: false,
  calibration: 1,
};

/** Beside a measured call of 100. */
function figure(counted: NonNullable<CallResult['counted']>): number {
  const runs = new Runs();
  const abandoned = madeCall({ id: 'b', result: { status: 'stopped', counted } });
  for (const usage of [madeCall({ id: 'a', inputTokens: 100 }), abandoned])
    runs.addCall({ ...CALL, usage }, 'm', prices);
  const total = noCalls();
  for (const run of runs.all) addTo(total, run);
  return nanosIn([{ total, withoutContext: noCalls() }]);
}

test("a call without usage counts by the store's count, plus a mean call if no answer was seen", () => {
  assert.equal(figure({ inputTokens: 7, outputTokens: 2 }), 109);
  assert.equal(figure({ inputTokens: 7, outputTokens: 0 }), 207);
});
