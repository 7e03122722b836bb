import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { RunningCall } from '../../src/gateway/parts.ts';
import { StoreWait } from '../../src/gateway/store-wait.ts';

test("a slow embedding model does not use up a call's time for the store", async () => {
  const parts = { mayRefuseWrites: () => true, later: () => undefined };
  const call = { answersUnstored: true, destination: { kind: 'sought' } };
  const storeWait = new StoreWait({ parts, call } as unknown as RunningCall);
  assert.equal(await storeWait.wait(delay(550, 'window'), 60_000), 'window');
  assert.equal(await storeWait.wait(delay(20, 'stored')), 'stored');
});
