/** Keys files, JWTs, key sets, settings and CORS, over the real application. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import type { FastifyInstance } from 'fastify';
import { exportJWK, generateKeyPair } from 'jose';
import { Authenticator } from '../../src/access/index.ts';
import { loadConfig } from '../../src/config/config.ts';
import { loggedUrl } from '../../src/telemetry/log.ts';
import { serve } from '../support/http-server.ts';
import { until } from '../support/processes.ts';
import { LogDouble, startApp } from '../support/http-double.ts';
import { folder, openApp, saved } from './app.ts';
import { ANY_JWT, bearer, jwt, keyOf, OPERATOR, SECRET } from './setup.ts';

async function signer(alg: string, kid?: string) {
  const { publicKey, privateKey } = await generateKeyPair(alg);
  const named = kid === undefined ? {} : { kid };
  const jwk = { ...(await exportJWK(publicKey)), ...named };
  return { jwk, token: await jwt({ scope: 'read' }, { alg, ...named }, privateKey) };
}

/** Its regular check runs at once, if it was due within two seconds. */
async function openKeys(t: TestContext, env: Record<string, string>, secrets: string[] = []) {
  const [logger, start] = [new LogDouble(), setTimeout];
  const hurried = (work: () => void, ms: number) => start(work, ms < 2000 ? 5 : 3_600_000);
  const timers = t.mock.method(globalThis, 'setTimeout', hurried);
  const clusterKeys = () => secrets.map((secret) => Buffer.from(secret));
  const keys = await Authenticator.open({ config: loadConfig(env), logger, clusterKeys });
  timers.mock.restore();
  t.after(() => keys.close());
  const identify = async (credential: string) => keys.identify(credential, () => '');
  return { keys, logger, identify };
}

const entry = { name: 'a', key_sha256: hash('sha256', keyOf('a')), rights: ['read'] };
const successor = { ...entry, key_sha256: hash('sha256', keyOf('new')) };

test('a keys file is read as editors and shells save it', async (t) => {
  const text = JSON.stringify([entry], null, 2).replaceAll('\n', '\r\n');
  const typed = { ...entry, key_sha256: `${entry.key_sha256.toUpperCase()}  -`, rights: 'read' };
  const utf16 = Buffer.from(`\ufeff${text}`, 'utf16le');
  for (const content of [`\ufeff${text}`, utf16, JSON.stringify([typed])]) {
    const { access } = await openApp(t, { FASTPACA_KEYS_FILE: saved(content) });
    assert.deepEqual((await access(keyOf('a'))).rights, ['read']);
  }
});

test('an invalid keys file stops the start, names the cause and quotes no secret', async () => {
  const changed = (change: object): string => JSON.stringify([{ ...entry, ...change }]);
  for (const [content, cause] of [
    ['', /it is empty/],
    ['[hunter2,]', /it is not JSON/],
    ['{}', /must be a list/],
    ['["hunter2"]', /key 1: it must be an object/],
    [changed({ key: 'hunter2' }), /key 1: key is not a known field/],
    [changed({ tennant: 'acme' }), /tennant is not a known field/],
    [changed({ key_sha256: 'hunter2' }), /64 hex digits/],
    [changed({ key_sha256: hash('sha256', '') }), /empty key/],
    [changed({ rights: ['reed'] }), /rights\[0\] must be one of read, append, write, admin/],
    [changed({ rights: undefined }), /rights is missing/],
    [changed({ tenant: '' }), /tenant must be/],
    [changed({ tenant: null }), /tenant must be/],
    [changed({ contexts: [] }), /contexts must be/],
    [changed({ contexts: 'user-*/chat' }), /contexts\[0\] may have \* only at its end/],
    [changed({ contexts: null }), /contexts must be/],
    [changed({ expires_at: '01/02/2030' }), /expires_at must be/],
    [changed({ expires_at: '2030-02-30' }), /expires_at must be/],
    [changed({ expires_at: '2030-01-01T12:00' }), /with its zone/],
    [JSON.stringify([entry, entry]), /key 2: key_sha256 is that of key 1/],
  ] as const) {
    await assert.rejects(startApp({ FASTPACA_KEYS_FILE: saved(content) }), ({ message }: Error) => {
      assert.match(message, cause);
      return !message.includes('hunter2');
    });
  }
  await assert.rejects(startApp({ FASTPACA_KEYS_FILE: join(folder, 'none') }), /no such file/);
});

