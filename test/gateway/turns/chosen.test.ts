/** The settings that a caller has chosen outlast a gateway call. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from '../../support/processes.ts';
import { startGateway, user } from '../calls/setup.ts';

const { url, get } = await startGateway();

async function send(method: string, path: string, body: object, headers = {}): Promise<void> {
  const { status, text } = await call(`${url}/v1/contexts/${path}`, method, body, headers);
  assert.ok(status < 300, text);
}

const ask = (id: string, headers = {}) =>
  send('POST', `${id}/responses`, { model: 'gpt-4o', input: [user('Hi')] }, headers);

test("the first call keeps a chosen policy, and still takes the model's size", async () => {
  const config = { limit: 400, pin_first_messages: false };
  await send('PUT', 'first', { policy: { strategy: 'last_n', config } });
  const { policy } = await get('first');
  await ask('first');
  const info = await get('first');
  assert.deepEqual(info['policy'], policy);
  assert.partialDeepStrictEqual(info, { set_by: { policy: 'caller', token_budget: 'model' } });
});

test('another strategy keeps a chosen limit, but manual has none', async () => {
  await send('PUT', 'limited', { policy: { strategy: 'last_n', config: { limit: 6 } } });
  for (const [strategy, expected] of [
    ['skip_parts', { policy: { config: { limit: 6 } }, set_by: { limit: 'caller' } }],
    ['last_n', { policy: { config: { limit: 6 } }, set_by: { limit: 'caller' } }],
    ['manual', { policy: { strategy: 'manual' }, set_by: { limit: 'default' } }],
  ] as const) {
    await ask('limited', { 'fastpaca-policy': strategy });
    assert.partialDeepStrictEqual(await get('limited'), expected, strategy);
  }
});

test('set_by takes a choice back', async () => {
  await send('PUT', 'back', { token_budget: 500 });
  await send('PUT', 'back', { token_budget: 8000, set_by: { token_budget: 'default' } });
  const expected = { token_budget: 8000, set_by: { token_budget: 'default' } };
  assert.partialDeepStrictEqual(await get('back'), expected);
  await ask('back');
  assert.partialDeepStrictEqual(await get('back'), { set_by: { token_budget: 'model' } });
});
