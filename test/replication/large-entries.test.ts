/** Large entries wait for the slice of time, so that those of other groups go first. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EntryType } from '../../raft/types.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, type Command } from '../../src/contexts/index.ts';
import { Machine } from '../../src/replication/machine.ts';
import { append, put, user } from '../support/contexts-fixture.ts';
import { MemoryStorage } from './memory-storage.ts';

const GROUP = groupOf('c');

function entryOf(command: Command) {
  const data = encodeCommand(command, COMMAND_FORMAT);
  return { term: 1, index: 1, type: EntryType.normal, data };
}

function open() {
  const machine = new Machine(new MemoryStorage(), (_, reason) => assert.fail(reason));
  machine.apply(GROUP, entryOf(put({})));
  const metadataText = Buffer.from(JSON.stringify({ note: 'x'.repeat(1000) }));
  const messages = Array.from({ length: 200 }, () => ({ ...user(), metadataText }));
  return { machine, large: entryOf(append(messages)), ready: Promise.withResolvers<void>() };
}

test('a large entry waits, and a small one does not', async () => {
  const { machine, large, ready } = open();
  assert.equal(machine.prepare(GROUP, entryOf(append([user()])), assert.fail), true);
  assert.equal(machine.prepare(GROUP, large, ready.resolve), false);
  await ready.promise;
  assert.equal(machine.apply(GROUP, large)?.ok, true);
});

test('nothing is loaded for a replica that was removed while its entry waited', async (t) => {
  const { machine, large, ready } = open();
  const { mock } = t.mock.method(machine.loader, 'loadFor');
  assert.equal(machine.prepare(GROUP, large, ready.resolve), false);
  machine.forget(GROUP);
  await ready.promise;
  assert.equal(mock.callCount(), 0);
});
