/** Loads by iterators: they spare the reads by key of a turn, and change no result. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { EntryType } from '../../raft/types.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, setStamp, type Command } from '../../src/contexts/index.ts';
import type { Needs } from '../../src/replication/index.ts';
import { isFiltered } from '../../src/replication/key-filter.ts';
import { Machine } from '../../src/replication/machine.ts';
import { append, call, message, policy, put, result, user } from '../support/contexts-fixture.ts';
import { MemoryStorage, PlainRows } from './memory-storage.ts';
import { ROUNDS } from '../support/seed.ts';

const GROUP = groupOf('c');
const DAY_MS = 24 * 3_600_000;
const ALL: Needs = { keys: true, toolCalls: true, messages: ({ lastSeq }) => [1, lastSeq] };

class Replica {
  readonly storage = new MemoryStorage();
  readonly machine = new Machine(this.storage, (_, reason) => assert.fail(reason));
  now = 0;

  /** As the Raft host does it. */
  async run(command: Command) {
    const entry = this.#entryOf(command);
    const ready = Promise.withResolvers<void>();
    if (!this.machine.prepare(GROUP, entry, ready.resolve)) await ready.promise;
    return this.machine.apply(GROUP, entry);
  }

  runUnprepared(command: Command) {
    return this.machine.apply(GROUP, this.#entryOf(command));
  }

  #entryOf(command: Command) {
    const data = Buffer.from(encodeCommand(command, COMMAND_FORMAT));
    setStamp(data, this.now);
    return { term: 1, index: 1, type: EntryType.normal, data };
  }
}

async function playTurn(replica: Replica, n: number): Promise<void> {
  const answer = [message('assistant', [call(`id${n}`)]), message('tool', [result(`id${n}`)])];
  for (const [key, messages] of Object.entries({ [`q${n}`]: [user()], [`a${n}`]: answer })) {
    assert.equal((await replica.run(append(messages, { key })))?.ok, true);
  }
}

/** Ten turns fill the window, so the next one cuts it. */
async function uncached(): Promise<Replica> {
  const replica = new Replica();
  await replica.run(put({ policy: policy({ limit: 30 }) }));
  for (let n = 0; n < 10; n++) await playTurn(replica, n);
  replica.machine.forget(GROUP);
  replica.storage.reads = 0;
  return replica;
}

for (const [when, pauseMs] of Object.entries({
  'at once': 0,
  'after its keys expired': 2 * DAY_MS,
})) {
  test(`a turn that cuts an uncached conversation ${when} reads no row by key`, async () => {
    const replica = await uncached();
    replica.now += pauseMs;
    await playTurn(replica, 10);
    assert.equal(replica.machine.rows(GROUP).header('c')?.cutCount, 1);
    assert.equal(replica.storage.reads, 0);
  });
}

test('a cut of an uncached window reads no row by key, however many pages it has', async () => {
  const replica = new Replica();
  await replica.run(put({ tokenBudget: 1e6, policy: policy({ limit: 3000 }) }));
  for (let n = 0; n < 3; n++) await replica.run(append(Array.from({ length: 1000 }, () => user())));
  replica.machine.forget(GROUP);
  replica.storage.reads = 0;
  await replica.run(append([user()]));
  assert.equal(replica.machine.rows(GROUP).header('c')?.cutCount, 1);
  assert.equal(replica.storage.reads, 0);
});

test('an append that creates a conversation looks up none of its tool calls', async (t) => {
  const replica = new Replica();
  const get = t.mock.method(replica.storage, 'get');
  const step = [message('assistant', [call('id')]), message('tool', [result('id')])];
  const command = { ...append([user(), ...step], { key: 'k' }), create: { tokenBudget: 1000 } };
  assert.equal((await replica.run(command))?.ok, true);
  const tables = get.mock.calls.map(({ arguments: [, table] }) => table);
  assert.deepEqual(tables.filter(isFiltered), []);
});

test('an uncached conversation replays a key and finds an open call', async () => {
  const replica = await uncached();
  const command = append([message('assistant', [call('open')])], { key: 'k' });
  const first = await replica.run(command);
  replica.machine.forget(GROUP);
  assert.deepEqual(await replica.run(command), { ...first, replayed: true });
});

test('messages that were loaded for a read leave the cache with it', async () => {
  const { machine, storage } = await uncached();
  await machine.loader.load('c', ALL);
  const size = machine.cache.calculatedSize;
  assert.ok(machine.rows(GROUP).get('message', 'c', 7));
  assert.equal(storage.reads, 0);
  machine.loader.release('c');
  assert.ok(machine.cache.calculatedSize < size);
});

test('a load that a snapshot overtakes leaves nothing', async () => {
  const { machine, storage } = await uncached();
  const loading = machine.loader.load('c');
  storage.rows.clear();
  machine.restored(GROUP);
  await loading;
  assert.equal(machine.rows(GROUP).header('c'), undefined);
});

test('after a load that fails, the turn reads by key', async (t) => {
  const replica = await uncached();
  t.mock.method(replica.storage, 'firstRows', () => Promise.reject(new Error('EIO')));
  await playTurn(replica, 10);
  assert.ok(replica.storage.reads > 0);
});

test('loads that race with writes and evictions change no answer and no row', async () => {
  const name = fc.integer({ min: 0, max: 12 }).map(String);
  const write = fc.oneof(
    fc.tuple(name, name).map(([key, id]) => append([message('assistant', [call(id)])], { key })),
    fc.tuple(name, name).map(([key, id]) => append([message('tool', [result(id)])], { key })),
    fc.constant(append([user(), user(), user()])),
    fc.nat(9).map((rewindTo) => append([], { rewindTo, erase: true })),
    fc.constant(put({ policy: policy({ limit: 8 }) })),
  );
  const step = fc.oneof(
    fc.record({ command: write, isPrepared: fc.boolean() }),
    fc.constantFrom('evict', 'load', 'load', 'turn', 'turn', 'wait'),
  );
  const property = fc.property(fc.array(step, { maxLength: 150, size: 'max' }), async (steps) => {
    const plain = new PlainRows();
    const replica = new Replica();
    const { machine } = replica;
    for (const given of steps) {
      if (given === 'evict') machine.cache.delete('c');
      else if (given === 'load') void machine.loader.load('c', ALL);
      else if (given === 'turn') await turn();
      else if (given === 'wait') replica.now += DAY_MS * 0.6;
      else {
        const { command, isPrepared } = given;
        const reply = isPrepared ? await replica.run(command) : replica.runUnprepared(command);
        assert.deepEqual(reply, plain.run(command, replica.now).reply);
      }
    }
    assert.deepEqual(replica.storage.rows, plain.stored);
  });
  await fc.assert(property, { numRuns: 30 * ROUNDS, seed: 1 });
});