test('changes of the keys file apply within two seconds, and a broken one changes nothing', async (t) => {
  const path = saved('[]');
  const { keys, logger, identify } = await openKeys(t, { FASTPACA_KEYS_FILE: path });
  const logged = (text: RegExp) =>
    until(text.source, () => text.test(JSON.stringify(logger.lines)));
  renameSync(saved(JSON.stringify([entry, successor])), path);
  await logged(/keys_loaded/);
  writeFileSync(path, '[{');
  await logged(/keys_refused.*not JSON/);
  rmSync(path);
  await logged(/keys_refused.*no such file/);
  let ended = 0;
  for (const key of [keyOf('a'), keyOf('new')]) keys.watch(key, await identify(key), () => ended++);
  writeFileSync(path, '[]');
  await until('the end of both streams', () => ended === 2);
  for (const key of [keyOf('a'), 'anything']) await assert.rejects(identify(key), { status: 401 });
});

test('a key that leaves a key set ends within a minute at a URL, and at once in a file', async (t) => {
  const [path, { jwk, token }] = [saved(''), await signer('ES256')];
  t.mock.method(globalThis, 'fetch', async () => new Response(readFileSync(path)));
  const clock = t.mock.method(performance, 'now', () => 0);
  for (const place of [path, 'https://id.example/keys']) {
    writeFileSync(path, JSON.stringify({ keys: [jwk] }));
    const { keys, identify } = await openKeys(t, { ...ANY_JWT, FASTPACA_JWT_JWKS: place });
    let isEnded = false;
    keys.watch(token, await identify(token), () => (isEnded = true));
    writeFileSync(path, '{"keys":[]}');
    if (place !== path) clock.mock.mockImplementation(() => 60_000);
    await until('the end of the stream', () => isEnded);
  }
});

test('a token outlives a rotation of its key and of the cluster secret, and not their end', async (t) => {
  const open = (entries: object[], secrets: string[]) =>
    openKeys(t, { FASTPACA_KEYS_FILE: saved(JSON.stringify(entries)) }, secrets);
  const { keys, identify } = await open([entry], ['old', 'older']);
  const { token } = await keys.issue(await identify(keyOf('a')), { contexts: ['c'] });
  assert.equal(
    (await (await open([successor, entry], ['new', 'old'])).identify(token)).via,
    'token',
  );
  await assert.rejects((await open([successor], ['old'])).identify(token), { status: 401 });
  await assert.rejects((await open([entry], ['new'])).identify(token), { status: 401 });
});

test('the contexts of a caller bound each kind of call', async (t) => {
  const { status, ask, store } = await openApp(t, {
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_AUDIENCE: '*',
  });
  const holding = (...contexts: string[]) => jwt({ contexts, scope: 'read write admin' });
  for (const [contexts, line, expected] of [
    [['u-1'], 'GET /contexts/u-1', 200],
    [['u-1'], 'GET /contexts/u-17', 403],
    [['u-1'], 'GET /search?q=a', 200],
    [['u/*'], 'GET /contexts/bu%2F1', 403],
    [['u/*'], 'GET /search?q=a&prefix=v', 403],
    [['u/*'], 'GET /search/recent?q=a&prefix=v', 403],
    [['u/*', 'v/*'], 'GET /search?q=a', 200],
    [['u/*', 'v'], 'GET /search?q=a&prefix=w', 403],
    [['u/*', 'v/*'], 'DELETE /contexts?purge=true&metadata.a=1', 403],
    [['u/*'], 'GET /cluster', 403],
    [['u/*'], 'DELETE /tenants/acme', 403],
    [['*'], 'GET /cluster', 200],
    [['u/*'], 'GET /search?q=a', 200],
  ] as const) {
    assert.equal(await status(await holding(...contexts), line), expected, `${contexts} ${line}`);
  }
  assert.partialDeepStrictEqual(store.calls.at(-1), { query: { prefix: 'u/' } });
  await ask(await holding('u/*', 'conv_*'), 'POST /conversations', {}, {});
  assert.match([...store.ids, ...store.calls.map(({ id }) => id)].join(), /(^|,)conv_/);
  const file = `GET /contexts/c/attachments/${'a'.repeat(64)}?access_token=${await holding('c')}`;
  assert.equal(await status(null, file), 404);
});

test('a tenant has 1 to 64 letters, digits and some signs', async (t) => {
  const { status } = await openApp(t, {});
  const named = (name: string) => status(null, 'GET /access', { 'fastpaca-tenant': name });
  for (const name of ['7', 'Aa._:@|-', 'a'.repeat(64)]) assert.equal(await named(name), 200, name);
  for (const name of ['-a', 'a/b', 'a'.repeat(65)]) assert.equal(await named(name), 400, name);
});

