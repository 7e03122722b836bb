/** The key filter never denies a stored key, whatever is written while it scans. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { EntryType } from '../../raft/types.ts';
import { groupOf } from '../../src/base/context-id.ts';
import { COMMAND_FORMAT, encodeCommand, findMarks } from '../../src/contexts/index.ts';
import { IDLE_WRITES_MAX, KeyFilter, type KeyScan } from '../../src/replication/key-filter.ts';
import { Machine } from '../../src/replication/machine.ts';
import { begin, end } from '../contexts/marks/calls.ts';
import { MemoryStorage } from './memory-storage.ts';

const named = (count: number): string[] =>
  Array.from({ length: count }, (_, i) => `k${String(i).padStart(6, '0')}`);

function scanOf(sorted: readonly string[]): KeyScan {
  return async ({ after, limit }) => {
    const from = after === null ? 0 : sorted.indexOf(String(after)) + 1;
    return sorted.slice(from, from + limit);
  };
}

async function miss(filter: KeyFilter, scan: KeyScan, times: number): Promise<void> {
  for (let i = 0; i < times; i++) {
    filter.noteMiss(scan);
    await turn();
  }
}

it('knows keys that were written behind a scan of several pages', async () => {
  const stored = named(1000);
  const filter = new KeyFilter(false);
  for (let i = 0; i < 12; i++) {
    filter.noteMiss(scanOf(stored));
    stored.unshift(`a${99 - i}`);
    filter.add(`a${99 - i}`);
    await turn();
    assert.deepEqual(
      stored.filter((key) => filter.lacks(key)),
      [],
    );
  }
  assert.equal(filter.lacks('new'), true);
});

it('denies nothing after a failed scan', async () => {
  const filter = new KeyFilter(false);
  await miss(filter, () => Promise.reject(new Error('damaged')), 8);
  assert.equal(filter.lacks('new'), false);
});

it('grows and forgets deleted keys once it is full', async () => {
  const filter = new KeyFilter(true);
  const keys = named(6000);
  for (const key of keys) filter.add(key);
  const deleted = keys.splice(5000);
  await miss(filter, scanOf(keys), 30);
  assert.ok(!keys.some((key) => filter.lacks(key)));
  assert.ok(deleted.filter((key) => filter.lacks(key)).length > 970);
  await miss(filter, () => assert.fail('scanned again'), 8);
});

it('drops a scan that no miss continues', async () => {
  const filter = new KeyFilter(false);
  await miss(filter, scanOf(named(1000)), 5);
  for (const key of named(IDLE_WRITES_MAX + 1)) filter.add(key);
  assert.equal(filter.size, new KeyFilter(false).size);
});

it('never denies a stored key, in any order of writes, deletes and pages', async () => {
  const writes = fc.constantFrom(1, 20, 200, IDLE_WRITES_MAX + 50);
  const step = fc.oneof(writes, fc.constantFrom('miss', 'page'), fc.constantFrom('miss', 'delete'));
  const steps = fc.array(step, { maxLength: 30, size: 'max' });
  const property = fc.property(fc.constantFrom(0, 10, 600), steps, async (count, given) => {
    let stored = named(count);
    let written = 0;
    const filter = new KeyFilter(count === 0);
    // As an iterator, it sees the rows as of its call.
    const scan: KeyScan = ({ after, limit }) =>
      turn(
        stored
          .filter((key) => after === null || key > after)
          .sort()
          .slice(0, limit),
      );
    for (const action of given) {
      if (typeof action === 'number') {
        const keys = Array.from({ length: action }, () => `a${written++}`);
        stored.push(...keys);
        for (const key of keys) filter.add(key);
      }
      if (action === 'miss') filter.noteMiss(scan);
      if (action === 'page') await turn();
      if (action === 'delete') stored = stored.slice(-100);
      assert.equal(
        stored.find((key) => filter.lacks(key)),
        undefined,
      );
    }
  });
  await fc.assert(property, { numRuns: 50, seed: 1, endOnFailure: true });
});

it('finds a mark that was applied after the scan', async () => {
  const machine = new Machine(new MemoryStorage(), (_, reason) => assert.fail(reason));
  const group = groupOf('c');
  for (const key of named(50)) {
    machine.rows(group).get('mark', '', key);
    await turn();
  }
  for (const command of [begin('c', 0), end('c', ['new'])]) {
    const data = encodeCommand(command, COMMAND_FORMAT);
    machine.apply(group, { term: 1, index: 1, type: EntryType.normal, data });
  }
  assert.equal(findMarks(machine.rows(group), ['new'])[0]?.context, 'c');
});

for (const event of ['restored', 'forget'] as const) {
  it(`spares lookups of missing marks, and finds the marks of new rows after ${event}`, async () => {
    const storage = new MemoryStorage();
    const machine = new Machine(storage, (_, reason) => assert.fail(reason));
    for (const key of named(50)) {
      machine.rows(0).get('mark', '', key);
      await turn();
    }
    assert.equal(storage.reads, 4);
    const value = Uint8Array.of(1);
    storage.put(0, { table: 'mark', context: '', key: 'new', value });
    machine[event](0);
    assert.deepEqual(machine.rows(0).get('mark', '', 'new'), value);
  });
}
