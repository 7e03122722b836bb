/** The settings of applications on a real node, while their file changes. */
import assert from 'node:assert/strict';
import { renameSync, writeFileSync } from 'node:fs';
import { request as httpRequest } from 'node:http';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { ContextInfo } from '../../../src/service/index.ts';
import { bearer, keyOf, keysJson, OPERATOR } from '../../access/setup.ts';
import { outputOf, run } from '../../cli/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { serve } from '../../support/http-server.ts';
import { say, serveModel, startModel, type Seen } from '../../support/model/index.ts';
import { call, startCluster, until } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';

const [hosted, local] = [await startModel(), await startModel()];
const file = join(newDirectory(), 'apps.json');
writeFileSync(file, '{}');
writeFileSync(`${file}.keys`, keysJson({ app: { rights: ['read', 'append', 'generate'] } }));
const cluster = await startCluster(1, {
  FASTPACA_APPS_FILE: file,
  FASTPACA_KEYS_FILE: `${file}.keys`,
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_LOG_LEVEL: 'info',
  FASTPACA_SUMMARY_MODEL: 'hosted-mini',
  FASTPACA_UPSTREAM_URL: hosted.url,
  FASTPACA_UPSTREAM_KEY: 'hosted-key',
  LOCAL_KEY: 'local-key',
});
const node = cluster.node(0);
const SUMMARY = { strategy: 'summary' };
const upstream = { url: local.url, key_env: 'LOCAL_KEY' };

const operate = async (path: string, method = 'GET', body?: object) =>
  (await call(`${node.url}/v1${path}`, method, body, bearer(OPERATOR))).json;
const post = (path: string, body: object, headers = {}) =>
  call(`${node.url}/v1${path}`, 'POST', body, { ...bearer(keyOf('app')), ...headers });

function replaceFile(apps: object): void {
  writeFileSync(`${file}.new`, JSON.stringify(apps));
  renameSync(`${file}.new`, file);
}

let saves = 0;

/** An added entry shows that the file is read. The log would delay a repeated line by 10 s. */
async function save(apps: object): Promise<void> {
  const name = `save-${++saves}`;
  replaceFile({ ...apps, [name]: {} });
  await until('the file is read', async () =>
    JSON.stringify(await operate('/apps')).includes(name),
  );
}

async function create(app: string): Promise<string> {
  return String((await post(`/apps/${app}/conversations`, {})).json['id']);
}

async function ask(app: string, conversation: string): Promise<void> {
  const answer = await post(`/apps/${app}/responses`, {
    model: 'gpt-4o',
    input: 'Hi',
    conversation,
  });
  assert.equal(answer.status, 200, answer.text);
}

async function settingsOf(id: string) {
  const { ttl_seconds, policy } = await operate(`/contexts/${id}`);
  return [ttl_seconds, (policy as typeof SUMMARY).strategy];
}

async function contextsOf(app: string): Promise<string[]> {
  const { contexts } = await operate(`/contexts?metadata.app=${app}`);
  return (contexts as { id: string }[]).map(({ id }) => id);
}

test('a conversation follows the file at its next call, unless it has its own value', async () => {
  const [older, own] = [await create('shop'), await create('shop')];
  await ask('shop', older);
  await operate(`/contexts/${own}`, 'PUT', { ttl_seconds: 77, policy: { strategy: 'manual' } });
  await save({ shop: { ttl_seconds: 900, policy: SUMMARY } });
  assert.deepEqual(await settingsOf(older), [null, 'last_n']);
  const held = await create('shop');
  assert.deepEqual(await settingsOf(held), [900, 'summary']);
  await operate(`/contexts/${held}`, 'PUT', { ttl_seconds: null });
  const afterCalls = async () => {
    for (const id of [older, own, held]) await ask('shop', id);
    return (await Promise.all([older, own, held].map(settingsOf))).flat();
  };
  assert.deepEqual(await afterCalls(), [900, 'summary', 77, 'manual', null, 'summary']);
  const info = (await operate(`/contexts/${held}`)) as unknown as ContextInfo;
  assert.ok(info.token_budget > 8000, 'its budget follows the model');
  await save({ shop: { ttl_seconds: 800 } });
  assert.deepEqual(await afterCalls(), [800, 'last_n', 77, 'manual', null, 'last_n']);
  await save({});
  assert.deepEqual(await afterCalls(), [null, 'last_n', 77, 'manual', null, 'last_n']);
});

test('a chat that is older than its entry can be kept for ever', async () => {
  const id = await create('early');
  await ask('early', id);
  await operate(`/contexts/${id}`, 'PUT', { ttl_seconds: null });
  await save({ early: { ttl_seconds: 900, policy: SUMMARY } });
  await ask('early', id);
  assert.deepEqual(await settingsOf(id), [null, 'summary']);
});

