/** A token's subject is the writer of all that it stores, and a write without `read` shows nothing. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startRooms } from '../gateway/rooms/setup.ts';
import { call } from '../support/processes.ts';
import { bearer, OPERATOR, said } from './setup.ts';

const { url } = await startRooms({ FASTPACA_API_KEY: OPERATOR }, bearer(OPERATOR));
const as =
  (credential: string) =>
  (line: string, body?: object, headers = {}) => {
    const [method, path] = line.split(' ');
    return call(`${url}/v1${path}`, method, body, { ...bearer(credential), ...headers });
  };
const backend = as(OPERATOR);

async function pageWith(wanted: object) {
  const { json } = await backend('POST /tokens', { contexts: ['*'], ...wanted });
  return as(String(json['token']));
}

const ada = await pageWith({ subject: 'ada', rights: ['read', 'write', 'generate'] });
const message = said('Hello');
const asked = { model: 'gpt-4o', messages: [message] };

async function isHers(id: unknown): Promise<boolean> {
  const { contexts } = (await backend('GET /contexts?user=ada&limit=100')).json;
  return (contexts as { id: string }[]).some((context) => context.id === id);
}

/** A room in which Bob has written. */
async function roomNamed(id: string): Promise<string> {
  await backend(`PUT /contexts/${id}`, {});
  await backend(`POST /contexts/${id}/messages`, { message: said('Hi', { author: 'bob' }) });
  return `/contexts/${id}`;
}

const WRITES = {
  append: ['POST ~/messages', { message }],
  rewind: ['POST ~/rewind', { to_seq: 1, messages: [message] }],
  draft: ['POST ~/drafts/d/finish', { message }],
  edit: ['PUT ~/messages/1', { message }],
  vote: ['PATCH ~/messages/1/metadata', { metadata: { vote: 'up' } }],
  title: ['PATCH ~/metadata', { metadata: { title: 'Hello' } }],
  settings: ['PUT ~', { metadata: { title: 'Hello' } }],
  call: ['POST ~/chat/completions', asked],
} as const;

for (const [name, [line, body]] of Object.entries(WRITES)) {
  test(`a token's subject is the writer of its ${name}, and nobody else can be`, async () => {
    const request = line.replace('~', await roomNamed(name));
    if (name === 'draft') await backend('POST /contexts/draft/drafts', { id: 'd' });
    assert.equal((await ada(request, body, { 'fastpaca-user': 'bob' })).status, 403);
    assert.equal(await isHers(name), false);
    const { status, text } = await ada(request, body);
    assert.ok(status < 300, text);
    assert.equal(await isHers(name), true);
  });
}

test("a token's subject owns its forks and its chats of an application", async () => {
  await ada(`POST ${await roomNamed('source')}/fork`, { id: 'fork' });
  assert.equal(await isHers('fork'), true);
  const { headers } = await ada('POST /apps/shop/chat/completions', { ...asked, user: 'bob' });
  const { json } = await backend(`GET /contexts/${headers.get('fastpaca-context')}`);
  assert.partialDeepStrictEqual(json, { metadata: { user_id: 'ada' } });
});

test('a token with a subject names nobody else in a body, and makes no token', async () => {
  const room = await roomNamed('names');
  const metadata = { user_id: 'bob' };
  for (const [line, body] of [
    [`POST ${room}/messages`, { message: { ...message, author: 'bob' } }],
    ['POST /contexts/new/messages', { create: { metadata }, message }],
    ['PUT /contexts/new', { metadata }],
    [`PATCH ${room}/metadata`, { metadata }],
    [`POST ${room}/fork`, { id: 'new', metadata }],
    ['POST /conversations', { metadata }],
    ['POST /tokens', { contexts: ['*'], subject: 'bob' }],
  ] as const) {
    assert.equal((await ada(line, body)).status, 403, line);
  }
});

test('without read, the answer to a write has no settings, metadata or stored text', async () => {
  const writer = await pageWith({ rights: ['write'] });
  const create = { token_budget: 4321, trigger_ratio: 0.4321, metadata: { note: 'hidden' } };
  const messages = [said('hidden'), said('hidden')];
  await backend('POST /contexts/kept/messages', { create, messages });
  const policy = (config: object) => ({ policy: { strategy: 'last_n', config } });
  const once = { 'idempotency-key': 'once' };
  for (const [line, body, status, headers] of [
    ['PUT /contexts/kept', {}, 200],
    ['PUT /contexts/kept', policy({ recall_tokens: 4000 }), 400],
    ['PUT /contexts/kept', policy({ target_ratio: 0.9 }), 400],
    ['PATCH /contexts/kept/metadata', { metadata: { title: 'A' } }, 200],
    ['POST /contexts/kept/undelete', undefined, 200],
    ['POST /contexts/kept/messages', { message, window: true }, 201, once],
    ['POST /contexts/kept/messages', { message, window: true }, 201, once],
    ['PATCH /contexts/kept/messages/1/metadata', { metadata: { vote: 'up' } }, 200],
    ['DELETE /conversations/kept/items/msg_seq2', undefined, 200],
    ['POST /contexts/kept/chat/completions', asked, 403],
    ['POST /conversations/kept', { metadata: { note: 'hidden' } }, 200],
  ] as const) {
    const answer = await writer(line, body, headers);
    assert.equal(answer.status, status, `${line}: ${answer.text}`);
    assert.doesNotMatch(answer.text, /hidden|4321|last_n/, line);
  }
  const shown = { id: 'kept', status: 'active', last_seq: 3 };
  assert.partialDeepStrictEqual((await writer('PUT /contexts/kept', {})).json, shown);
  assert.match((await ada('PUT /contexts/kept', {})).text, /4321.*hidden/);
});

test('a subject with a control character is refused', async () => {
  const { status, json } = await backend('POST /tokens', { contexts: ['*'], subject: 'ada\n' });
  assert.deepEqual([status, json['path']], [400, 'subject']);
});