test('JWTs of every algorithm are verified, also by keys without a kid', async (t) => {
  const algorithms = ['RS256', 'PS384', 'ES256', 'ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519'];
  const signers = await Promise.all(algorithms.map((alg) => signer(alg)));
  const { status } = await openApp(t, {
    ...ANY_JWT,
    FASTPACA_JWT_JWKS: saved(JSON.stringify({ keys: signers.map(({ jwk }) => jwk) })),
    FASTPACA_JWT_SECRET: `another-secret-of-16,${SECRET}`,
  });
  for (const { token } of signers) assert.equal(await status(token), 200);
  for (const alg of ['HS384', 'HS512']) assert.equal(await status(await jwt({}, { alg })), 200);
  assert.equal(await status((await signer('ES256')).token), 401);
});

test('claims become the grant, and unusable ones are refused', async (t) => {
  const { access, status } = await openApp(t, {
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_ISSUER: 'https://id.example',
    FASTPACA_JWT_AUDIENCE: 'store',
  });
  const base = { iss: 'https://id.example', aud: ['web', 'store'], exp: 4e9 };
  const given = { ...base, sub: 'ada', tenant: 17, contexts: 'a*', scope: 'openid read rewrite' };
  assert.deepEqual(await access(await jwt(given)), {
    via: 'jwt',
    name: 'ada',
    tenant: '17',
    contexts: ['a*'],
    rights: ['read'],
    operator: false,
    expires_at: '2096-10-02T07:06:40.000Z',
    limits: {},
  });
  const tenants = [null, '', 'a\x1fb', ['a']].map((tenant) => ({ tenant }));
  const others = [
    { contexts: null },
    { contexts: [1] },
    { contexts: 'user-*/chat' },
    { aud: 'web' },
    { iss: 'x' },
    { nbf: 3e9 },
  ];
  for (const change of [...tenants, ...others, { exp: -1e20 }]) {
    assert.equal(await status(await jwt({ ...base, ...change })), 401, JSON.stringify(change));
  }
});

test('a key set at a URL is fetched for a new key, and survives its server', async (t) => {
  const [first, second] = [await signer('ES256', 'one'), await signer('ES256', 'two')];
  let keys: object[] | null = null;
  const issuer = await serve(t, (_, response) => {
    response.writeHead(keys === null ? 500 : 200).end(JSON.stringify({ keys }));
  });
  const url = `${issuer}/jwks`;
  const { status } = await openApp(t, { ...ANY_JWT, FASTPACA_JWT_JWKS: url });
  assert.equal(await status(first.token), 503);
  keys = [first.jwk];
  assert.equal(await status(first.token), 200);
  keys = [second.jwk];
  assert.equal(await status(second.token), 200);
  assert.equal(await status(first.token), 401);
  keys = null;
  assert.equal(await status(first.token), 503);
  assert.equal(await status(second.token), 200);
});

test('a new key in a file is accepted at once, also without a kid', async (t) => {
  const [first, second] = [await signer('ES256'), await signer('ES256')];
  const path = saved(JSON.stringify({ keys: [first.jwk] }));
  const { status } = await openApp(t, { ...ANY_JWT, FASTPACA_JWT_JWKS: path });
  writeFileSync(path, JSON.stringify({ keys: [second.jwk] }, null, 1));
  assert.equal(await status(second.token), 200);
});

