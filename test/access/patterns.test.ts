/** The scope that the routes give to the reads of a credential with several patterns. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { storedId } from '../../src/contexts/index.ts';
import { openApp } from './app.ts';
import { jwt, SECRET } from './setup.ts';

const ENV = { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*' };
const inAcme = (id: string): string => storedId('acme', id);
const holding = (...contexts: string[]) => jwt({ contexts, tenant: 'acme', scope: 'read write' });

test('a listing covers the patterns within its prefix, and an erasure still takes one', async (t) => {
  const { status, store } = await openApp(t, ENV);
  const token = await holding('ada/*', 'ada/1', 'room/1');
  for (const [prefix, patterns] of [
    ['', { prefixes: [inAcme('ada/')], ids: [inAcme('room/1')] }],
    ['ro', { prefixes: [], ids: [inAcme('room/1')] }],
    ['ada/', undefined],
  ] as const) {
    assert.equal(await status(token, `GET /contexts?prefix=${prefix}`), 200);
    const query = { prefix: inAcme(prefix), ...(patterns && { patterns }) };
    assert.partialDeepStrictEqual(store.calls.at(-1), { query });
    assert.doesNotMatch(JSON.stringify(store.calls.at(-1)), /ada\/1/);
  }
  assert.equal(await status(token, 'GET /contexts?prefix=room/10'), 403);
  assert.equal(await status(token, 'DELETE /contexts?purge=true&user=ada'), 403);
});
