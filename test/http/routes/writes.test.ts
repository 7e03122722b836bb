/** What the calls that write or erase ask of the store, and what they answer. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { ApiError } from '../../../src/base/errors.ts';
import type { Requester } from '../../../src/service/index.ts';
import { jwt, SECRET } from '../../access/setup.ts';
import { appFor } from '../../support/http-double.ts';

const MESSAGE = { role: 'user', content: 'a' };

async function open(t: TestContext) {
  const erased: unknown[][] = [];
  const erase = async (...given: unknown[]) => {
    erased.push(given);
    return {
      complete: erased.length > 1,
      contexts: 2,
      purged: 1,
      redacted: 0,
      hasUnattributed: false,
      leftovers: [],
    };
  };
  const { app, store } = await appFor(
    t,
    { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*' },
    { eraser: { erase, find: async () => assert.fail(), fence: async () => assert.fail() } },
  );
  const as = async (claims: object) => {
    const token = await jwt({ sub: 'me', scope: 'read write', contexts: '*', ...claims });
    return (method: 'POST' | 'PUT' | 'DELETE', path: string, payload?: object, more = {}) => {
      const headers = { authorization: `Bearer ${token}`, ...more };
      return app.inject({ method, url: `/v1/${path}`, headers, ...(payload && { payload }) });
    };
  };
  return { store, erased, as, send: await as({}) };
}

test('an erasure of many contexts needs purge=true and a filter that narrows it', async (t) => {
  const { erased, send } = await open(t);
  const refusals = {
    'prefix=a': 'purge',
    'prefix=a&purge=false': 'purge',
    'purge=true': 'metadata',
    'purge=true&prefix=&metadata.a=b': 'prefix',
    'purge=true&metadata.user=': 'metadata.user',
    'purge=true&metadata.=a': 'metadata.',
    [`purge=true&updated_before=${new Date(Date.now() + 600_000).toJSON()}`]: 'updated_before',
  };
  for (const [query, path] of Object.entries(refusals)) {
    assert.equal((await send('DELETE', `contexts?${query}`)).json().path, path, query);
  }
  const url = 'contexts?purge=true&prefix=a&metadata.k=v&updated_before=2020-01-05';
  assert.equal((await send('DELETE', url, { prefix: 'ab' })).statusCode, 400);
  assert.deepEqual(erased, []);
  const first = await send('DELETE', url);
  assert.deepEqual(
    [first.statusCode, first.json()],
    [202, { status: 'purging', purged: 1, contexts: 2 }],
  );
  assert.equal((await send('DELETE', url)).statusCode, 204);
  const filter = { prefix: 'a', terms: ['["k","v"]'], updatedBefore: Date.UTC(2020, 0, 5) };
  assert.deepEqual(erased[0], ['', filter]);
});

test('an erasure reaches only contexts of the caller', async (t) => {
  const { erased, as } = await open(t);
  const admin = { scope: 'write admin', tenant: 'acme' };
  const [whole, part] = [await as(admin), await as({ ...admin, contexts: 'u/*' })];
  assert.equal((await part('DELETE', 'contexts?purge=true&prefix=v/')).statusCode, 403);
  assert.equal((await part('DELETE', 'tenants/acme')).statusCode, 403);
  assert.equal((await whole('DELETE', 'tenants/other')).statusCode, 403);
  assert.equal((await whole('DELETE', 'tenants/acme')).statusCode, 202);
  await part('DELETE', 'contexts?purge=true&metadata.k=v');
  assert.deepEqual(
    erased.map(([tenant]) => tenant),
    ['acme', 'acme'],
  );
  assert.match(JSON.stringify(erased[1]?.[1]), /"prefix":"[^"]*acme[^"]*u\/","terms":\["[^"]*acme/);
});

test('a delete tombstones, purges or clears, as its query says', async (t) => {
  const { store, send } = await open(t);
  for (const query of ['', '?purge=true', '?purge=true&keep_id=true']) {
    await send('DELETE', `contexts/c${query}`);
  }
  assert.deepEqual(
    store.calls.map(({ verb }) => verb),
    ['remove', 'purge', 'clear'],
  );
});

test('keys, conditions, erase and the rights of the caller reach the store', async (t) => {
  const { store, send } = await open(t);
  const verbs = ['append', 'rewind', 'removeMessage', 'put'] as const;
  const [append, rewind, remove, put] = verbs.map((verb) => t.mock.method(store, verb).mock);
  const given = (mock: typeof put): unknown[][] => mock?.calls.map((call) => call.arguments) ?? [];
  const keyed = { 'idempotency-key': 'k', 'fastpaca-retry-age': '70' };
  await send('POST', 'contexts/c/messages', { message: MESSAGE }, keyed);
  await send('POST', 'contexts/c/rewind?erase=true', { to_seq: 0 }, keyed);
  await send('POST', 'contexts/c/rewind', { to_seq: 0 });
  await send('DELETE', 'contexts/c/messages/2?erase=true&if_version=0');
  await send('DELETE', 'contexts/c/messages/by-id/2');
  await send('PUT', 'contexts/c', {});
  const rights = ['read', 'write'];
  const withoutFrom = (options: unknown) => {
    const { from: _from, ...others } = options as { from: object };
    return others;
  };
  assert.deepEqual(
    given(append).map((all) => [all[2], withoutFrom(all[4])]),
    [['k', { rights, retryAgeMs: 70 }]],
  );
  assert.deepEqual(
    given(rewind).map((all) => withoutFrom(all[2])),
    [
      { idempotencyKey: 'k', erase: true, retryAgeMs: 70 },
      { idempotencyKey: null, erase: false, retryAgeMs: undefined },
    ],
  );
  assert.deepEqual(given(remove), [
    ['c', { seq: 2, id: '' }, { ifVersion: 0, erase: true }],
    ['c', { seq: 0, id: '2' }, { ifVersion: -1, erase: false }],
  ]);
  assert.deepEqual(given(put)[0]?.[2], rights);
});

test('a write stays a success if its window fails, or if the caller may not read it', async (t) => {
  const { store, as } = await open(t);
  const written = { body: '{"seq":1}\n', seqs: [1], replayed: true, window: { request: {} } };
  t.mock.method(store, 'append', async () => written);
  const read = t.mock.method(store, 'windowAfter', async () => ({
    body: Buffer.from('{"a":1}\n'),
  }));
  const write = async (scope: string) => {
    const answer = await (await as({ scope }))('POST', 'contexts/c/messages', { message: MESSAGE });
    const { seq, window, window_error: failure } = answer.json();
    assert.deepEqual(
      [answer.statusCode, answer.headers['idempotent-replayed'], seq],
      [201, 'true', 1],
    );
    return window ?? failure.error;
  };
  assert.deepEqual([await write('read append'), await write('append')], [{ a: 1 }, 'forbidden']);
  read.mock.mockImplementation(() => Promise.reject(new ApiError('timeout', 'Late.')));
  assert.equal(await write('read append'), 'timeout');
});

test('a write names its person, and a retry the time of its first attempt', async (t) => {
  const { app, store } = await appFor(t);
  const { mock } = t.mock.method(store, 'append');
  const append = (headers: Record<string, string>) =>
    app.inject({
      method: 'POST',
      url: '/v1/contexts/c/messages',
      payload: { message: MESSAGE },
      headers,
    });
  const before = performance.now();
  await append({});
  await append({ 'fastpaca-user': 'Zoë', 'fastpaca-retry-age': '3600000' });
  const requesters = mock.calls.map(
    (call) => (call.arguments as unknown[])[4] as { from: Requester },
  );
  assert.deepEqual(
    requesters.map(({ from }) => [from.person, from.sentAt < before]),
    [
      ['', false],
      ['Zoë', true],
    ],
  );
  assert.equal((await append({ 'fastpaca-user': 'a'.repeat(250) })).statusCode, 400);
});

test('a caller cannot put a context into the family of one that it does not cover', async (t) => {
  const { as } = await open(t);
  const send = await as({ contexts: 'me/*' });
  const join = (root_context: string) =>
    send('PUT', 'contexts/me%2Fc', { metadata: { root_context } });
  assert.equal((await join('you/c')).statusCode, 403);
  assert.equal((await join('me/first')).statusCode, 201);
});
