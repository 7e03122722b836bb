/** The budget that a model's size leaves a context. A request without tools has two tokens of other input. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { budgetWithin, fitOf } from '../../../src/gateway/plan/budgets.ts';
import { chatCompletions as protocol } from '../../../src/gateway/protocols/chat-completions.ts';
import { ModelSizes } from '../../../src/models/model-sizes.ts';
import { madeRequest } from '../../gateway/turns/made-request.ts';

const requestOf = (fields: object) => ({
  tenant: '',
  headers: {},
  protocol,
  body: madeRequest({ model: 'm', instructions: '.', ...fields }),
});
const tools = (tokens: number) => ({ tools: 'x'.repeat(4 * tokens - 8), max_tokens: 1000 });

// prettier-ignore
const BUDGETS: [name: string, size: number, request: object, fixedTokens: number, budget: number][] = [
  ['an answer of a given length', 6000, { max_tokens: 500 }, 0, 5498],
  ['an answer as long as the size', 6000, { max_tokens: 6000 }, 0, 4998],
  ['an answer that leaves less than a quarter', 6000, { max_tokens: 5999 }, 0, 1500],
  ['a large GPT', 400_000, { model: 'openai/gpt-5' }, 0, 255_614],
  ['a large GPT with a long answer', 400_000, { model: 'gpt-5', max_tokens: 200_000 }, 0, 199_998],
  ['a smaller GPT', 399_999, { model: 'gpt-5' }, 0, 383_613],
  ['another large model', 400_000, { model: 'gpt-4.1' }, 0, 383_614],
  ['tools that the context counts in part', 6000, tools(1000), 400, 4400],
  ['fewer tools than the context counts', 6000, tools(1000), 3000, 5000],
  ['tools that outweigh the messages', 6000, tools(3000), 3000, 4000],
];

for (const [name, size, request, fixedTokens, budget] of BUDGETS)
  test(`the budget for ${name}`, () =>
    assert.equal(budgetWithin(size, requestOf(request), fixedTokens), budget));

const NOW = Date.UTC(2026, 0, 1);
const LEARNT = { size: 3000, learnt_at: new Date(NOW).toISOString() };
const EDITS = { context_management: [{ type: 'compaction' }] };

// prettier-ignore
const FITS: [name: string, stored: object | null, request: object, size: number, budget: number, wasRefused?: boolean][] = [
  ['a size that the context has learnt', LEARNT, {}, 3000, 2000],
  ["another model's learnt size", { ...LEARNT, model: 'other' }, {}, 6000, 5000],
  ['a budget within two percent', { budget: 5100 }, {}, 6000, 5100],
  ['a budget just above that', { budget: 5101 }, {}, 6000, 5000],
  ['a budget just below that', { budget: 4899 }, {}, 6000, 5000],
  ['an unknown model after a small one', { budget: 5000 }, { model: 'unknown' }, 0, 9_999_000],
  ['an unknown model with the guess of 0.5.0', { model: 'unknown', budget: 111_615 }, { model: 'unknown' }, 0, 9_999_000],
  ['an unknown model that has refused', { ...LEARNT, model: 'unknown' }, { model: 'unknown' }, 3000, 2000],
  ['a known model after a larger one', { budget: 500_000 }, { model: 'gpt-4o' }, 0, 127_000],
  ['a provider that edits', null, EDITS, 6000, 20_000],
  ['a provider that edits, in the next turn', { budget: 20_000 }, EDITS, 6000, 20_000],
  ['a provider that edits and has refused', { budget: 20_000 }, EDITS, 6000, 5000, true],
  ['a provider that edits, after its refusal', { budget: 5000 }, EDITS, 6000, 5000],
  ['a provider that edits for an unknown model', null, { ...EDITS, model: 'unknown' }, 0, 9_999_000],
];

for (const [name, stored, request, size, budget, wasRefused = false] of FITS) {
  test(`the fit for ${name}`, async () => {
    const call = async () => ({ data: [{ id: 'm', max_model_len: 6000 }, { id: 'other' }] });
    const sizes = new ModelSizes({ url: 'http://models.example/v1', call }, () => NOW);
    const info = stored && {
      model_fit: { model: 'm', size: null, learnt_at: null, budget: 1, ...stored },
    };
    const fit = await fitOf(requestOf({ max_tokens: 998, ...request }), info as never, sizes, {
      wasRefused,
    });
    assert.deepEqual([fit.size, fit.budget], [size, budget]);
  });
}
