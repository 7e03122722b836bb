/** When conversations become cold: docs/cold.md. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TOPOLOGY_GROUP } from '../../src/base/constants.ts';
import { coolingTrigger } from '../../src/jobs/when-to-cool.ts';

function trigger(coldAfterMs: number | null) {
  const host = { groups: () => [1, 2, TOPOLOGY_GROUP], isLeader: (group: number) => group !== 2 };
  const diskDemand = () => ({ groups: [7], bytes: 500 });
  const { idleMs, groups, bytesMax } = coolingTrigger(coldAfterMs, { host, diskDemand } as never);
  return [idleMs, groups(), bytesMax?.()];
}

test('by default, only what a short disk needs cools, an hour after its last write', () => {
  assert.deepEqual(trigger(null), [3_600_000, [7], 500]);
});

test('with an idle time, all data groups that are led here cool', () => {
  assert.deepEqual(trigger(5000), [5000, [1], undefined]);
});
