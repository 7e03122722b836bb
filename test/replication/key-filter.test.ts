/** The key filter never denies a stored key, whatever is written while it scans. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { HASHES_MAX, KeyFilter, type KeyScan } from '../../src/replication/key-filter.ts';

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

it('forgets deleted keys once it is full', async () => {
  const filter = new KeyFilter(true);
  for (const key of named(HASHES_MAX + 100)) filter.add(key);
  assert.equal(filter.lacks('k000001'), false);
  await miss(filter, scanOf(['k000001']), 8);
  assert.deepEqual([filter.lacks('k000001'), filter.lacks('k000002')], [false, true]);
});

it('stops scanning a context with too many keys', async () => {
  const filter = new KeyFilter(false);
  await miss(filter, scanOf(named(HASHES_MAX + 1000)), 300);
  await miss(filter, () => assert.fail('scanned again'), 8);
  assert.equal(filter.lacks('k000001'), false);
  assert.equal(filter.size, new KeyFilter(false).size);
});
