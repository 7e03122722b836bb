import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import { Recall } from '../../../src/search/index.ts';

test("a recall goes by words if the caller's own chat cannot be read", async () => {
  const scanner = {
    timeoutMs: 1000,
    reads: { read: () => Promise.reject(new ApiError('timeout', 'Its group has no leader.')) },
    ask: async (_task: string, { meaning }: { meaning: object }) => JSON.stringify(meaning),
  };
  const { body } = await new Recall({ scanner, ingest: {} } as never).recall(
    {
      question: 'My dog?',
      withMatches: false,
      caller: { current: 'elsewhere' },
      meaningIn: () => assert.fail('the question was sent'),
    },
    {
      scope: { prefixes: [], ids: [], terms: [], context: null },
      range: { since: null, until: null },
      budgetTokens: 2000,
      consistency: 'linearizable',
    },
    () => '',
  );
  assert.equal(JSON.parse(body.toString()).meaning, false);
});
