import assert from 'node:assert/strict';
import { test } from 'node:test';
import { recallCalls } from '../../../src/http/routes/recall-routes.ts';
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

test('a recall goes by words if the chat of an unnamed caller may be among the unlisted', async () => {
  const scanner = {
    timeoutMs: 0,
    ask: async (_task: string, { meaning }: { meaning: object }) => JSON.stringify(meaning),
  };
  const { body } = await new Recall({ scanner, ingest: {} } as never).recall(
    {
      question: 'My dog?',
      withMatches: false,
      caller: null,
      meaningIn: () => assert.fail('the question was sent'),
    },
    {
      scope: { prefixes: ['ada/'], ids: [], terms: [], context: null },
      range: { since: null, until: null },
      budgetTokens: 2000,
      consistency: 'linearizable',
    },
    () => '',
  );
  assert.equal(JSON.parse(body.toString()).meaning, false);
});

test('a question is not embedded for a caller that names a chat beyond its credential', async () => {
  const meaning = { questions: { meaningOf: async () => ({ fields: 'embedded' }) } };
  const recall = { recall: (asked: { meaningIn: () => unknown }) => asked.meaningIn() };
  const answers = { hold: (_request: unknown, _reply: unknown, make: () => unknown) => make() };
  const calls = recallCalls({ meaning, recall, answers } as never);
  const request = { grant: { tenant: '', contexts: ['ada/*'] } };
  const unset = { day: null, since: null, until: null, context: null, prefix: null };
  const ask = async (current: string) => {
    const query = { ...unset, 'metadata.KEY': new Map(), q: 'dog', current };
    return JSON.stringify(await calls.recall(request as never, {} as never, query as never));
  };
  assert.match(await ask('ada/1'), /embedded/);
  assert.match(await ask('bob/1'), /may not read/);
});
