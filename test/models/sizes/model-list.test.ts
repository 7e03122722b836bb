import assert from 'node:assert/strict';
import { test } from 'node:test';
import { listModels } from '../../../src/models/model-list.ts';

test("each server's member gives the size, if it is a positive whole number", async () => {
  const names = [
    'max_model_len',
    'max_input_tokens',
    'context_length',
    'context_window',
    'max_context_length',
  ];
  const entries = [
    ...names.map((name) => ({ [name]: 800 })),
    { meta: { n_ctx: 800 } },
    { meta: { n_ctx: 900 }, n_ctx: 800 },
    { context_length: 900, max_input_tokens: 800 },
    ...[0, 1.5, '900'].map((max_model_len) => ({ max_model_len, n_ctx: 800 })),
  ];
  const data = [null, { id: 7 }, ...entries.map((entry) => ({ id: 'm', ...entry }))];
  assert.deepEqual(
    await listModels({ call: async () => ({ data }) }),
    entries.map(() => ({ id: 'm', size: 800 })),
  );
});

test('a list goes on while it has more and names its last model, for ten pages at most', async () => {
  for (const [page, count] of [
    [{ has_more: true, last_id: 'm' }, 10],
    [{ has_more: false, last_id: 'm' }, 1],
    [{ has_more: true }, 1],
  ] as const) {
    const call = async (target: string) => ({ data: [{ id: target }], ...page });
    assert.deepEqual(
      (await listModels({ call })).map(({ id }) => id),
      ['/models', ...Array(count - 1).fill('/models?limit=1000&after_id=m')],
    );
  }
});
