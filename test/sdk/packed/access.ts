/** Tokens and tenants through the packed client. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { PATIENT } from '../../support/processes.ts';
import { client, KEY, sdk, url } from '../setup.ts';

const HELLO = { role: 'user', content: 'Hello' };
const REFUSED = 'not-a-key-of-this-store-x';

describe('access with the client', { concurrency: true }, () => {
  test("a context's token opens that context alone, to read", async () => {
    await client.context('own').append(HELLO);
    const { token } = await client.context('own').token({ subject: 'ada' });
    const page = sdk.createClient({ baseUrl: url, apiKey: token });
    const { name, contexts, rights } = await page.access();
    assert.deepEqual([name, contexts, rights], ['ada', ['own'], ['read']]);
    assert.equal((await page.context('own').getTail()).length, 1);
    await assert.rejects(page.context('own').append(HELLO), { code: 'forbidden' });
    await assert.rejects(page.context('own-2').stream({ cursor: 0 }).next(), { status: 403 });
    await assert.rejects(client.context('own*').token(), /ends in "\*"/);
  });

  test("a search is limited to the token's contexts", async () => {
    const { token } = await client.createToken({ contexts: ['ada/*', 'team/*'] });
    const page = sdk.createClient({ baseUrl: url, apiKey: token });
    await assert.rejects(page.search('word', { prefix: 'bob/' }).next(), { code: 'forbidden' });
    await assert.rejects(page.search('word').next(), { code: 'archive_off' });
    // The node has accepted the prefix, but has no archive.
    await assert.rejects(page.search('word', { prefix: 'team/' }).next(), { code: 'archive_off' });
  });

  test('a stream outlives its token without a gap, and throws a final refusal', async () => {
    const chat = client.context('outlives');
    await chat.append(HELLO);
    let calls = 0;
    const apiKey = async (): Promise<string> => {
      if (++calls > 2) return REFUSED;
      // Between the two connections.
      if (calls === 2) await chat.append(HELLO);
      return (await chat.token({ ttl_seconds: 2 })).token;
    };
    const page = sdk.createClient({ baseUrl: url, apiKey });
    const seqs: number[] = [];
    const read = async (): Promise<void> => {
      for await (const frame of page.context(chat.id).stream({ cursor: 0 })) {
        if (frame.type === 'message') seqs.push(frame.seq);
      }
    };
    await assert.rejects(read(), { code: 'unauthorized' });
    assert.deepEqual([seqs, calls], [[1, 2], 4]);
  });

  test('a refused token is replaced once', async () => {
    const keys = [REFUSED, KEY];
    assert.ok(await sdk.createClient({ baseUrl: url, apiKey: () => keys.shift() ?? '' }).access());
    let calls = 0;
    const refused = sdk.createClient({ baseUrl: url, apiKey: () => `${REFUSED}${calls++}` });
    await assert.rejects(refused.access(), { status: 401 });
    assert.equal(calls, 2);
  });

  test('forTenant keeps key and fetch, and refuses a missing name', async () => {
    let requests = 0;
    const counted: typeof fetch = (...call) => {
      requests++;
      return fetch(...call);
    };
    const backend = sdk.createClient({
      baseUrl: url,
      apiKey: () => KEY,
      fetch: counted,
      tenant: undefined,
    });
    const clients = [backend.forTenant('one'), backend.forTenant('two'), backend];
    const tenants = await Promise.all(clients.map(async (each) => (await each.access()).tenant));
    assert.deepEqual([tenants, requests], [['one', 'two', null], 3]);
    for (const name of [undefined, null, '', {}, ' acme', '日本'] as never[]) {
      assert.throws(() => backend.forTenant(name), /The name of the tenant is/);
    }
    for (const tenant of [null, ''] as never[]) {
      assert.throws(() => sdk.createClient({ baseUrl: url, tenant }), /^TypeError: tenant is/);
    }
  });

  test('a missing value of a filter lists and searches nobody', async () => {
    for (const user of [undefined, null] as never[]) {
      await assert.rejects(client.contexts({ metadata: { user } }).next(), /metadata.user is/);
      await assert.rejects(client.search('a', { metadata: { user } }).next(), /metadata.user is/);
    }
  });

  test('eraseContexts erases one user, and no missing filter widens it', async () => {
    const users = client.forTenant('users');
    for (const user of [0, 1]) await users.context(`app/${user}`).update({ metadata: { user } });
    const prefix = 'app/';
    for (const metadata of [
      undefined,
      null,
      {},
      { user: undefined },
      { user: '' },
      { user: NaN },
    ]) {
      await assert.rejects(users.eraseContexts({ prefix, metadata } as never), TypeError);
    }
    await assert.rejects(
      users.eraseContexts({ prefix: undefined, metadata: { user: 1 } } as never),
      TypeError,
    );
    await assert.rejects(users.eraseContexts({ prefix, metdata: { user: 1 } } as never), /metdata/);
    await assert.rejects(users.eraseContexts({}), { code: 'invalid_request' });
    await users.eraseContexts({ prefix, updated_before: '2001-01-01' });
    await users.eraseContexts({ prefix, metadata: { user: 0 } });
    await assert.rejects(users.context('app/0').info(), { code: 'context_not_found' });
    assert.deepEqual(await users.deleteContext('app/0', { purge: true }), { status: 'done' });
    assert.equal((await users.context('app/1').info()).status, 'active');
  });

  test('a full tenant is not asked again, and has capacity after its erasure', async () => {
    let requests = 0;
    const counted: typeof fetch = (...call) => {
      requests++;
      return fetch(...call);
    };
    const small = sdk.createClient({
      baseUrl: url,
      tenant: 'small',
      fetch: counted,
      ...PATIENT,
    });
    await small.context('first').append(HELLO);
    const signal = AbortSignal.timeout(30_000);
    await assert.rejects(small.context('second').append(HELLO, { signal }), { status: 429 });
    assert.equal(requests, 2);
    await client.eraseTenant('small');
    await assert.rejects(small.context('first').info(), { code: 'context_not_found' });
    await small.context('second').append(HELLO);
    await assert.rejects(client.eraseTenant(undefined as never), TypeError);
  });
});
