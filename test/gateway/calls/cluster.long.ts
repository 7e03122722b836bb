/** The gateway on three real nodes: upgrades, stops, tenants, and the records of its calls. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { request } from 'node:http';
import { join } from 'node:path';
import { text as bodyOf } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import OpenAI from 'openai';
import { bearer, keyOf, keysJson, OPERATOR, type Ask } from '../../access/setup.ts';
import { newDirectory } from '../../storage/stores.ts';
import { serve } from '../../support/http-server.ts';
import { delta, endChat, json, say, startModel, type Seen } from '../../support/model/index.ts';
import { call, ClusterProcesses, until, type NodeProcess } from '../../support/processes.ts';
import { PREVIOUS_RELEASE, releasedServer } from '../../support/released.ts';
import { textsOf, UPSTREAM_KEY, user } from './setup.ts';

const URL_KEY = 'the-key-in-the-url';
/** Beyond the time that a stopping node gives other requests. */
const SLOW_ANSWER_MS = 7000;
const RETRY = { 'x-stainless-retry-count': '1' };
const model = await startModel();
let traces = '';
const collector = await serve(null, async (spans, out) => {
  const text = await bodyOf(spans);
  traces += text;
  out.end('{}');
});

const rights = ['generate', 'read', 'write'];
const keysFile = join(newDirectory(), 'keys.json');
const keys = Object.fromEntries(['a', 'b', 'few'].map((tenant) => [tenant, { tenant, rights }]));
await writeFile(keysFile, keysJson(keys));
const cluster = await ClusterProcesses.create(3, { FASTPACA_API_KEY: OPERATOR });
after(() => cluster.stop());
const env = {
  FASTPACA_KEYS_FILE: keysFile,
  FASTPACA_TENANT_LIMITS: 'few.contexts=1',
  FASTPACA_UPSTREAM_URL: `${model.url}?key=${URL_KEY}`,
  FASTPACA_UPSTREAM_KEY: UPSTREAM_KEY,
  FASTPACA_AUDIT: 'file',
  FASTPACA_LOG_LEVEL: 'trace',
  OTEL_EXPORTER_OTLP_ENDPOINT: collector,
  OTEL_BSP_SCHEDULE_DELAY: '100',
};
const [first, second, third] = [cluster.node(0), cluster.node(1), cluster.node(2)];
first.start(env);
second.start(env);
third.start(env, releasedServer(PREVIOUS_RELEASE));
await cluster.ready();

const as =
  (credential: string, node = first): Ask =>
  (method, path, body, headers) =>
    call(`${node.url}/v1${path}`, method, body, { ...bearer(credential), ...headers });
const [a, b] = [as(keyOf('a')), as(keyOf('b'))];
const question = (text: string, more = {}) => ({
  model: 'gpt-4o',
  messages: [user(text)],
  ...more,
});
const chat = (node: NodeProcess, id: string, body: object, headers = {}) =>
  as(OPERATOR, node)('POST', `/contexts/${id}/chat/completions`, body, headers);
const respond = (ask: Ask, more = {}) =>
  ask('POST', '/responses', { model: 'gpt-4o', input: 'Q', ...more });
const operator = as(OPERATOR, second);

async function stored(id: string, ask = operator): Promise<string[]> {
  const { json: page } = await ask('GET', `/contexts/${encodeURIComponent(id)}/messages`);
  const messages = page['messages'] as { parts: object[] }[];
  return textsOf(messages.map(({ parts }) => ({ content: parts })));
}

/** The next call of the model, which gets no answer yet. */
const nextCall = () => new Promise<Seen>((resolve) => model.next.push(resolve));

async function records(id: string): Promise<Record<string, unknown>[]> {
  return (await operator('GET', `/contexts/${id}/costs`)).json['calls'] as Record<
    string,
    unknown
  >[];
}

