/** The LRU cache against a model: a list in the order of use. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import '../support/seed.ts';
import { LruCache } from '../../src/base/lru-cache.ts';

const SIZE_MAX = 20;
const step = fc.record({ what: fc.constantFrom('keep', 'keep', 'get', 'grow', 'delete', 'clear'), context: fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'), size: fc.integer({ min: 1, max: 12 }) });

it('evicts the least recently used values, and only to make room', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
      const cache = new LruCache<{ size: number }>(SIZE_MAX, (value) => value.size);
      let model: { context: string; value: { size: number }; counted: number }[] = [];
      const total = (): number => model.reduce((sum, { counted }) => sum + counted, 0);
      for (const { what, context, size } of steps) {
        const at = model.find((kept) => kept.context === context);
        if (what === 'keep') {
          const value = { size };
          cache.keep(context, value);
          if (at === undefined) model.push({ context, value, counted: size });
          else Object.assign(at, { value, counted: size });
          while (total() > SIZE_MAX) model.shift();
        } else if (what === 'get') {
          assert.equal(cache.get(context), at?.value);
          if (at !== undefined) model = [...model.filter((kept) => kept !== at), at];
        } else if (what === 'grow' && at !== undefined) {
          at.value.size += size;
          assert.equal(cache.size, total(), 'sizes count as of the last keep');
        } else if (what === 'delete') {
          cache.delete(context);
          model = model.filter((kept) => kept !== at);
        } else if (what === 'clear' && size === 1) {
          cache.clear();
          model = [];
        }
        assert.equal(cache.size, total());
        for (const name of 'abcdefgh') if (!model.some((kept) => kept.context === name)) assert.equal(cache.get(name), undefined);
        // In the order of use, which stays what it was.
        for (const kept of model) assert.equal(cache.get(kept.context), kept.value);
      }
    }),
    { numRuns: 300 },
  );
});
