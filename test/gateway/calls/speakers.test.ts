/** A second `Fastpaca-User` in a conversation is refused, with the way that works. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from '../../support/processes.ts';
import { startGateway, user } from './setup.ts';

const { url } = await startGateway();
const as = (person: string) => ({ 'fastpaca-user': person });
const ask = (id: string, headers: Record<string, string>, more = {}) => {
  const body = { model: 'gpt-4o', messages: [user('Q')], ...more };
  return call(`${url}/v1/contexts/${id}/chat/completions`, 'POST', body, headers);
};

test('the refusal names neither a PUT nor the other user, and its advice works', async () => {
  await ask('room', as('lovelace'));
  const { status, text } = await ask('room', as('bob'));
  assert.equal(status, 404);
  assert.match(text, /context_not_found/);
  assert.match(text, /request's field user.*docs\/rooms\.md/);
  assert.doesNotMatch(text, /PUT|lovelace/);
  assert.equal((await ask('room', {}, { user: 'bob' })).status, 200);
});

test("another application's conversation is refused without that advice", async () => {
  await call(`${url}/v1/contexts/shops`, 'PUT', { metadata: { app: 'shop' } });
  const body = { model: 'gpt-4o', input: 'Q', conversation: 'shops' };
  const { status, text } = await call(`${url}/v1/apps/other/responses`, 'POST', body);
  assert.equal(status, 404);
  assert.match(text, /another application/);
  assert.doesNotMatch(text, /PUT|rooms/);
});

test("her fork of a chat whose metadata has another's id is hers", async () => {
  await ask('source', as('bob'));
  const forked = await call(`${url}/v1/contexts/source/fork`, 'POST', { id: 'fork' }, as('ada'));
  assert.ok(forked.status < 300, forked.text);
  assert.equal((await ask('fork', as('bob'))).status, 404);
  assert.deepEqual(forked.json['metadata'], { user_id: 'ada' });
  assert.equal((await ask('fork', as('ada'))).status, 200);
});