test('beside a node of the previous release, turns are stored and billed, also across the upgrade', async () => {
  const system = { role: 'system', content: 'S' };
  const says = (text: string) => model.next.push((seen) => say(seen, text));
  const turn = (node: NodeProcess, messages: object[], headers = {}) =>
    chat(node, 'mixed', { model: 'gpt-4o', stream: true, messages }, headers);
  for (const [i, node] of cluster.nodes.entries()) {
    says(`A${i}`);
    await turn(node, [user(`Q${i}`)]);
  }
  model.next.push((seen) => json(seen, {}, 400));
  assert.equal((await turn(first, [system, user('Refused')])).status, 400);
  says('A3');
  await turn(second, [{ ...system, content: 'T' }, user('Q3')]);
  assert.match((await turn(first, [{ ...system, content: 'T' }, user('Q3')], RETRY)).text, /A3/);
  says('A title');
  await turn(first, [user('Name it')], { 'fastpaca-task': 'title' });
  await until('the bills', async () => (await records('mixed')).length === 5);
  assert.ok((await records('mixed')).every(({ status }) => status === 'completed'));

  const held = nextCall();
  const across = turn(first, [user('Q4')]);
  const seen = await held;
  await third.restart('SIGTERM', env);
  say(seen, 'A4');
  assert.match((await across).text, /\[DONE\]/);
  const turns = [0, 1, 2, 3, 4].flatMap((i) => [`Q${i}`, `A${i}`]);
  assert.deepEqual([await stored('mixed'), (await records('mixed')).length], [['T', ...turns], 6]);
});

test('a follower on another node gets each chunk as it comes, and all of an answer that ends at once', async () => {
  const held = nextCall();
  const answer = chat(first, 'followed', question('Q', { stream: true }));
  const seen = await held;
  const following = await fetch(`${second.url}/v1/contexts/followed/drafts/latest/stream`, {
    headers: bearer(OPERATOR),
  });
  let shown = '';
  const read = (async () => {
    for await (const bytes of following.body ?? []) shown += Buffer.from(bytes);
  })();
  for (let i = 0; i < 3; i++) {
    delta(seen, { content: `word${i} ` });
    await until('the chunk', () => shown.includes(`word${i} `));
  }
  delta(seen, { content: 'last' });
  endChat(seen);
  await Promise.all([answer, read]);
  assert.match(shown, /last.*\[DONE\]/s);
});

test("a call's node hears of a follower on another node, and keeps even a draft without chunks for it", async () => {
  const held = nextCall();
  const answer = chat(first, 'awaited', question('Q'));
  const seen = await held;
  const listing = async () => (await operator('GET', '/contexts/awaited/drafts')).text;
  const opened = await listing();
  const following = await fetch(`${second.url}/v1/contexts/awaited/drafts/latest/stream`, {
    headers: bearer(OPERATOR),
  });
  await until('a write to the draft', async () => (await listing()) !== opened);
  say(seen, 'A');
  await answer;
  assert.match(await following.text(), /\[DONE\]/);
});

test('without the right generate, nobody chooses the model that writes the summaries', async () => {
  await a('PUT', '/contexts/summarised', { model: 'small', policy: { strategy: 'summary' } });
  const limited = { contexts: ['summarised', 'plain'], rights: ['read', 'write'] };
  const page = as(String((await a('POST', '/tokens', limited)).json['token']));
  const answers = [
    await page('PUT', '/contexts/summarised', { model: 'gpt-5-pro' }),
    await page('PUT', '/contexts/summarised', { model: null }),
    await page('PUT', '/contexts/summarised', { model: 'small', token_budget: 9000 }),
    await page('PUT', '/contexts/plain', { model: 'gpt-5-pro' }),
    await a('PUT', '/contexts/summarised', { model: 'gpt-4o' }),
  ];
  assert.equal(answers.map(({ status }) => status).join(), '403,403,200,201,200');
});

test('turns on different nodes never interleave', async () => {
  const turns = cluster.nodes.flatMap((node) => [node, node]);
  const echo = (seen: Seen) => say(seen, `${textsOf(seen.body['messages']).at(-1)} answered`);
  model.next.push(...turns.map(() => echo));
  const answers = await Promise.all(
    turns.map((node, i) => chat(node, 'turns', question(`Q${i}`, { stream: i % 2 === 0 }))),
  );
  for (const { status, text } of answers) assert.equal(status, 200, text);
  const texts = await stored('turns');
  const questions = texts.filter((_, i) => i % 2 === 0);
  assert.deepEqual(questions.toSorted(), ['Q0', 'Q1', 'Q2', 'Q3', 'Q4', 'Q5']);
  assert.deepEqual(
    texts,
    questions.flatMap((text) => [text, `${text} answered`]),
  );
  assert.deepEqual(textsOf(model.seen.at(-1)?.body['messages']), texts.slice(0, -1));
});

