/** The bill takes the amount that an upstream says it has charged. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { encode, json, say } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { startGateway, user } from '../../gateway/calls/setup.ts';

const { model, url, client, get } = await startGateway();
const TOKENS = { input_tokens: 1000, output_tokens: 100 };
/** Of TOKENS, by the bundled price of gpt-4o. */
const LISTED = 0.0035;
const ask = { model: 'gpt-4o', messages: [user('Q')] };

function charge(usage: object, headers = {}): void {
  const { body } = encode('chat', 'A', { id: '1', model: 'gpt-4o', tokens: TOKENS, usage });
  model.next.push((seen) => json(seen, body, 200, headers));
}

async function usdOf(id: string): Promise<unknown[]> {
  const { calls } = await get(`${id}/costs?include=usd`);
  return (calls as { usd: unknown }[]).map(({ usd }) => usd);
}

async function withoutContext(): Promise<{ calls: number; nanos: number }> {
  const { json: bill } = await call(`${url}/v1/costs`);
  const { calls, usd } = bill['without_context'] as { calls: number; usd: number };
  return { calls, nanos: Math.round(usd * 1e9) };
}

const byok = (upstream_inference_cost: number | null) => ({ upstream_inference_cost });
const CHARGES: readonly (readonly [string, object, number | null])[] = [
  ['OpenRouter', { cost: 0.0114, is_byok: false, cost_details: byok(0.0114) }, 0.0114],
  ['OpenRouter with an own key', { cost: 0.001, is_byok: true, cost_details: byok(0.02) }, 0.021],
  ['an own key at an unknown price', { cost: 0, is_byok: true, cost_details: byok(null) }, null],
  ['xAI', { cost_in_usd_ticks: 37_756_000 }, 0.0037756],
  ['Perplexity', { cost: { request_cost: 0.006, total_cost: 0.012609 } }, 0.012609],
  ['a free model', { cost: 0 }, 0],
  ['another currency', { cost: { currency: 'EUR', total_cost: 2 } }, LISTED],
  ['another currency beside the cost', { cost: 2, currency: 'RUB' }, LISTED],
  ['null', { cost: null }, LISTED],
  ['a text', { cost: '2' }, LISTED],
  ['a negative cost', { cost: -1 }, LISTED],
  ['an absurd cost', { cost: 1e300 }, LISTED],
];

for (const [i, [name, usage, usd]] of CHARGES.entries()) {
  test(`the price of a call: ${name}`, async () => {
    charge(usage);
    await client(`c${i}`).chat.completions.create(ask);
    assert.deepEqual(await usdOf(`c${i}`), [usd]);
    const { json: bill } = await call(`${url}/v1/costs?by=context`);
    const rows = bill['rows'] as { key: string; usd: number }[];
    assert.equal(rows.find(({ key }) => key === `c${i}`)?.usd, usd);
  });
}

test("LiteLLM's header is the price of a turn unless it is 0, and reaches the program", async () => {
  for (const cost of ['0.01006', '0.0']) {
    charge({}, { 'x-litellm-response-cost': cost });
    const request = { ...ask, messages: [user(cost)] };
    const { headers } = await client('header').chat.completions.create(request).asResponse();
    assert.equal(headers.get('x-litellm-response-cost'), cost);
  }
  assert.deepEqual(await usdOf('header'), [0.01006, LISTED]);
});

test('a stream has its charge in its last usage, also for a model without a price', async () => {
  model.next.push((seen) => say(seen, 'A', { model: 'own', tokens: TOKENS, usage: { cost: 0.5 } }));
  await client('stream').chat.completions.stream(ask).done();
  assert.deepEqual(await usdOf('stream'), [0.5]);
});

test('the ledger keeps charges apart from calls at the listed price, after a purge too', async () => {
  const before = await withoutContext();
  for (const usage of [{ cost: 0.25 }, {}, { cost: 0.5 }]) {
    charge(usage);
    await client('purged').chat.completions.create({
      ...ask,
      messages: [user(JSON.stringify(usage))],
    });
  }
  await fetch(`${url}/v1/contexts/purged?purge=true`, { method: 'DELETE' });
  charge({ cost: 1 });
  await client(null).chat.completions.create(ask);
  const nanos = before.nanos + 1_753_500_000;
  assert.deepEqual(await withoutContext(), { calls: before.calls + 4, nanos });
});

test('usage without a rate leaves a call unpriced, unless the upstream says what it charged', async () => {
  const spoken = { completion_tokens_details: { audio_tokens: 90 } };
  for (const usage of [spoken, { ...spoken, cost: 0.5 }]) {
    charge(usage);
    const messages = [user(JSON.stringify(usage))];
    await client('spoken').chat.completions.create({ ...ask, messages });
  }
  assert.deepEqual(await usdOf('spoken'), [null, 0.5]);
});

test("a response's hosted tools are in its price, with a context and without", async () => {
  const { body } = encode('responses', 'A', { id: '1', model: 'gpt-4o', tokens: TOKENS });
  const tool_usage = { web_search: { num_requests: 2 } };
  const before = await withoutContext();
  for (const id of ['searched', null]) {
    model.next.push((seen) => json(seen, { ...body, tool_usage }));
    await client(id).responses.create({ model: 'gpt-4o', input: 'Q', store: id !== null });
  }
  assert.deepEqual(await usdOf('searched'), [0.0235]);
  assert.equal((await withoutContext()).nanos - before.nanos, 0.0235e9);
});
