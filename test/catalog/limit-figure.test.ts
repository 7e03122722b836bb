/** The amount that a daily limit is compared with, where calls have no usage. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nanosIn } from '../../src/catalog/bill/bill.ts';
import { estimateOf, noCalls, type Sum } from '../../src/prices/index.ts';

function figure(sum: Partial<Sum>): number {
  return nanosIn([{ total: { ...noCalls(), ...sum }, withoutContext: noCalls() }]);
}

test("a call without usage counts as the store's count, and at least as a mean priced call", () => {
  assert.equal(figure({ calls: 2, unmeasured: 2, estimate: estimateOf(30, 2) }), 30);
  const beside = { calls: 3, unmeasured: 2, nanos: 100 };
  assert.equal(figure({ ...beside, estimate: estimateOf(30, 2) }), 300);
  assert.equal(figure({ ...beside, estimate: estimateOf(500, 2) }), 600);
  assert.equal(figure({ ...beside, estimate: estimateOf(500, 1) }), 700);
});