test("responses, conversations and forks stay within a tenant and a token's contexts", async () => {
  const { json: made } = await a('POST', '/contexts/ada%2Fchat/responses', { input: 'Secret' });
  const id = String(made['id']);
  const tokenFor = async (prefix: string) =>
    as(String((await a('POST', '/tokens', { contexts: [prefix], rights })).json['token']));
  const [ada, bob] = [await tokenFor('ada/*'), await tokenFor('bob/*')];
  const statuses = async (ask: Ask) =>
    [
      await ask('GET', `/responses/${id}`),
      await ask('GET', `/responses/${id}/input_items`),
      await ask('DELETE', `/responses/${id}`),
      await respond(ask, { previous_response_id: id }),
    ].map(({ status }) => status);
  const calls = model.seen.length;
  assert.deepEqual(await statuses(bob), [403, 403, 403, 403]);
  assert.deepEqual(await statuses(b), [404, 404, 404, 404]);
  assert.equal((await respond(bob, { conversation: 'ada/chat' })).status, 403);
  assert.equal((await respond(b, { conversation: 'ada/chat' })).status, 404);
  const named = { 'fastpaca-context': 'ada/chat' };
  assert.equal((await bob('POST', '/chat/completions', question('Q'), named)).status, 403);
  const inOwn = await bob('POST', '/contexts/bob%2Fchat/responses', { previous_response_id: id });
  assert.equal(inOwn.status, 404);
  assert.equal(model.seen.length, calls);

  assert.equal((await b('POST', '/chat/completions', question('Own'), named)).status, 200);
  assert.deepEqual(textsOf(model.seen.at(-1)?.body['messages']), ['Own']);
  assert.deepEqual(await statuses(b), [404, 404, 404, 404]);

  await respond(ada, { previous_response_id: id });
  const { headers } = await respond(ada, { previous_response_id: id, input: 'Other' });
  const fork = headers.get('fastpaca-context') ?? '';
  assert.match(fork, /^ada\/resp_/);
  assert.equal((await stored(fork, ada))[0], 'Secret');
  assert.equal((await b('GET', `/contexts/${encodeURIComponent(fork)}`)).status, 404);
});

test('a tenant at its limit of contexts continues its conversation, and begins no other', async () => {
  const few = as(keyOf('few'));
  const previous_response_id = (await respond(few)).json['id'];
  const answers = [
    await respond(few, { previous_response_id }),
    await respond(few, { store: false }),
    await respond(few),
    await respond(few, { previous_response_id, input: 'A branch' }),
    await few('POST', '/contexts/other/chat/completions', question('Q')),
  ];
  assert.equal(answers.map(({ status }) => status).join(), '200,200,429,429,429');
});

test('a caller without write changes no stored message and no setting', async () => {
  const limited = { contexts: ['kept'], rights: ['generate', 'read', 'append'] };
  const page = as(String((await a('POST', '/tokens', limited)).json['token']));
  const turn = (messages: object[], headers = {}) =>
    page('POST', '/contexts/kept/chat/completions', { model: 'small', messages }, headers);
  const [system, answer] = [
    { role: 'system', content: 'S' },
    { role: 'assistant', content: 'A' },
  ];
  const messages = [system, user('Q'), answer, user('Q2'), { ...answer, content: 'A2' }];
  await a('POST', '/contexts/kept/messages', { messages, create: { token_budget: 9000 } });
  for (const changed of [
    [{ ...system, content: 'Other' }, user('Q3')],
    [system, user('Q'), answer, user('Edited')],
  ])
    assert.equal((await turn(changed)).status, 403);
  const another = [user('Another'), { ...answer, content: 'history' }, user('Q3')];
  assert.equal((await turn(another, { 'fastpaca-history': 'whole' })).status, 403);

  const tooLong = (seen: Seen) => json(seen, { error: 'maximum context length is 4000' }, 400);
  model.next.push(tooLong);
  await turn([user('Long')], { 'fastpaca-budget': '500', 'fastpaca-policy': 'skip_parts' });
  const { json: info } = await a('GET', '/contexts/kept');
  assert.deepEqual([info['token_budget'], info['model'] ?? null], [9000, null]);
  assert.match(JSON.stringify(info['policy']), /last_n/);

  // A refused question is not taken back together with what another caller has appended.
  const held = nextCall();
  const refused = turn([user('Bad')]);
  const seen = await held;
  await a('POST', '/contexts/kept/messages', { message: user('Meanwhile') });
  json(seen, { error: 'bad' }, 400);
  assert.equal((await refused).status, 400);
  assert.deepEqual(
    (await stored('kept', a)).filter((text) => /Bad|Meanwhile/.test(text)),
    ['Meanwhile'],
  );

  // Anybody who appends can write the metadata of an answer that broke off.
  await turn([user('Last')]);
  const before = await stored('kept', a);
  const { json: tail } = await a('GET', '/contexts/kept/tail?limit=1');
  const [{ metadata }] = tail['messages'] as [{ metadata: { fastpaca_answer: object } }];
  const fastpaca_answer = { ...metadata.fastpaca_answer, isComplete: false, count: 5 };
  const message = { ...answer, metadata: { fastpaca_answer } };
  await page('POST', '/contexts/kept/messages', { message });
  assert.equal((await turn([user('Last')], { 'x-stainless-retry-count': '1' })).status, 403);
  assert.deepEqual(await stored('kept', a), [...before, 'A']);
});

