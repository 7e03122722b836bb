/** Index of contexts by metadata: it always says what the settings say, whatever changes them. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import { copyCommand, decodeTerm, metadataTerm, TERM_LENGTH_MAX, TERMS_MAX, type Command } from '../../src/contexts/index.ts';
import { MemoryRows, append, put, user } from '../support/contexts-fixture.ts';
import { ROUNDS } from '../support/seed.ts';

const setting = (context: string, metadata: unknown): Command => ({ ...put({ metadataText: Buffer.from(typeof metadata === 'string' ? metadata : JSON.stringify(metadata)) }), context });

/** Contexts by term, whichever way they are stored. */
function indexed(rows: MemoryRows): Map<string, string[]> {
  const found = new Map<string, string[]>();
  for (const [name, value] of rows.stored) {
    const [table, term = '', context] = name.split('|');
    if (table !== 'metadata' || context !== '') continue;
    const { count, contexts } = decodeTerm(value) ?? assert.fail();
    const prefix = `metadata|${term}|`;
    const own = [...rows.stored.keys()].filter((key) => key.startsWith(prefix) && key !== prefix).map((key) => key.slice(prefix.length));
    assert.equal(count, (contexts ?? own).length);
    assert.ok(contexts === null || own.length === 0);
    found.set(term, [...(contexts ?? own)].sort());
  }
  return found;
}

describe('the index of metadata', () => {
  it('has exactly the terms of the contexts there are', async () => {
    const value = fc.constantFrom<unknown>('a', 'b', 1, 1.5, true, false, null, [1], { deep: 'a' });
    const step = fc.record({ context: fc.nat(60), metadata: fc.oneof(fc.dictionary(fc.constantFrom('user', 'team', '__proto__', ''), value), fc.constant(null)) });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 150, size: 'max' }), (steps) => {
        const rows = new MemoryRows();
        const expected = new Map<string, Map<string, unknown>>();
        for (const { context, metadata } of steps) {
          const id = `c${context}`;
          if (expected.get(id)?.size === -1) continue;
          rows.run(metadata === null ? { type: 'purge', context: id } : setting(id, metadata));
          if (rows.config(id) === undefined) expected.delete(id);
          else expected.set(id, new Map(Object.entries(metadata ?? {})));
        }
        const terms = new Map<string, string[]>();
        for (const [id, fields] of expected) {
          for (const [key, one] of fields) {
            const term = typeof one === 'object' ? null : metadataTerm(key, String(one));
            if (term !== null) terms.set(term, [...(terms.get(term) ?? []), id].sort());
          }
        }
        assert.deepEqual(indexed(rows), terms);
      }),
      { numRuns: 60 * ROUNDS },
    );
  });

  it('moves to rows of their own once a term has many contexts, and leaves nothing when they go', () => {
    const rows = new MemoryRows();
    const ids = Array.from({ length: 100 }, (_, i) => `c${i}`);
    for (const id of ids) rows.run(setting(id, { team: 'red' }));
    assert.deepEqual(indexed(rows), new Map([['["team","red"]', ids.toSorted()]]));
    const { writes } = rows.run(setting('c100', { team: 'red' }));
    assert.equal(writes.filter(({ table }) => table === 'metadata').length, 2);
    for (const id of [...ids, 'c100']) rows.run(setting(id, {}));
    assert.deepEqual([...rows.stored.keys()].filter((name) => name.startsWith('metadata')), []);
  });

  it('has forks, and drops them when they are purged', () => {
    const source = new MemoryRows();
    source.run(setting('c', { team: 'red' }));
    source.run(append([user()]));
    const rows = new MemoryRows();
    const config = source.config('c') ?? assert.fail();
    const copy = copyCommand({ rows: source, id: 'c', header: source.head, config }, { to: 'c', atSeq: null, version: null, fromSeq: 1, metadata: null });
    assert.ok('type' in copy && copy.type === 'copy' && 'plan' in copy);
    rows.run(copy);
    assert.deepEqual(indexed(rows), new Map([['["team","red"]', ['c']]]));
    rows.run({ type: 'purge', context: 'c' });
    assert.equal(indexed(rows).size, 0);
  });

  it('is not written by appends, nor by settings that leave the metadata as it is', () => {
    const rows = new MemoryRows();
    rows.run(setting('c', { team: 'red' }));
    for (const command of [append([user()]), put({ tokenBudget: 5 }), setting('c', '{ "team": "red" }')]) assert.equal(rows.run(command).writes.some(({ table }) => table === 'metadata'), false);
  });

  it('is bounded: in fields of a context, and in their length', () => {
    const rows = new MemoryRows();
    const long = 'x'.repeat(TERM_LENGTH_MAX - 1);
    rows.run(setting('c', { a: long, b: `${long}y`, ...Object.fromEntries(Array.from({ length: 1000 }, (_, i) => [`k${i}`, i])) }));
    const terms = [...indexed(rows).keys()];
    assert.equal(terms.length, TERMS_MAX);
    assert.ok(terms.includes(JSON.stringify(['a', long])) && !terms.some((term) => term.startsWith('["b"')));
    assert.equal(metadataTerm('b', `${long}y`), null);
    for (const term of [metadataTerm('\0', '\ud800'), metadataTerm('a|b', '"\n')]) assert.doesNotMatch(term ?? assert.fail(), /\p{Cc}|\p{Cs}/u);
  });

  it('takes settings that are no JSON as settings without metadata', () => {
    const rows = new MemoryRows();
    for (const text of ['{"a":', '[1]', 'null', '"text"', `{"a":"\ufffd`]) assert.equal(rows.run(setting('c', text)).reply.ok, true);
    assert.equal(indexed(rows).size, 0);
  });
});
