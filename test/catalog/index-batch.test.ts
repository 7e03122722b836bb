/** The sums of the bill's index follow the changes of each context. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { IndexBatch } from '../../src/catalog/indexes/index-batch.ts';
import { spanKey, SUMS_ROW, sumsPrefix, type Entry } from '../../src/catalog/indexes/layout.ts';

const AT = 1_700_000_000_000;

/** A context with so many calls of 10 input tokens and 7 nanodollars each. */
function entry(calls: number): Entry {
  const amounts = { calls, input: 10 * calls, nanos: 7 * calls, cached: 0, written: 0, output: 0 };
  const counts = { unpriced: 0, unmeasured: 0, failed: 0 };
  const runs = [{ model: 'm', oldestMs: AT, newestMs: AT, ...amounts, ...counts }];
  return {
    status: 'active',
    app: '',
    predatesAuthors: false,
    changeIndex: -1,
    follows: 0,
    updatedAt: AT,
    creationAge: 0,
    messageAge: 0,
    idle: AT,
    expiry: -1,
    work: -1,
    calls: { from: 0, end: calls, corrected: 0, incarnation: 0, revision: -1, runs },
  };
}

test('the sums count each call once, and lose those of a removed context', () => {
  const stored = new Map<string, Uint8Array | null>();
  const get = (key: string) => stored.get(key) ?? undefined;
  const sumsAfter = (context: string, before: Entry | null, after: Entry | null) => {
    const batch = new IndexBatch({ get }, { hot: 0, cold: 0, lost: 0 });
    batch.replace(context, { before, after, app: '' });
    for (const [key, value] of batch.rows()) stored.set(key, value);
    const runs = SUMS_ROW.decode(get(sumsPrefix('') + spanKey(AT)))?.runs ?? [];
    return runs.map(({ calls, input, nanos }) => ({ calls, input, nanos }));
  };
  assert.deepEqual(sumsAfter('a', null, entry(1)), [{ calls: 1, input: 10, nanos: 7 }]);
  assert.deepEqual(sumsAfter('b', null, entry(2)), [{ calls: 3, input: 30, nanos: 21 }]);
  assert.deepEqual(sumsAfter('a', entry(1), entry(3)), [{ calls: 5, input: 50, nanos: 35 }]);
  assert.deepEqual(sumsAfter('a', entry(3), null), [{ calls: 2, input: 20, nanos: 14 }]);
  assert.deepEqual(sumsAfter('b', entry(2), null), []);
});