test("a page with a token sends and reads the gateway's headers", async () => {
  const origin = 'https://app.example';
  const asked = 'authorization,fastpaca-budget,fastpaca-context,x-stainless-retry-count';
  const { headers: allowed } = await call(
    `${first.url}/v1/chat/completions`,
    'OPTIONS',
    undefined,
    {
      origin,
      'access-control-request-method': 'POST',
      'access-control-request-headers': asked,
    },
  );
  assert.equal(allowed.get('access-control-allow-headers'), asked);
  const page = as(String((await a('POST', '/tokens', { contexts: ['p'], rights })).json['token']));
  const { headers } = await page('POST', '/chat/completions', question('Q', { stream: true }), {
    origin,
    'fastpaca-context': 'p',
  });
  assert.equal(headers.get('access-control-allow-origin'), '*');
  assert.match(headers.get('access-control-expose-headers') ?? '', /-Context, Fastpaca-Version/);
});

test('a call has one audit line, one count and a span, and none of them has a key or a text', async () => {
  const ask = as(keyOf('b'), third);
  const shown: string[] = [];
  model.next.push((seen) =>
    json(seen, { error: `${seen.out.req.url} ${seen.headers.authorization}` }, 401),
  );
  for (const stream of [false, false, true]) {
    const body = question('Private words', { stream });
    shown.push((await ask('POST', '/chat/completions', body, { 'fastpaca-context': 'seen' })).text);
  }
  const previous_response_id = (await respond(ask)).json['id'];
  await respond(ask, { previous_response_id });
  const { headers } = await respond(ask, { previous_response_id, input: 'Private words' });

  const trail = await readFile(join(third.dir, 'audit.jsonl'), 'utf8');
  const lines = trail
    .split('\n')
    .flatMap((line) => (/"tenant":"b"/.test(line) ? JSON.parse(line) : []));
  const source = lines[3].context;
  assert.match(source, /^resp_/);
  assert.deepEqual(
    lines.map(({ what, context, status, details }) => [what, context, status, details?.to]),
    [
      ...[401, 200, 200].map((status) => [
        'createChatCompletionInContext',
        'seen',
        status,
        undefined,
      ]),
      ['createResponse', source, 200, undefined],
      ['createResponse', source, 200, undefined],
      ['createResponse', source, 200, headers.get('fastpaca-context')],
    ],
  );
  assert.ok(lines.every(({ details }) => details.model === 'gpt-4o'));
  const { text: metrics } = await call(`${third.url}/metrics`, 'GET', undefined, bearer(OPERATOR));
  const counts = metrics.matchAll(/^fastpaca_tenant_requests_total{tenant="b".*} (\d+)$/gm);
  assert.equal(
    [...counts].reduce((sum, [, count]) => sum + Number(count), 0),
    6,
  );
  assert.match(metrics, /^fastpaca_model_calls_total{model="gpt-4o",status="completed"} [1-9]/m);
  await until('the span', () => /POST \/v1\/contexts\/:id\/chat\/completions.*"seen"/.test(traces));
  const logs = await Promise.all(cluster.nodes.map((node) => node.log()));
  const costs = (await ask('GET', '/contexts/seen/costs')).text;
  assert.doesNotMatch(
    [...shown, trail, metrics, traces, costs, ...logs].join(),
    /the-key-|Private/,
  );
  for (const seen of model.seen) assert.equal(seen.headers.authorization, `Bearer ${UPSTREAM_KEY}`);
});

