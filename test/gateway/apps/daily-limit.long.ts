/** `max_usd_per_day` on three real nodes, with the providers' packages. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import Anthropic from '@anthropic-ai/sdk';
import OpenAI from 'openai';
import type { AppsPage } from '../../../sdk/src/index.ts';
import { DAY_MS } from '../../../src/base/time.ts';
import { bearer, keyOf, keysJson, OPERATOR } from '../../access/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { json, say, startModel } from '../../support/model/index.ts';
import { call, ClusterProcesses, until } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { assistant, telling } from './setup.ts';

const toMidnightMs = DAY_MS - (Date.now() % DAY_MS);
if (toMidnightMs < 60_000) await sleep(toMidnightMs);

const model = await startModel();
const directory = newDirectory();
const env = {
  FASTPACA_KEYS_FILE: join(directory, 'keys.json'),
  FASTPACA_APPS_FILE: join(directory, 'apps.json'),
  FASTPACA_PRICES_FILE: join(directory, 'prices.json'),
  FASTPACA_SUMMARY_MODEL: 'gpt-4o-mini',
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_UPSTREAM_HEADERS: 'x-litellm-end-user-id',
};
const rights = ['generate', 'read', 'write'];
const apps = { '*': { max_usd_per_day: 1 }, hardy: { if_store_fails: 'answer' } };
await writeFile(
  env.FASTPACA_KEYS_FILE,
  keysJson({ a: { tenant: 'a', rights }, b: { tenant: 'b', rights } }),
);
await writeFile(env.FASTPACA_APPS_FILE, JSON.stringify(apps));
await writeFile(env.FASTPACA_PRICES_FILE, '{"local":{"input_mtok":0,"output_mtok":0}}');
const cluster = await ClusterProcesses.create(3, { FASTPACA_API_KEY: OPERATOR });
after(() => cluster.stop());
const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)];
for (const node of [first, second, third]) node.start(env);
await cluster.ready();

const QUESTION = { model: 'gpt-4o', max_tokens: 9, messages: [user('Q')] };
const AS_A = bearer(keyOf('a'));

function chat(app: string, { cost = 0, node = first, headers = AS_A } = {}) {
  model.next.splice(0, 1, (seen) => say(seen, 'A', { usage: { cost } }));
  return call(`${node.url}/v1/apps/${app}/chat/completions`, 'POST', QUESTION, headers);
}

function embed(app: string, { cost = 0, node = first } = {}) {
  model.next.splice(0, 1, (seen) =>
    json(seen, { data: [], usage: { prompt_tokens: 1, total_tokens: 1, cost } }),
  );
  return call(`${node.url}/v1/apps/${app}/embeddings`, 'POST', { model: 'e', input: 'Q' }, AS_A);
}

test('chats and embeddings reach the limit together, on every node and in one tenant', async () => {
  assert.equal((await chat('shop', { cost: 0.5 })).status, 200);
  assert.equal((await embed('shop', { cost: 0.5 })).status, 200);
  await until('the limit', async () => (await embed('shop')).status === 429);
  assert.equal((await chat('shop', { node: second })).status, 429);
  assert.equal((await chat('shop', { headers: bearer(keyOf('b')) })).status, 200);
  assert.equal((await chat('other')).status, 200);
  assert.notEqual(
    (await call(`${first.url}/v1/apps/shop/models`, 'GET', undefined, AS_A)).status,
    429,
  );
});

test("the providers' packages do not retry", async (t) => {
  const counted = t.mock.fn(fetch);
  const options = { baseURL: `${first.url}/v1/apps/shop`, apiKey: keyOf('a'), fetch: counted };
  await assert.rejects(new OpenAI(options).chat.completions.create(QUESTION), {
    status: 429,
    code: 'insufficient_quota',
  });
  await assert.rejects(new Anthropic(options).messages.create({ ...QUESTION, stream: true }), {
    status: 429,
  });
  assert.equal(counted.mock.callCount(), 2);
});

test('a call without usage counts by its tokens, on other nodes too', async () => {
  for (const [cost, status] of [
    [0.9, 200],
    [0.999_999, 429],
  ] as const) {
    const app = `unmeasured-${status}`;
    await chat(app, { cost });
    const choices = [{ message: { role: 'assistant', content: 'A' }, finish_reason: 'stop' }];
    model.next.push((seen) => json(seen, { choices }));
    await call(`${first.url}/v1/apps/${app}/chat/completions`, 'POST', QUESTION, AS_A);
    await call(`${third.url}/v1/costs`, 'GET', undefined, AS_A);
    assert.equal((await chat(app, { node: third })).status, status);
    const { json: page } = await call(`${third.url}/v1/apps`, 'GET', undefined, AS_A);
    const listed = (page as AppsPage).apps.find(({ name }) => name === app);
    assert.deepEqual([listed?.total?.priced_usd, listed?.limit_reached], [cost, status === 429]);
  }
});

test('an erased conversation counts once', async () => {
  for (const [cost, status] of [
    [0.75, 200],
    [1, 429],
  ] as const) {
    const app = `erased-${status}`;
    const id = (await chat(app, { cost })).headers.get('fastpaca-context');
    // Updates the kept sums, which then lag behind the erasure.
    await call(`${third.url}/v1/costs`, 'GET', undefined, AS_A);
    const erased = await call(
      `${third.url}/v1/contexts/${id}?purge=true`,
      'DELETE',
      undefined,
      AS_A,
    );
    assert.ok(erased.status < 300, erased.text);
    assert.equal((await chat(app, { node: third })).status, status);
  }
});

test('the upstream gets the user in the header that the operator has listed', async () => {
  await chat('other', {
    headers: { ...AS_A, 'fastpaca-user': 'zoë', 'x-litellm-end-user-id': 'bob' },
  });
  assert.equal(model.seen.at(-1)?.headers['x-litellm-end-user-id'], 'zo%C3%AB');
});

test('a free chat goes on past the limit, but gets no paid summary', async () => {
  const headers = { ...AS_A, 'fastpaca-budget': '1000', 'fastpaca-policy': 'summary' };
  async function chatForFree(app: string): Promise<void> {
    const url = `${first.url}/v1/apps/${app}/chat/completions`;
    const messages: object[] = Array.from({ length: 4 }, (_, turn) => [
      user(`Turn ${turn} at ${app}.`),
      assistant(`Answer ${turn}.${' word'.repeat(300)}`),
    ]).flat();
    // Summaries begin with the second call.
    for (const question of ['And?', 'And then?']) {
      const answer = telling(`${question} ${app}`);
      // A summary gets no answer, so that no second one takes an answer of the next test.
      model.next.splice(0, 1, function serve(seen) {
        model.next.push(serve);
        if (seen.body['model'] === 'local') say(seen, answer, { tokens: undefined });
      });
      messages.push(user(question));
      const response = await call(url, 'POST', { model: 'local', messages }, headers);
      assert.equal(response.status, 200, response.text);
      messages.push(assistant(answer));
    }
  }
  const isSummarised = (app: string) =>
    model.seen.some(
      ({ body, text }) => body['model'] === 'gpt-4o-mini' && text.includes(`at ${app}.`),
    );

  await chat('spent', { cost: 1 });
  for (const node of [first, second, third])
    await until('the limit', async () => (await embed('spent', { node })).status === 429);
  await chatForFree('spent');
  await chatForFree('thrifty');
  await until("the later chat's summary", () => isSummarised('thrifty'));
  assert.equal(isSummarised('spent'), false);
});

test('without a quorum, the local bill and the unbilled calls reach the limit together', async () => {
  await chat('hardy', { cost: 0.5 });
  await call(`${third.url}/v1/costs`, 'GET', undefined, AS_A);
  await Promise.all([first.kill('SIGKILL'), second.kill('SIGKILL')]);
  assert.equal((await embed('hardy', { cost: 0.5, node: third })).status, 200);
  await until('the limit', async () => (await embed('hardy', { node: third })).status === 429);
});
