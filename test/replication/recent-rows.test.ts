/** Rows that the cache takes from writes: they spare reads, and always equal the stored ones. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { EntryType } from '../../raft/types.ts';
import { groupOf } from '../../src/base/context-id.ts';
import {
  COMMAND_FORMAT,
  encodeCommand,
  removalOf,
  setStamp,
  type Command,
  type Table,
} from '../../src/contexts/index.ts';
import { ContextCache } from '../../src/replication/context-cache.ts';
import { Machine } from '../../src/replication/machine.ts';
import { append, assistant, put, user } from '../support/contexts-fixture.ts';
import { MemoryStorage, PlainRows } from './memory-storage.ts';

const GROUP = groupOf('c');
const NOW = 1_700_000_000_000;

/** A machine, and the same commands on rows without a cache. */
class Pair {
  readonly storage = new MemoryStorage();
  readonly machine: Machine;
  readonly plain = new PlainRows();
  readonly #written = new Map<string, readonly [Table, string, string | number]>();

  constructor(cacheBytes?: number) {
    const cache = new ContextCache(cacheBytes);
    this.machine = new Machine(this.storage, (_, reason) => assert.fail(reason), { cache });
    this.run(put());
  }

  run(command: Command): void {
    const data = Buffer.from(encodeCommand(command, COMMAND_FORMAT));
    setStamp(data, NOW);
    const { reply, writes } = this.plain.run(command, NOW);
    const entry = { term: 1, index: 1, type: EntryType.normal, data };
    assert.deepEqual(this.machine.apply(GROUP, entry), reply);
    for (const { table, context, key } of writes) {
      this.#written.set(`${table}|${context}|${key}`, [table, context, key]);
    }
  }

  call(id: string): void {
    const version = this.plain.header('c')?.version ?? 0;
    const billing = { id, provider: '', tier: '', isNewest: false, isAside: false, passes: [] };
    const details = {
      model: 'm',
      cacheWriteTokens: 0,
      refused: false,
      calibrate: true,
      step: 0,
      billing,
    };
    const tokens = { inputTokens: 10 * (version + 1), outputTokens: 5, cachedTokens: 0 };
    const report = { version: version + 1, ...tokens, toolTokens: 0, details };
    const common = { context: 'c', call: id, report };
    const guards = { ifVersion: version, arrivalVersion: version, replaces: '', idempotency: null };
    const turn = { ...guards, put: null, edits: [], append: append([user()]), copies: [] };
    const draft = { ttlSeconds: 10, metadataText: Buffer.from('{}'), bytesMax: 1000 };
    this.run({ type: 'call_begin', ...common, ...draft, create: null, turn });
    const rest = { chunks: [], idempotency: null, takeBack: null };
    this.run({ type: 'call_end', ...common, ...rest, answer: append([assistant()]), marks: [id] });
  }

  /** As a read of the window does. */
  render(): void {
    this.machine.cache.entry('c').rendered = { size: 0 };
  }

  assertSameRows(): void {
    const copy = (row: Uint8Array | undefined) => row && [...row];
    for (const [name, row] of this.#written) {
      assert.deepEqual(
        copy(this.machine.rows(GROUP).get(...row)),
        copy(this.plain.get(...row)),
        name,
      );
    }
  }
}

test('a model call reads nothing from storage', async () => {
  const pair = new Pair();
  for (let n = 0; n < 12; n++) pair.call(`id${n}`);
  // The filter of marks is built in the background.
  await new Promise(setImmediate);
  pair.storage.reads = 0;
  pair.call('last');
  assert.equal(pair.plain.header('c')?.costKeys?.end, 14);
  assert.equal(pair.storage.reads, 0);
});

test('the rows of a draft count towards the size of the cache', () => {
  const pair = new Pair();
  const draft = { ttlSeconds: 10, metadataText: Buffer.from('{}'), bytesMax: 1000, openMax: 1 };
  pair.run({ type: 'draft_open', context: 'c', draft: 'd', ...draft });
  const { cache } = pair.machine;
  assert.ok(cache.entry('c').recent?.get('draft', 'd'));
  assert.equal(cache.calculatedSize, cache.entry('c').size);
});

test('a new message of a rendered context is cached until its first read', () => {
  const pair = new Pair();
  pair.render();
  pair.run(append([user()]));
  pair.storage.reads = 0;
  for (const reads of [0, 1]) {
    assert.ok(pair.machine.rows(GROUP).get('message', 'c', 1));
    assert.equal(pair.storage.reads, reads);
  }
});

test('messages that nobody reads do not fill the cache', () => {
  const pair = new Pair();
  pair.render();
  for (let n = 0; n < 300; n++) pair.run(append([user()]));
  assert.ok(pair.machine.cache.entry('c').unreadBytes < 17_000);
});

test('cached rows equal those without a cache', async () => {
  const small = fc.integer({ min: 1, max: 6 });
  const running = (command: Command) => (pair: Pair) => pair.run(command);
  const step = fc.oneof(
    { weight: 8, arbitrary: fc.nat(20).map((n) => (pair: Pair) => pair.call(`id${n}`)) },
    { weight: 3, arbitrary: fc.constant((pair: Pair) => pair.render()) },
    small.map((seq) => running({ type: 'edit', context: 'c', ...removalOf(seq), erase: true })),
    small.map((seq) =>
      running({ type: 'edit', context: 'c', ...removalOf(seq), message: user(seq) }),
    ),
    small.map((n) => running(put({ tokenBudget: 1000 * n }))),
    fc.constantFrom(
      running({ type: 'clear', context: 'c' }),
      (pair: Pair) => pair.machine.restored(GROUP),
      (pair: Pair) => pair.assertSameRows(),
    ),
  );
  const steps = fc.array(step, { maxLength: 30, size: 'max' });
  const property = fc.property(fc.constantFrom(undefined, 12_000), steps, (cacheBytes, taken) => {
    const pair = new Pair(cacheBytes);
    for (const take of taken) take(pair);
    pair.assertSameRows();
  });
  await fc.assert(property, { numRuns: 25 });
});

test('a snapshot drops the cached rows', () => {
  const pair = new Pair();
  pair.call('id');
  pair.storage.put(GROUP, { table: 'marked', context: 'c', key: 0, value: null });
  pair.machine.restored(GROUP);
  assert.equal(pair.machine.rows(GROUP).get('marked', 'c', 0), undefined);
});
