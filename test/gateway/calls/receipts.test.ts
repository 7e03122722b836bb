/** Any client can write a message's metadata, so no receipt may fail a call. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from '../../support/processes.ts';
import { startGateway, user } from './setup.ts';

const { url, get } = await startGateway();
/** Converting this to a string or a number throws. */
const UNPRINTABLE = { toString: 1, valueOf: 1 };
const PATCHES = [
  { echo: { tools: 1, text: [null] } },
  { echo: { tools: { digest: 'a', seq: -1 } } },
  { echo: { tools: { digest: 'a', seq: UNPRINTABLE } } },
  { head: null },
  { count: -1 },
  { count: 500 },
  { count: 0.5 },
  { count: 1e12 },
  { history: UNPRINTABLE },
  { request: UNPRINTABLE },
  { omitted: { model: 'm', refused: [], groups: [null] } },
];

interface Stored {
  readonly role: string;
  readonly parts: object[];
  readonly metadata: { readonly fastpaca_answer: object };
}

function ask(id: string, key: string, more = {}) {
  const body = { model: 'm', input: [user(key)], ...more };
  return call(`${url}/v1/contexts/${id}/responses`, 'POST', body, { 'idempotency-key': key });
}

test('a call is answered after an append with a malformed receipt', async () => {
  const metadata = { fastpaca_answer: { echo: { tools: null } } };
  const message = { role: 'assistant', parts: [{ type: 'text', text: 'Hello' }], metadata };
  await call(`${url}/v1/contexts/appended`, 'PUT', {});
  assert.equal(
    (await call(`${url}/v1/contexts/appended/messages`, 'POST', { message })).status,
    201,
  );
  assert.equal((await ask('appended', 'first')).status, 200);
});

test('a changed receipt fails neither a retry nor the next call', async () => {
  for (const [i, patch] of PATCHES.entries()) {
    const id = `patched-${i}`;
    const first = await ask(id, 'first');
    const [{ role, parts, metadata }] = (await get(`${id}/tail?limit=1`))['messages'] as [Stored];
    const fastpaca_answer = { ...metadata.fastpaca_answer, ...patch };
    const message = { role, parts, metadata: { ...metadata, fastpaca_answer } };
    const patched = await call(`${url}/v1/contexts/${id}/messages/2`, 'PUT', { message });
    assert.equal(patched.status, 200, patched.text);
    const retry = await ask(id, 'first');
    const continued = await ask(id, 'second', { previous_response_id: first.json['id'] });
    for (const { status, text } of [retry, continued])
      assert.ok(status < 500, `${JSON.stringify(patch)}: ${text}`);
    assert.equal((await ask(id, 'third')).status, 200, JSON.stringify(patch));
  }
});