test('a refusal says whether the token is invalid, or lacks a right', async (t) => {
  const { ask } = await openApp(t, { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*' });
  const challenge = async (credential: string | null) =>
    (await ask(credential, 'GET /contexts/c')).headers['www-authenticate'];
  assert.equal(await challenge(null), 'Bearer');
  assert.equal(await challenge(await jwt({ exp: 1 })), 'Bearer error="invalid_token"');
  assert.equal(await challenge(await jwt({ contexts: '*' })), 'Bearer error="insufficient_scope"');
});

test('CORS follows the token, and a forged one opens nothing', async (t) => {
  for (const env of [{ FASTPACA_API_KEY: OPERATOR }, {}]) {
    const { app } = await openApp(t, env);
    const asked = { method: 'POST', url: '/v1/tokens', payload: { contexts: ['c'] } } as const;
    const { token } = (await app.inject({ ...asked, headers: bearer(OPERATOR) })).json();
    const origin = 'https://app.example';
    const seen = async (url: string, credential: string) => {
      const answer = await app.inject({ url, headers: { origin, ...bearer(credential) } });
      return [answer.statusCode, answer.headers['access-control-allow-origin']];
    };
    assert.deepEqual(await seen('/v1/contexts/c', token), [200, '*']);
    assert.deepEqual(await seen('/v1/contexts/d', token), [403, '*']);
    assert.deepEqual(await seen('/v1/contexts/c', `${token}A`), [401, '*']);
    assert.deepEqual(await seen('/v1/contexts/c', OPERATOR), [200, undefined]);
    assert.deepEqual(await seen('/metrics', `${token}A`), [200, undefined]);
    assert.equal((await seen('/v1/contexts/c', await jwt({})))[1], undefined);
    const names = 'authorization,content-type,idempotency-key';
    const headers = { origin, 'access-control-request-headers': names };
    const preflight = await app.inject({ method: 'OPTIONS', url: '/v1/contexts/c', headers });
    assert.equal(preflight.headers['access-control-allow-headers'], names);
  }
});

test('listed origins hold for tokens too', async (t) => {
  const { ask, token } = await openApp(t, { FASTPACA_CORS_ORIGINS: 'https://a.example' });
  const page = await token('', { contexts: ['c'] });
  for (const allowed of ['https://a.example', undefined]) {
    const { headers } = await ask(page, 'GET /access', { origin: allowed ?? 'https://b.example' });
    assert.equal(headers['access-control-allow-origin'], allowed);
  }
});

test('without keys, a page opens streams only if its origin is listed, or all are', async (t) => {
  const expected = { 'https://a.example': 200, 'https://b.example': 400, '*': 200, '': 400 };
  for (const [origins, wanted] of Object.entries(expected)) {
    const { status } = await openApp(t, { FASTPACA_CORS_ORIGINS: origins });
    const headers = { origin: 'https://a.example' };
    assert.equal(await status(null, 'GET /contexts/c/stream', headers), wanted, origins);
  }
});

test('limits are set as people write them, or refused', () => {
  const limits = (text: string) => loadConfig({ FASTPACA_TENANT_LIMITS: text }).tenantLimits;
  const wanted = new Map(
    Object.entries({ '*': { requests: 60 }, 'a.eu': { requests: 60, streams: 5 } }),
  );
  assert.deepEqual(limits(' Requests = 60, a.eu.streams=5,'), wanted);
  assert.deepEqual(limits('{"requests":60,"a.eu":{"streams":5}}'), wanted);
  // Released nodes start with a limit for a name that no tenant can have.
  assert.deepEqual(limits('_acme.bytes=1'), new Map([['_acme', { bytes: 1 }]]));
  for (const text of [
    'requests=6,000',
    'bytes=1MB',
    'request=1',
    'streams=0',
    '{',
    'bytes=1,bytes=2',
  ]) {
    assert.throws(() => limits(text), /FASTPACA_TENANT_LIMITS is .*allowed: a list/, text);
  }
  assert.throws(() => loadConfig({ FASTPACA_JWT_AUDIENCE: 'a' }), /FASTPACA_JWT_JWKS must be set/);
});

test('logs get no token of a URL', () => {
  assert.equal(
    loggedUrl('/s?cursor=1&access_token=a.b&access%5Ftoken=c'),
    '/s?cursor=1&access_token=…&access%5Ftoken=…',
  );
});

test('a key set with a private or a shared key stops the start', async () => {
  const { privateKey } = await generateKeyPair('ES256', { extractable: true });
  const { jwk } = await signer('ES256');
  for (const secret of [await exportJWK(privateKey), { kty: 'oct', k: 'c2VjcmV0' }]) {
    const env = {
      ...ANY_JWT,
      FASTPACA_JWT_JWKS: saved(JSON.stringify({ keys: [jwk, secret] })),
      FASTPACA_JWT_AUDIENCE: 'store',
    };
    await assert.rejects(startApp(env), /public keys only/);
  }
});

test('a route without its rights or its subject keeps the node from starting', async () => {
  const routes = [
    ['/contexts/:id/new', { operationId: 'new' }],
    ['/contexts/:id/new', { call: { name: 'new' } }],
    ['/new', { call: { name: 'new', rights: ['read'] } }],
  ] as const;
  for (const [url, schema] of routes) {
    const mount = (api: FastifyInstance) =>
      void api.get(url, { schema: schema as object }, () => '');
    const open = () => assert.fail();
    const streams = {
      max: 1,
      revoke: () => false,
      mount,
      openChanges: open,
      openContext: open,
      openDraft: open,
    };
    await assert.rejects(startApp({}, { streams }), /new must declare call\.rights/);
  }
});