test('only a key that may write exempts the chat that it creates', async () => {
  await save({ strict: { ttl_seconds: 900 } });
  const body = { metadata: { app: 'strict' }, ttl_seconds: null };
  for (const [id, key, ttl] of [
    ['by-operator', OPERATOR, null],
    ['by-app', keyOf('app'), 900],
  ] as const) {
    const { status } = await call(`${node.url}/v1/contexts/${id}`, 'PUT', body, bearer(key));
    assert.equal(status, 201);
    await ask('strict', id);
    assert.deepEqual(await settingsOf(id), [ttl, 'last_n'], id);
  }
});

test('a chat that is kept for ever stays so through export and import', async () => {
  const [kept, other] = [await create('moved'), await create('moved')];
  for (const id of [kept, other]) await ask('moved', id);
  await operate(`/contexts/${kept}`, 'PUT', { ttl_seconds: null });
  const env = { FASTPACA_URL: node.url, FASTPACA_API_KEY: OPERATOR };
  const lines = outputOf(await run(['export', kept, other], env));
  const previewed = outputOf(await run(['import', '-', '--dry-run', '--json'], env, lines));
  outputOf(await run(['import', '-', '--prefix', 'copy-'], env, previewed));
  await save({ moved: { ttl_seconds: 900 } });
  for (const id of [kept, other]) await ask('moved', `copy-${id}`);
  assert.deepEqual(await settingsOf(`copy-${kept}`), [null, 'last_n']);
  assert.deepEqual(await settingsOf(`copy-${other}`), [900, 'last_n']);
  await operate(`/contexts/copy-${kept}`, 'PUT', { ttl_seconds: 77 });
  outputOf(await run(['import', '-', '--prefix', 'copy-'], env, lines));
  assert.deepEqual(await settingsOf(`copy-${kept}`), [77, 'last_n']);
});

test('an import that ends after its first messages has already exempted their chat', async (t) => {
  let hasAppended = false;
  const proxy = await serve(t, (request, response) => {
    if (hasAppended) return void response.writeHead(403).end();
    const { method, url = '', headers } = request;
    const passed = request.pipe(httpRequest(node.url + url, { method, headers }));
    passed.on('response', (answer) => {
      // Not before the answer: the client repeats a request that is slow.
      hasAppended ||= method === 'POST' && url.endsWith('/messages');
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
    });
  });
  const dates = { created_at: '2024-01-01T00:00:00.000Z', updated_at: '2024-02-01T00:00:00.000Z' };
  const chat = { id: 'halted', metadata: { app: 'halted' }, kept_forever: true, ...dates };
  const messages = Array.from({ length: 1500 }, (_, i) => user(`Q${i}`));
  const env = { FASTPACA_URL: proxy, FASTPACA_API_KEY: OPERATOR };
  const { code } = await run(['import', '-'], env, JSON.stringify({ ...chat, messages }));
  assert.notEqual(code, 0);
  assert.partialDeepStrictEqual(await operate('/contexts/halted'), dates);
  await save({ halted: { ttl_seconds: 900 } });
  await ask('halted', 'halted');
  assert.deepEqual(await settingsOf('halted'), [null, 'last_n']);
});

test('an import that ends as soon as it has created a chat has already exempted it', async (t) => {
  let hasCreated = false;
  const proxy = await serve(t, (request, response) => {
    if (hasCreated) return void response.writeHead(403).end();
    const { method, url = '', headers } = request;
    const passed = request.pipe(httpRequest(node.url + url, { method, headers }));
    passed.on('response', (answer) => {
      hasCreated ||= method === 'PUT' && answer.statusCode === 201;
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
    });
  });
  const env = { FASTPACA_URL: proxy, FASTPACA_API_KEY: OPERATOR };
  await save({ early: { ttl_seconds: 900, policy: SUMMARY }, '*': { ttl_seconds: 900 } });
  const policy = { strategy: 'last_n', config: { limit: 400, target_ratio: 0.5, pin: true } };
  for (const [id, metadata] of Object.entries({ early: { app: 'early' }, unlabelled: {} })) {
    hasCreated = false;
    const chat = {
      id,
      metadata,
      token_budget: 8000,
      trigger_ratio: 0.7,
      policy,
      kept_forever: true,
    };
    const line = JSON.stringify({ ...chat, messages: [user('Q')] });
    assert.notEqual((await run(['import', '-'], env, line)).code, 0);
    await ask('early', id);
    assert.deepEqual(await settingsOf(id), [null, 'summary'], id);
  }
});

test('a PUT holds against the turn that applies a changed file', async () => {
  await save({ raced: { ttl_seconds: 900 } });
  const id = await create('raced');
  // A turn asks a new server for its models after it has read the context.
  const server = await serveModel(async (seen) => {
    if (seen.url.endsWith('/responses')) return say(seen, 'Hello');
    await operate(`/contexts/${id}`, 'PUT', { ttl_seconds: null });
    seen.out.end('{"data":[]}');
  });
  after(() => server.close());
  await save({ raced: { ttl_seconds: 800, upstream: { url: server.url } } });
  await ask('raced', id);
  assert.deepEqual(await settingsOf(id), [null, 'last_n']);
});

