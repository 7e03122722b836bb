/** Summaries through the Messages API, and the choice between two upstreams. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { loadConfig } from '../../../src/config/config.ts';
import { openModels, openUpstreams } from '../../../src/models/index.ts';
import { startApi } from '../../http/tables.ts';
import { until } from '../../support/mesh.ts';
import { json, refuse, type Seen } from '../../support/model/index.ts';
import { answer, REQUEST, text, type Json } from './setup.ts';
import { startUpstreams } from './upstreams.ts';

const { app, node } = await startApi();
const THINKING = { type: 'thinking', thinking: 'Private thoughts.', signature: 's' };

async function get(path: string): Promise<Json> {
  return (await app.inject(`/v1/contexts/${path}`)).json();
}

async function fill(id: string, model = REQUEST.model): Promise<void> {
  const messages = Array.from({ length: 30 }, (_, i) => ({
    role: i % 2 ? 'assistant' : 'user',
    content: `${id} ${i} ${'many more words '.repeat(60)}`,
  }));
  const create = { token_budget: 2000, model, policy: { strategy: 'summary' } };
  const url = `/v1/contexts/${id}/messages`;
  await app.inject({ method: 'POST', url, payload: { create, messages } });
}

async function summaryOf(id: string): Promise<string> {
  const window = async () => JSON.stringify((await get(`${id}/context`))['messages']);
  await until(`the summary of ${id}`, async () => (await window()).includes('Said by'));
  return window();
}

/** `hasBoth` false: the node has only the upstream for Anthropic's API. */
async function startJob(t: TestContext, { hasBoth = false, more = {} } = {}) {
  const { openai, anthropic } = await startUpstreams(t);
  const env = { ...anthropic.env, ...(hasBoth && openai.env), ...more };
  const settings = loadConfig({ FASTPACA_HOST: '127.0.0.1', ...env }).upstream ?? assert.fail();
  const upstreams = await openUpstreams(settings);
  const { summaries } = openModels(settings, upstreams, {
    store: node.store,
    metrics: { modelCalled() {} },
    unbilled: { add() {}, async write() {} },
    leads: () => true,
    configOf: (context) => node.machine.rowsOf(context).config(context),
    headers: (group, range) => node.storage.contexts(group, range),
    logger: { warn: (fields) => logs.push(fields) },
    bounds: { settleMs: 0, backoffMs: 5 },
  });
  const logs: object[] = [];
  node.machine.subscribe({
    applied: (group, context, header) => summaries.notice(group, context, header),
  });
  t.after(() => summaries.close().then(() => Promise.all(upstreams.map((each) => each.close()))));
  const failure = async (): Promise<string> => {
    await until('a failure', () => logs.length > 0);
    return JSON.stringify(logs);
  };
  return { openai, anthropic, failure };
}

test('a summary is written through Messages, and billed with its cache counts', async (t) => {
  const { anthropic } = await startJob(t);
  const usage = { input_tokens: 100, cache_read_input_tokens: 6000, output_tokens: 10 };
  const content = [THINKING, text('Said by '), text('Claude.')];
  anthropic.next.push((seen) => json(seen, { content, stop_reason: 'end_turn', usage }));
  await fill('plain');
  assert.match(await summaryOf('plain'), /^(?!.*Private).*Said by Claude\./);

  const [{ path, body, headers } = assert.fail()] = anthropic.seen;
  assert.deepEqual([path, headers['x-api-key']], ['/v1/messages', anthropic.key]);
  assert.deepEqual(Object.keys(body).toSorted(), ['max_tokens', 'messages', 'model', 'system']);
  assert.equal(typeof body['system'], 'string');
  assert.match(JSON.stringify(body['messages']), /^\[{"role":"user","content":"<new_messages>/);
  const { calls } = await get('plain/costs?include=usd');
  const call = calls.find(({ cached_tokens }: Json) => cached_tokens === 6000);
  assert.deepEqual([call.input_tokens, call.usd], [6100, 0.00075]);
});

test('thinking that takes all the space gets more, and a long prompt is shortened', async (t) => {
  const { anthropic } = await startJob(t);
  anthropic.next.push(
    (seen) => answer(seen, [THINKING, text('A frag')], 'max_tokens'),
    (seen) => refuse(seen, 'prompt is too long: 5000 tokens > 3000 maximum'),
  );
  await fill('cut');
  assert.doesNotMatch(await summaryOf('cut'), /A frag/);
  const [first, second, third] = anthropic.seen as [Seen, Seen, Seen];
  assert.ok(Number(second.body['max_tokens']) > Number(first.body['max_tokens']));
  assert.ok(third.text.length < second.text.length / 2);
});

test('the text before a refusal is no summary', async (t) => {
  const { anthropic, failure } = await startJob(t);
  anthropic.next.push((seen) => answer(seen, [text('A frag')], 'refusal'));
  await fill('refused');
  assert.match(await failure(), /broke off its answer \(refusal\)/);
  await summaryOf('refused');
  assert.ok(!anthropic.seen.some((seen) => seen.text.includes('A frag')));
});

for (const [status, setting] of Object.entries({ 401: 'KEY', 404: 'URL', 529: 'URL' })) {
  test(`status ${status} names FASTPACA_ANTHROPIC_${setting}`, async (t) => {
    const { anthropic, failure } = await startJob(t, { hasBoth: true });
    anthropic.next.push((seen) => json(seen, {}, Number(status)));
    await fill(`failed-${status}`);
    assert.match(await failure(), new RegExp(`^(?!.*UPSTREAM).*FASTPACA_ANTHROPIC_${setting}`));
  });
}

test('with two upstreams, a conversation goes only to the one that has its model', async (t) => {
  const { openai, anthropic, failure } = await startJob(t, { hasBoth: true });
  await fill('nowhere', 'unlisted');
  assert.match(await failure(), /no upstream lists the model unlisted/);
  await Promise.all([fill('alias'), fill('paged', 'own-24'), fill('other', 'gpt-4o')]);
  assert.match(await summaryOf('alias'), /Said by anthropic/);
  assert.match(await summaryOf('paged'), /Said by anthropic/);
  assert.match(await summaryOf('other'), /Said by openai/);
  const modelsAt = ({ seen }: typeof openai) => new Set(seen.map(({ body }) => body['model']));
  assert.deepEqual(modelsAt(openai), new Set(['gpt-4o']));
  assert.deepEqual(modelsAt(anthropic), new Set([REQUEST.model, 'own-24']));
});

test("the operator's summary model needs no list, but waits for one that fails", async (t) => {
  const more = { FASTPACA_SUMMARY_MODEL: 'deployment' };
  const { openai, anthropic, failure } = await startJob(t, { hasBoth: true, more });
  anthropic.listStatus = 503;
  await fill('chosen');
  assert.match(await failure(), /503.*FASTPACA_ANTHROPIC_URL/);
  assert.equal(openai.seen.length, 0);
  anthropic.listStatus = 404;
  assert.match(await summaryOf('chosen'), /Said by openai/);
});
