/** The scope, the limit and the bill of applications, by every route of one real node. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { DAY_MS } from '../../../src/base/time.ts';
import { bearer, OPERATOR } from '../../access/setup.ts';
import { run } from '../../cli/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { json, say, startModel } from '../../support/model/index.ts';
import { call, ClusterProcesses } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';

const toMidnightMs = DAY_MS - (Date.now() % DAY_MS);
if (toMidnightMs < 60_000) await sleep(toMidnightMs);

const model = await startModel();
const directory = newDirectory();
const env = {
  FASTPACA_APPS_FILE: join(directory, 'apps.json'),
  FASTPACA_UPSTREAM_URL: model.url,
  FASTPACA_TENANT_LIMITS: 'team.max_usd_per_day=0.9',
};
const APPS = {
  '*': { scope: 'all', ttl_seconds: 9000, max_usd_per_day: 1 },
  shop: { ttl_seconds: 3000 },
  apart: { scope: 'url' },
  lasting: { ttl_seconds: null },
  silent: { max_usd_per_day: 0.05 },
  tooled: { max_usd_per_day: 0.05 },
};
await writeFile(env.FASTPACA_APPS_FILE, JSON.stringify(APPS));
const cluster = await ClusterProcesses.create(1, { FASTPACA_API_KEY: OPERATOR });
after(() => cluster.stop());
const node = cluster.node(0);
node.start(env);
await cluster.ready();

const send = (method: string, path: string, body?: object, headers = {}) =>
  call(`${node.url}/v1${path}`, method, body, { ...bearer(OPERATOR), ...headers });
const ttlOf = async (id: unknown) => (await send('GET', `/contexts/${id}`)).json['ttl_seconds'];

async function listed(app: string) {
  const { apps } = (await send('GET', '/apps')).json as { apps: { name: string }[] };
  return apps.find(({ name }) => name === app);
}

async function chat(base: string, { cost = 0, stream = false } = {}): Promise<number> {
  model.next.splice(0, 1, (seen) => say(seen, 'A', { usage: { cost } }));
  const body = { model: 'gpt-4o', stream, messages: [user(`Q${model.seen.length}`)] };
  return (await send('POST', `${base}/chat/completions`, body)).status;
}

async function embed(app: string, cost: number): Promise<number> {
  model.next.splice(0, 1, (seen) => json(seen, { data: [], usage: { prompt_tokens: 1, cost } }));
  return (await send('POST', `/apps/${app}/embeddings`, { model: 'e', input: 'Q' })).status;
}

/** The model reports no usage. At gpt-4o, the prompt costs about $0.03. */
async function askSilent(app: string, fields: object, headers = {}): Promise<number> {
  const choices = [
    { index: 0, message: { role: 'assistant', content: 'A' }, finish_reason: 'stop' },
  ];
  model.next.splice(0, 1, (seen) => json(seen, { choices, output: [] }));
  const text = `${model.seen.length}${' the'.repeat(12_000)}`;
  const [path, body] =
    'store' in fields
      ? ['responses', { input: text }]
      : ['chat/completions', { messages: [user(text)] }];
  return (
    await send('POST', `/apps/${app}/${path}`, { model: 'gpt-4o', ...body, ...fields }, headers)
  ).status;
}

async function restart(): Promise<void> {
  await node.kill('SIGTERM');
  node.start(env);
  await cluster.ready();
}

const cli = (...args: string[]) =>
  run(args, { FASTPACA_URL: node.url, FASTPACA_API_KEY: OPERATOR });

test('every route gives a conversation the retention of its application, or of *', async () => {
  const ofShop = { metadata: { app: 'shop' } };
  const large = user('word '.repeat(5000));
  await send('POST', '/contexts/appended/messages', { create: ofShop, message: large });
  await send('POST', '/contexts/bare/messages', { create: true, message: user('Q') });
  await send('POST', '/contexts/reported/usage', { create: ofShop, version: 0, input_tokens: 1 });
  await send('PUT', '/contexts/put', ofShop);
  await send('PUT', '/contexts/own', { ...ofShop, ttl_seconds: 5000 });
  await send('PUT', '/contexts/patched', {});
  for (const id of ['patched', 'own']) await send('PATCH', `/contexts/${id}/metadata`, ofShop);
  await send('POST', '/contexts/bare/fork', { id: 'fork', ...ofShop });
  await chat('/contexts/asked');
  await chat('/contexts/put');
  const expected = {
    appended: 3000,
    bare: 9000,
    reported: 3000,
    put: 3000,
    own: 5000,
    patched: 3000,
    fork: 3000,
    asked: 9000,
  };
  for (const [id, ttl] of Object.entries(expected)) assert.equal(await ttlOf(id), ttl, id);
  for (const [base, ttl] of [
    ['', 9000],
    ['/apps/lasting', null],
  ] as const) {
    assert.equal(await ttlOf((await send('POST', `${base}/conversations`, {})).json['id']), ttl);
  }
  assert.partialDeepStrictEqual(await listed('shop'), { uncovered: 1, settings: { scope: 'all' } });
});

test('an import keeps only a marked conversation forever', async () => {
  const file = join(directory, 'chats.jsonl');
  const record = {
    ttl_seconds: null,
    messages: [{ role: 'user', parts: [{ type: 'text', text: 'Q' }] }],
  };
  const records = [
    { id: 'imported', ...record },
    { id: 'kept', kept_forever: true, ...record },
  ];
  await writeFile(file, records.map((each) => JSON.stringify(each)).join('\n'));
  assert.equal((await cli('import', file)).code, 0);
  assert.deepEqual([await ttlOf('imported'), await ttlOf('kept')], [9000, null]);
});