test("a file that lacks a chat's server does not open the chat to other URLs", async () => {
  await save({ secret: { upstream } });
  const conversation = await create('secret');
  await save({});
  const refused = await post('/responses', { model: 'gpt-4o', input: 'Hi', conversation });
  assert.match(refused.text, /Continue it at \/v1\/apps\/secret/);
});

test('chains, forks and side requests get the settings, and headers go before them', async () => {
  await save({ '*': { ttl_seconds: 900, policy: { ...SUMMARY, config: { recall_tokens: 800 } } } });
  const body = { model: 'gpt-4o', input: 'Hi' };
  const { id } = (await post('/apps/all/responses', body, { 'fastpaca-budget': '700' })).json;
  for (const input of ['One', 'Two'])
    await post('/apps/all/responses', { ...body, input, previous_response_id: id });
  const all = await contextsOf('all');
  assert.equal(all.length, 2);
  await post('/apps/aside/responses', body, { 'fastpaca-task': 'title' });
  for (const each of [...all, ...(await contextsOf('aside'))])
    assert.deepEqual(await settingsOf(each), [900, 'summary']);
  await post('/apps/header/responses', body, { 'fastpaca-policy': 'last_n' });
  assert.deepEqual(await settingsOf(String(await contextsOf('header'))), [900, 'last_n']);
});

test("an application's calls and summaries reach only its own server, with its key", async () => {
  await save({ coder: { upstream, policy: SUMMARY, token_budget: 1000 } });
  hosted.seen.length = 0;
  const messages: object[] = [];
  local.next.push(
    ...Array.from({ length: 999 }, (_, i) => (seen: Seen) => {
      const isTurn = seen.body['seed'] === 1;
      say(
        seen,
        isTurn ? `Answer ${i}` : 'The gist is that the user counts many things. '.repeat(6),
      );
    }),
  );
  await until('a request has the summary', async () => {
    messages.push(user(`Question ${messages.length}. ${'Count this. '.repeat(60)}`));
    const { json } = await post('/apps/coder/chat/completions', {
      model: 'gpt-4o',
      seed: 1,
      messages,
    });
    messages.push(...(json['choices'] as { message: object }[]).map(({ message }) => message));
    return local.seen.some(({ body, text }) => body['seed'] === 1 && text.includes('The gist'));
  });
  const [id] = await contextsOf('coder');
  await operate(`/contexts/${id}`, 'PUT', { metadata: {} });
  for (const base of ['', '/apps/other']) {
    const refused = await post(`${base}/responses`, {
      model: 'gpt-4o',
      input: 'Hi',
      conversation: id,
    });
    assert.match(refused.text, /Continue it at \/v1\/apps\/coder/);
  }
  for (const path of ['/embeddings', '/v1/messages']) {
    await post(`/apps/coder${path}`, { model: 'gpt-4o', messages: [user('Hi')] });
    assert.ok(local.seen.some((seen) => seen.path.endsWith(path)));
  }
  const used = local.seen.map(({ headers, body }) => `${headers.authorization} ${body['model']}`);
  assert.deepEqual([...new Set(used)], ['Bearer local-key gpt-4o']);
  assert.equal(hosted.seen.length, 0);
});

test('a new upstream ends no call, and a wrong file leaves it in force', async () => {
  const first = await startModel();
  await save({ moved: { upstream: { url: first.url } } });
  first.next.push(async (seen) => {
    await save({ moved: { upstream: { url: 'echo' } } });
    say(seen, 'Late');
  });
  await ask('moved', await create('moved'));
  assert.equal(first.seen[0]?.headers.authorization, undefined);
  replaceFile({ moved: { upstream: 7 } });
  await until('the refusal', async () => /apps_loaded.*apps_refused/s.test(await node.log()));
  const { apps, apps_problem } = await operate('/cluster/upstream');
  assert.match(JSON.stringify(apps), /"moved".*echo answers/);
  assert.match(JSON.stringify(await operate('/apps')), /"origin":"echo"/);
  assert.match(String(apps_problem), /"moved": upstream must be/);
  assert.match((await call(`${node.url}/metrics`)).text, /^fastpaca_apps_stale 1$/m);
});

test("a node without an upstream serves an application's", async () => {
  await save({ coder: { upstream: { url: 'echo' } } });
  const { url } = (await startCluster(1, { FASTPACA_APPS_FILE: file })).node(0);
  assert.equal((await call(`${url}/v1/apps/coder/models`)).status, 200);
  assert.match((await call(`${url}/v1/apps/other/models`)).text, /FASTPACA_UPSTREAM_URL/);
});
