/** Whose conversation a call stores in, and contexts that were made before their first call. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createOpenAI } from '@ai-sdk/openai';
import { generateText } from 'ai';
import { bearer, jwt, OPERATOR, SECRET } from '../../access/setup.ts';
import { json, say, type Script } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';
import { startGateway, user } from '../calls/setup.ts';
import { gateway, rule } from './ways.ts';

const BODY = { model: 'gpt-4o', messages: [user('Q')] };
const env = {
  FASTPACA_API_KEY: OPERATOR,
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_JWT_AUDIENCE: '*',
  FASTPACA_JWT_CONTEXTS: '{sub}/*',
  FASTPACA_JWT_USER: '{email}',
  FASTPACA_JWT_RIGHTS: 'read,write,generate',
};
const guarded = await startGateway({ env });
const keyless = await startGateway({ hasKey: false });
const at = (path: string) => `${gateway.url}/v1/contexts/${path}`;

rule('Fastpaca-User names the user', async (chat) => {
  await chat.ask(['Q'], 'A1', { 'fastpaca-user': 'José' });
  const [id = ''] = await chat.contexts();
  assert.partialDeepStrictEqual(await gateway.get(id), { metadata: { user_id: 'José' } });
});

rule('a user who is named late owns the beginning too', async (chat) => {
  await chat.ask(['Q1'], 'A1');
  await chat.ask(['Q1', 'A1', 'Q2'], 'A2');
  await chat.ask(['Q1', 'A1', 'Q2', 'A2', 'Q3'], 'A3', { 'fastpaca-user': 'ada' });
  for (const id of await chat.contexts())
    assert.partialDeepStrictEqual(await gateway.get(id), { metadata: { user_id: 'ada' } });
});

rule('edits within a session stay in its conversation', async (chat) => {
  const session = { 'fastpaca-session': 'one' };
  const answer = 'An answer that is long enough to tell its conversation.';
  await chat.ask(['Q'], answer, session);
  for (const edit of 'abcd') await chat.ask(['Q', answer, edit], `A-${edit}`, session);
  assert.deepEqual(await chat.stored(), [['Q', answer, 'd', 'A-d']]);
});

test('the AI SDK does not send an erased question again', async () => {
  gateway.model.next.splice(0, Infinity, async (seen) => {
    await call(at('erased/messages/1?erase=true'), 'DELETE');
    say(seen, 'A');
  });
  const model = createOpenAI({ baseURL: at('erased'), apiKey: 'none' }).chat('gpt-4o');
  await assert.rejects(generateText({ model, prompt: 'secret' }), /erasure/);
  assert.deepEqual(await gateway.stored('erased'), []);
});

for (const [name, method, path] of [
  ['withdrawn', 'DELETE', 'messages/1'],
  ['stopped', 'POST', 'drafts/DRAFT/stop'],
] as const) {
  test(`the AI SDK does not repeat a call that was ${name}`, async () => {
    let callCount = 0;
    const endCall: Script = async () => {
      callCount++;
      const { json: open } = await call(at(`${name}/drafts`));
      const [draft] = open['drafts'] as { draft: string }[];
      await call(at(`${name}/${path.replace('DRAFT', draft?.draft ?? '')}`), method);
    };
    gateway.model.next.splice(0, Infinity, endCall, endCall, endCall);
    const model = createOpenAI({ baseURL: at(name), apiKey: 'none' }).chat('gpt-4o');
    await assert.rejects(generateText({ model, prompt: 'Bergen?' }), { statusCode: 404 });
    assert.equal(callCount, 1);
  });
}

const ENDS: Record<string, Script> = {
  answers: (seen) => say(seen, 'A1'),
  fails: (seen) => json(seen, { error: { message: 'Busy.' } }, 500),
};
for (const [name, end] of Object.entries(ENDS)) {
  rule(`a purged call whose model ${name} invites no retry`, async (chat) => {
    const { status, headers, text } = await chat.send(['Q'], async (seen) => {
      await until('the question is stored', async () => (await chat.contexts()).length > 0);
      await call(at(`${await chat.contexts()}?purge=true`), 'DELETE');
      end(seen);
    });
    assert.match(text, /eras/);
    // No package retries a stream that has begun.
    if (chat.way.stream && status === 200) return;
    if (chat.way.url === 'apps') assert.equal(status, 404);
    else assert.equal(headers.get('x-should-retry'), 'false');
  });
}

test('a prepared context is guarded for its users, and keeps its other metadata', async () => {
  await call(at('shared'), 'PUT', { metadata: { title: 'T' } });
  const ask = (more: object, headers = {}) =>
    call(at('shared/chat/completions'), 'POST', { ...BODY, ...more }, headers);
  await ask({ user: 'ada' });
  assert.equal((await ask({ user: 'bob' })).status, 200);
  assert.equal((await ask({}, { 'fastpaca-user': 'cy' })).status, 404);
  assert.deepEqual((await gateway.get('shared'))['metadata'], { title: 'T' });
});

for (const [name, settings, isFitted] of [
  ['title', { metadata: { title: 'T' } }, true],
  ['ttl', { ttl_seconds: 1000 }, true],
  ['budget', { token_budget: 8000 }, false],
] as const) {
  test(`a context with a ${name} ${isFitted ? "gets the model's" : 'keeps its'} budget`, async () => {
    await call(at(`put-${name}`), 'PUT', settings);
    await call(at(`append-${name}/messages`), 'POST', { messages: [user('Q')], create: settings });
    for (const id of [`put-${name}`, `append-${name}`]) {
      assert.equal(
        (await call(at(`${id}/metadata`), 'PATCH', { metadata: { seen: true } })).status,
        200,
      );
      await call(at(`${id}/chat/completions`), 'POST', BODY);
      assert.equal(Number((await gateway.get(id))['token_budget']) > 8000, isFitted, id);
    }
  });
}

test("a person's JWT stores under its own user on every route", async () => {
  const token = bearer(await jwt({ sub: 'u1', email: 'eve' }));
  const send = (line: string, body?: unknown, headers = {}) => {
    const [method, path] = line.split(' ');
    return call(`${guarded.url}/v1${path}`, method, body, { ...token, ...headers });
  };
  for (const [id, isAllowed] of [
    ['ada', false],
    ['eve', true],
  ] as const) {
    const settings = { metadata: { user_id: id } };
    const requests: Parameters<typeof send>[] = [
      ['PUT /contexts/u1%2Fa', settings],
      ['PUT /contexts/u1%2Fa', `{"metadata":{"user\\u005fid":"${id}"}}`],
      ['PATCH /contexts/u1%2Fa/metadata', settings],
      ['POST /contexts/u1%2Fb/messages', { messages: [user('Q')], create: settings }],
      ['POST /contexts/u1%2Fb/fork', { id: 'u1/c', ...settings }],
      ['POST /conversations', settings],
      ['POST /conversations/u1%2Fa', settings],
      ['POST /apps/shop/chat/completions', BODY, { 'fastpaca-user': id }],
    ];
    for (const request of requests) {
      const { status, text } = await send(...request);
      assert.ok(isAllowed ? status < 300 : status === 403, `${request[0]}: ${text}`);
    }
  }
  for (const base of ['apps/shop', 'contexts/u1%2Fd'])
    assert.equal(
      (await send(`POST /${base}/chat/completions`, { ...BODY, user: 'ada' })).status,
      200,
    );
  const listed = (await send('GET /contexts')).json['contexts'] as {
    metadata: { user_id: string };
  }[];
  assert.deepEqual(new Set(listed.map(({ metadata }) => metadata.user_id)), new Set(['eve']));
});

test("a chat that the provider keeps goes on only with the program's own key", async () => {
  const digits = 'a'.repeat(48);
  for (const state of [
    { previous_response_id: `resp_${digits}` },
    { conversation: `conv_${digits}` },
  ]) {
    const body = { model: 'gpt-4o', input: 'Q', ...state };
    const statusAt = async (base: string) => (await call(`${base}/responses`, 'POST', body)).status;
    assert.equal(await statusAt(`${keyless.url}/v1/apps/shop`), 200);
    assert.deepEqual(keyless.model.seen.at(-1)?.body, body);
    assert.equal(await statusAt(`${gateway.url}/v1/apps/shop`), 404);
  }
});
