/** The wait of a read for this node's own writes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OwnWrites } from '../../src/reads/own-writes.ts';
import type { Machine } from '../../src/replication/index.ts';

type Listener = Parameters<Machine['subscribe']>[0];

test("a read waits until the replica has applied the entry of this node's write", async () => {
  let listener: Listener | undefined;
  let written = 0;
  const subscribe = (added: Listener) => {
    listener = added;
  };
  const writes = new OwnWrites({ unappliedWrite: () => written }, { subscribe });
  const waits = [7, 8].map((index) => {
    written = index;
    return writes.applied(1, 10_000);
  });
  // A wait that has ended wins the race. Only microtasks run here, so no wait times out.
  const after = (group: number, index: number) => {
    listener?.advanced?.(group, index);
    return Promise.all(waits.map((wait) => Promise.race([wait, Promise.resolve('waits')])));
  };
  assert.deepEqual(await after(1, 6), ['waits', 'waits']);
  assert.deepEqual(await after(2, 8), ['waits', 'waits']);
  assert.deepEqual(await after(1, 7), [true, 'waits']);
  assert.deepEqual(await after(1, 8), [true, true]);
});
