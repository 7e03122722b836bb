/** Retries with a key at an application's URL, after another request has rewound their answer. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from '../../support/processes.ts';
import { user } from '../calls/setup.ts';
import { startApps, telling } from './setup.ts';

const { model, url, post, ask, contextsOf } = await startApps();

test('a retry replays a rewound answer, but not an erased one', async () => {
  const session = { 'fastpaca-session': 's' };
  const history = await ask('a', [user('Q1')], telling('A1'), session);
  const messages = [...history, user('Q2')];
  const key = { ...session, 'idempotency-key': 'k' };
  await ask('a', messages, telling('A2'), key);
  await ask('a', [...history, user('A title?')], 'Title', session);
  const [before, calls] = [await contextsOf('a'), model.seen.length];
  assert.deepEqual(before[0]?.texts, ['Q1', telling('A1'), 'A title?', 'Title']);

  const retry = await post('a', { messages }, key);
  assert.deepEqual([retry.status, retry.text.includes(telling('A2'))], [200, true], retry.text);
  assert.deepEqual([await contextsOf('a'), model.seen.length], [before, calls]);

  const erasure = await call(`${url}/v1/contexts/${before[0]?.id}/messages/4?erase=true`, 'DELETE');
  assert.ok(erasure.status < 300, erasure.text);
  const late = await post('a', { messages }, key);
  assert.deepEqual([late.status, late.text.includes(telling('A2'))], [409, false], late.text);
  assert.equal(model.seen.length, calls);
});
