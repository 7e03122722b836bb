/** The turns that may be proposed from a stale read. With real replicas: calls/stale-replica.test.ts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isPlainTurn } from '../../../src/gateway/find/plain-turn.ts';

const PLAIN = {
  info: { last_seq: 2 },
  log: { prompt: [], messages: [{ seq: 1 }, { seq: 2 }] },
  plan: { rewindTo: null, edits: [], messages: [{ role: 'user' }] },
};

test('a turn that only appends is plain', () => {
  assert.equal(isPlainTurn(PLAIN as never), true);
});

for (const [name, change] of Object.entries({
  rewinds: { plan: { ...PLAIN.plan, rewindTo: 1 } },
  'removes a message': { plan: { ...PLAIN.plan, edits: [{ seq: 1, message: null }] } },
  'follows a removed message': { info: { last_seq: 3 } },
  'replaces a draft': { replaces: { draft: 'first' } },
  'adds no message': { plan: { ...PLAIN.plan, messages: [] } },
})) {
  test(`a turn that ${name} is not plain`, () => {
    assert.equal(isPlainTurn({ ...PLAIN, ...change } as never), false);
  });
}
