/** The context cache: what is read through it is what the rows say, whatever was evicted in between. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { EntryType } from '../../raft/types.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, setStamp, type Command } from '../../src/contexts/index.ts';
import { archiveState, archiveStateWrite } from '../../src/contexts/records/index.ts';
import { ContextCache } from '../../src/replication/context-cache.ts';
import { Machine } from '../../src/replication/machine.ts';
import { append, call, compact, message, policy, put, result, text, user } from '../support/contexts-fixture.ts';
import { MemoryStorage, PlainRows } from './memory-storage.ts';
import { ROUNDS } from '../support/seed.ts';

const CONTEXTS = ['a', 'b', 'c', 'd', ...Array.from({ length: 36 }, (_, i) => `e${i}`)];

function machineWith(bytesMax?: number): { readonly storage: MemoryStorage; readonly machine: Machine; readonly run: (command: Command) => unknown } {
  const storage = new MemoryStorage();
  const machine = new Machine(storage, (_, reason) => assert.fail(reason), { cache: new ContextCache(bytesMax) });
  const run = (command: Command): unknown => machine.apply(groupOf(command.context), { term: 1, index: 1, type: EntryType.normal, data: Buffer.from(encodeCommand(command, COMMAND_FORMAT)) });
  return { storage, machine, run };
}

const metadata = fc.constantFrom('{}', '{"user":"ä"}', JSON.stringify({ long: 'x'.repeat(600) })).map((json) => new TextEncoder().encode(json));
const command: fc.Arbitrary<Command> = fc
  .tuple(
    fc.constantFrom(...CONTEXTS),
    fc.oneof(
      metadata.map((metadataText) => put({ metadataText, tokenBudget: 300, policy: policy({ limit: 5 }) })),
      fc.integer({ min: 1, max: 9 }).map((count) => append(Array.from({ length: count }, () => user()))),
      fc.constant(append([message('user', [text()])], { key: 'k' })),
      fc.constant(compact([user()])),
      fc.constant<Command>({ type: 'tombstone', context: 'c' }),
      fc.constant<Command>({ type: 'purge', context: 'c' }),
      fc.integer({ min: 1, max: 9 }).map((upto): Command => ({ type: 'ack_archived', context: 'c', acks: [{ context: 'c', upto, version: 1, configRevision: 0 }], tailKeep: 1 })),
    ),
  )
  .map(([context, given]) => (given.type === 'ack_archived' ? given : { ...given, context }));

it('changes no answer and no row, whatever it evicts', async () => {
  await fc.assert(
    fc.property(fc.array(command, { maxLength: 60, size: 'max' }), fc.constantFrom(200_000, 4000, 0), (commands, bytesMax) => {
      const plain = new PlainRows();
      const { storage, machine, run } = machineWith(bytesMax);
      for (const given of commands) {
        assert.deepEqual(run(given), plain.run(given, 0).reply);
        for (const context of CONTEXTS) {
          // The indexes take it in place of the row.
          const cached = machine.cache.configOf(context);
          if (cached !== undefined) assert.deepEqual(cached, plain.config(context));
          assert.deepEqual(machine.rowsOf(context).header(context), plain.header(context));
          assert.deepEqual(machine.rowsOf(context).config(context), plain.config(context));
        }
      }
      assert.deepEqual(storage.rows, plain.stored);
    }),
    { numRuns: 20 * ROUNDS },
  );
});

it('spares every read of a context that was used before', () => {
  const { storage, run } = machineWith();
  for (const context of CONTEXTS) run({ ...put(), context });
  const before = storage.reads;
  for (let i = 0; i < 20; i++) for (const context of CONTEXTS) run({ ...append([user()]), context });
  assert.equal(storage.reads, before);
});

it('pairs calls and replays keys as the rows say, across evictions, scans and expiry', async () => {
  const name = fc.integer({ min: 0, max: 12 }).map(String);
  const write = fc.tuple(name, name, fc.boolean()).map(([key, id, isCall]) => append([message(isCall ? 'assistant' : 'tool', [isCall ? call(id) : result(id)])], { key }));
  const step = fc.oneof({ weight: 8, arbitrary: write }, { weight: 2, arbitrary: fc.constantFrom('evict' as const, 'scan' as const, 'scan' as const, 'wait' as const) });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 120, size: 'max' }), async (steps) => {
      const plain = new PlainRows();
      const { storage, machine } = machineWith();
      let now = 0;
      for (const given of [put(), ...steps]) {
        if (given === 'evict') machine.cache.clear();
        else if (given === 'scan') await turn();
        else if (given === 'wait') now += 13 * 3_600_000;
        else {
          const data = Buffer.from(encodeCommand(given, COMMAND_FORMAT));
          setStamp(data, now);
          assert.deepEqual(machine.apply(groupOf('c'), { term: 1, index: 1, type: EntryType.normal, data }), plain.run(given, now).reply);
        }
      }
      assert.deepEqual(storage.rows, plain.stored);
    }),
    { numRuns: 20 * ROUNDS, seed: 1 },
  );
});

it('looks up no new call id or idempotency key, also after an eviction', async () => {
  const { storage, machine, run } = machineWith();
  let count = 0;
  const readsOf = async (appends: number): Promise<number> => {
    const before = storage.reads;
    for (let i = 0; i < appends; i++) {
      run(append([message('assistant', [call(`id${++count}`)])], { key: `key${count}` }));
      await turn();
    }
    return storage.reads - before;
  };
  run(put());
  assert.equal(await readsOf(70), 1, 'the oldest key of the ring');
  machine.cache.clear();
  await readsOf(5);
  assert.equal(await readsOf(20), 0);
});

it('drops all of a purged context, rendered texts too', () => {
  const { machine, run } = machineWith();
  run(put());
  machine.cache.entry('c').rendered = { size: 10 };
  run(append([user()]));
  assert.deepEqual(machine.cache.entry('c').rendered, { size: 10 });
  run({ type: 'purge', context: 'c' });
  assert.equal(machine.cache.entry('c').rendered, null);
});

it('keeps no view of a command in the cache', () => {
  const { machine, run } = machineWith();
  run({ ...put({ metadataText: new TextEncoder().encode('{"a":1}') }), context: 'a' });
  run({ type: 'claim', context: 'a', ttlSeconds: 60, token: new Uint8Array(16) });
  const { config, header } = machine.cache.entry('a');
  assert.deepEqual([config?.metadataText.buffer.byteLength, header?.claim?.token.buffer.byteLength], [7, 16]);
});

it('reads the position in the archive again after a snapshot', () => {
  const { storage, machine } = machineWith();
  const rows = machine.rows(0);
  const before = archiveState(rows);
  const after = { ...before, acked: { term: 2, count: 7 } };
  // As a snapshot does, this changes the row without a command.
  storage.put(0, archiveStateWrite(after));
  assert.deepEqual(archiveState(rows), before);
  machine.restored(0);
  assert.deepEqual(archiveState(rows), after);
});
