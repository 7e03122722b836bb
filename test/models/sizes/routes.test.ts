import assert from 'node:assert/strict';
import { test } from 'node:test';
import { messages } from '../../../src/gateway/protocols/messages.ts';
import { ModelSizes } from '../../../src/models/model-sizes.ts';

test('a learnt size does not reach other hosts or the beta for long contexts', async () => {
  const call = async () => ({ data: [{ id: 'm', max_model_len: 9000 }] });
  const sizes = new ModelSizes({ url: '', call });
  const keyOf = (fields = {}, beta = '') => ({
    tenant: '',
    model: 'm',
    route: messages.routeOf(fields, { 'anthropic-beta': beta }),
  });
  await sizes.list.refresh();
  sizes.stated(keyOf(), 1000);
  for (const [key, tokens] of [
    [keyOf({}, 'context-management-2025-06-27'), 1000],
    [keyOf({}, 'other,context-1m-2025-08-07'), 9000],
    [keyOf({ provider: { only: ['groq'] } }), 9000],
    [keyOf({ models: ['n'] }), 9000],
  ] as const)
    assert.equal((await sizes.of(key)).tokens, tokens, key.route);
});