test('the scope url leaves other conversations uncovered', async () => {
  await chat('/apps/apart');
  for (const id of ['a', 'b']) await send('PUT', `/contexts/${id}`, { metadata: { app: 'apart' } });
  assert.partialDeepStrictEqual(await listed('apart'), { contexts: 3, uncovered: 2 });
  await send('DELETE', '/contexts/a?purge=true');
  assert.partialDeepStrictEqual(await listed('apart'), { uncovered: 1, unpriced_models: [] });
});

test('the call that reaches the limit is the last, and the row of the bill has them all', async () => {
  await send('PUT', '/contexts/looping', { metadata: { app: 'loop' } });
  const cost = 0.25;
  const statuses = [
    await chat('/apps/loop', { cost }),
    await embed('loop', cost),
    await chat('/contexts/looping', { cost }),
    await chat('/apps/loop', { cost, stream: true }),
    await embed('loop', cost),
    await chat('/contexts/looping', { cost }),
  ];
  assert.deepEqual(statuses, [200, 200, 200, 200, 429, 429]);
  await send('DELETE', '/contexts/looping?purge=true');
  const row = { key: 'loop', calls: 4, usd: 1 };
  for (const filter of ['', '&metadata.app=loop']) {
    const bill = (await send('GET', `/costs?by=metadata.app${filter}`)).json;
    assert.partialDeepStrictEqual(bill, { rows: [row], without_context: { calls: 0 } });
  }
  const { text } = await call(`${node.url}/metrics`, 'GET', undefined, bearer(OPERATOR));
  assert.match(text, /^fastpaca_app_usd_total\{app="loop"\} 1$/m);
});

test('under a limit, a model without a price is named in any tenant', async () => {
  assert.equal((await cli('doctor')).out.includes('daily limit'), false);
  assert.equal(await askSilent('bot', { model: 'prod-eu' }, { 'fastpaca-tenant': 'acme' }), 200);
  const { code, out } = await cli('doctor');
  assert.match(out, /limit of bot in the tenant acme counts its calls of prod-eu/);
  assert.equal(code, 1);
  const { text } = await call(`${node.url}/metrics`, 'GET', undefined, bearer(OPERATOR));
  assert.match(text, /^fastpaca_limit_unpriced_calls_total 1$/m);
});

test('calls without usage count by their tokens', async () => {
  assert.deepEqual(
    [await askSilent('silent', {}), await askSilent('silent', { store: false })],
    [200, 200],
  );
  assert.equal(await askSilent('silent', {}), 429);
  const total = { input_tokens: 0, priced_usd: 0, unmeasured_calls: 2 };
  assert.partialDeepStrictEqual(await listed('silent'), { total });
});

test("a tenant's limit sums all its base URLs, also after a restart", async () => {
  const team = { 'fastpaca-tenant': 'team' };
  /** Each call counts $0.15, at the cautious price. */
  async function ask(base: string, headers: object = team, path = '/chat/completions') {
    const usage = { prompt_tokens: 10_000, completion_tokens: 0, total_tokens: 10_000 };
    const choices = [{ message: { role: 'assistant', content: 'A' }, finish_reason: 'stop' }];
    model.next.splice(0, 1, (seen) => json(seen, { choices, usage }));
    const body = { model: 'new-model', messages: [user(`Q${model.seen.length}`)] };
    return send('POST', base + path, body, headers);
  }
  const bases = ['/apps/one', '/apps/two', '/contexts/own', ''];
  for (const base of bases) assert.equal((await ask(base)).status, 200, base);
  assert.equal((await ask('', team, '/embeddings')).status, 200);
  // Updates the kept sums, which then lag behind the erasure.
  const { total } = (await send('GET', '/costs', undefined, team)).json;
  assert.partialDeepStrictEqual(total, { usd: null, priced_usd: 0, unpriced_calls: 3 });
  await send('DELETE', '/contexts/own?purge=true', undefined, team);
  await restart();
  assert.equal((await ask('/contexts/last')).status, 200);
  for (const when of ['at once', 'after a restart']) {
    if (when === 'after a restart') await restart();
    for (const base of [...bases, '/apps/new']) {
      const { status, text } = await ask(base);
      assert.equal(status, 429, `${base} ${when}`);
      assert.match(text, /The tenant team has reached.*new-model.*FASTPACA_PRICES_FILE/);
    }
  }
  assert.equal((await ask('', { 'fastpaca-tenant': 'other' })).status, 200);
  assert.match((await cli('doctor')).out, /limit of the tenant team counts its calls of new-model/);
});

test('calls without usage still count after those restarts', async () => {
  assert.equal(await askSilent('silent', {}), 429);
});

test('a forwarded stream keeps the counts that its last event repeats as zeros', async () => {
  const usages = [
    { prompt_tokens: 900, completion_tokens: 0 },
    { prompt_tokens: 0, completion_tokens: 7 },
  ];
  model.next.splice(0, 1, ({ out }) => {
    out.writeHead(200, { 'content-type': 'text/event-stream' });
    out.end(usages.map((usage) => `data: ${JSON.stringify({ usage })}\n\n`).join(''));
  });
  await send('POST', '/apps/zeros/completions', { model: 'gpt-4o', prompt: 'Q', stream: true });
  const total = { input_tokens: 900, output_tokens: 7 };
  assert.partialDeepStrictEqual(await listed('zeros'), { total });
});

test('the tools of a call without usage count too', async () => {
  const tools = [{ type: 'function', function: { name: 'f', description: ' the'.repeat(12_000) } }];
  const ask = (text: string) => askSilent('tooled', { tools, messages: [user(text)] });
  assert.deepEqual([await ask('One'), await ask('Two'), await ask('Three')], [200, 200, 429]);
});