test('a stopping node lets its answer finish, and stores and bills it', async () => {
  const held = nextCall();
  const answer = chat(first, 'stopped', question('Q', { stream: true }));
  const seen = await held;
  delta(seen, { role: 'assistant', content: 'Before' });
  const exit = first.kill('SIGTERM');
  await sleep(SLOW_ANSWER_MS);
  await until('the closed port', async () => (await first.readiness()).status === 0);
  delta(seen, { content: ' and after' });
  endChat(seen);
  assert.match((await answer).text, /and after.*\[DONE\]/s);
  assert.deepEqual(await exit, { code: 0, signal: null });
  assert.deepEqual(await stored('stopped'), ['Q', 'Before and after']);
  assert.match((await operator('GET', '/contexts/stopped/costs')).text, /gateway-/);
  await first.startReady(env);
});

test('a node that wakes from a freeze stores no question that its program has given up', async () => {
  const ids = ['a', 'b', 'c', 'd'].map((name) => `frozen-${name}`);
  const turn = (id: string, text: string, headers = {}) =>
    until(id, async () => (await chat(second, id, question(text), headers)).status === 200);
  for (const id of ids) await turn(id, 'Hello');
  process.kill(first.pid, 'SIGSTOP');
  for (const id of ids) {
    const headers = { ...bearer(OPERATOR), 'content-type': 'application/json' };
    const url = `${first.url}/v1/contexts/${id}/chat/completions`;
    const stale = request(url, { method: 'POST', agent: false, headers });
    await once(stale.end(JSON.stringify(question('Book it'))), 'finish');
    stale.on('error', () => undefined).destroy();
    await turn(id, 'Book it', RETRY);
    await turn(id, 'Cancel it', RETRY);
  }
  const calls = model.seen.length;
  process.kill(first.pid, 'SIGCONT');
  for (const id of ids) {
    await until(id, async () => (await chat(first, id, question('Thanks'), RETRY)).status === 200);
    const questions = (await stored(id)).filter((_, i) => i % 2 === 0);
    assert.deepEqual(questions, ['Hello', 'Book it', 'Cancel it', 'Thanks']);
  }
  assert.equal(model.seen.length, calls + ids.length);
});

test('after a node is killed during an answer, each retry leaves one question and one answer', async () => {
  let node = first;
  const openai = new OpenAI({
    baseURL: `${first.url}/v1/contexts/by-package`,
    apiKey: OPERATOR,
    maxRetries: 5,
    // As a load balancer does.
    fetch: (url, init) => fetch(String(url).replace(first.url, node.url), init),
  });
  const waiting = nextCall();
  const completion = openai.chat.completions.create(question('Q'));
  await waiting;
  const streamed = question('Q', { stream: true });
  const retries = Object.entries({ 'by-key': { 'idempotency-key': 'k' }, 'by-repeat': {} });
  const broken = [];
  for (const [id, headers] of retries) {
    const held = nextCall();
    broken.push(assert.rejects(chat(first, id, streamed, headers)));
    delta(await held, { role: 'assistant', content: 'Half' });
    const drafts = async () => (await operator('GET', `/contexts/${id}/drafts`)).text;
    await until('the chunk', async () => /"offset":1/.test(await drafts()));
  }
  const unanswered = nextCall();
  broken.push(assert.rejects(chat(first, 'given-up', streamed)));
  await unanswered;
  model.next.push(...[1, 2, 3].map(() => (seen: Seen) => say(seen, 'Whole')));
  node = third;
  await first.kill('SIGKILL');
  await Promise.all(broken);
  const retried = retries.map(([id, headers]) =>
    until(id, async () => /\[DONE\]/.test((await chat(second, id, streamed, headers)).text)),
  );
  await Promise.all([completion, ...retried]);
  assert.equal((await completion).choices[0]?.message.content, 'Whole');
  for (const id of ['by-package', 'by-key', 'by-repeat'])
    assert.deepEqual(await stored(id), ['Q', 'Whole'], id);
  assert.deepEqual(
    (await records('by-key')).map(({ status }) => status),
    ['lost', 'completed'],
  );
  await until('the expiry', async () => (await records('given-up'))[0]?.['status'] === 'lost');
  // The dead node cannot count its four calls.
  const lost = /^fastpaca_model_calls_total{.*status="lost"} (\d+)$/gm;
  const scrapes = await Promise.all(
    [second, third].map((each) => call(`${each.url}/metrics`, 'GET', undefined, bearer(OPERATOR))),
  );
  const counts = scrapes.flatMap(({ text }) => [...text.matchAll(lost)].map(([, n]) => Number(n)));
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    4,
  );
});
