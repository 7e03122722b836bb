/** Keys files, JWTs, key sets, settings and CORS, over the real application. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test, type TestContext } from 'node:test';
import { exportJWK, generateKeyPair } from 'jose';
import type { AuditLine } from '../../src/access/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { loadConfig } from '../../src/config/config.ts';
import { loggedUrl } from '../../src/telemetry/log.ts';
import { until } from '../support/processes.ts';
import { startApp } from '../support/http-double.ts';
import { bearer, jwt, keyOf, keysJson, OPERATOR, SECRET } from './setup.ts';

const folder = mkdtempSync(join(tmpdir(), 'fastpaca-credentials-'));
after(() => rmSync(folder, { recursive: true }));
let files = 0;

function saved(content: string | Uint8Array): string {
  const path = join(folder, `${++files}.json`);
  writeFileSync(path, content);
  return path;
}

async function open(t: TestContext, env: Record<string, string>) {
  const started = await startApp(env);
  t.after(() => started.app.close());
  const access = (credential: string) =>
    started.app.inject({ url: '/v1/access', headers: bearer(credential) });
  const status = async (credential: string) => (await access(credential)).statusCode;
  return { ...started, access, status };
}

async function signer(alg: string, kid?: string) {
  const { publicKey, privateKey } = await generateKeyPair(alg);
  const named = kid === undefined ? {} : { kid };
  const jwk = { ...(await exportJWK(publicKey)), ...named };
  return { jwk, token: await jwt({ scope: 'read' }, { alg, ...named }, privateKey) };
}

const entry = { name: 'a', key_sha256: hash('sha256', keyOf('a')), rights: ['read'] };

test('a keys file is read as editors and shells save it', async (t) => {
  const text = JSON.stringify([entry], null, 2).replaceAll('\n', '\r\n');
  const typed = { ...entry, key_sha256: `${entry.key_sha256.toUpperCase()}  -`, rights: 'read' };
  const utf16 = Buffer.from(`\ufeff${text}`, 'utf16le');
  for (const content of [`\ufeff${text}`, utf16, JSON.stringify([typed])]) {
    const { access } = await open(t, { FASTPACA_KEYS_FILE: saved(content) });
    assert.deepEqual((await access(keyOf('a'))).json().rights, ['read']);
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

test('a keys file that breaks leaves its keys in force, and an empty list revokes all', async (t) => {
  const path = saved(keysJson({ a: { rights: ['read'] } }));
  const { status, logger } = await open(t, { FASTPACA_KEYS_FILE: path });
  writeFileSync(path, '[{');
  await until('the error', () => JSON.stringify(logger.lines).includes('keys_refused'));
  assert.equal(await status(keyOf('a')), 200);
  writeFileSync(path, '[]');
  await until('the revocation', async () => (await status(keyOf('a'))) === 401);
  assert.equal(await status('anything'), 401);
});

test('JWTs of every algorithm are verified, also by keys without a kid', async (t) => {
  const algorithms = ['RS256', 'PS384', 'ES256', 'ES256', 'ES512', 'EdDSA', 'Ed25519'];
  const signers = await Promise.all(algorithms.map((alg) => signer(alg)));
  const { status } = await open(t, {
    FASTPACA_JWT_JWKS: saved(JSON.stringify({ keys: signers.map(({ jwk }) => jwk) })),
    FASTPACA_JWT_SECRET: `another-secret-of-16,${SECRET}`,
  });
  for (const { token } of signers) assert.equal(await status(token), 200);
  assert.equal(await status(await jwt({}, { alg: 'HS512' })), 200);
  assert.equal(await status((await signer('ES256')).token), 401);
});

test('claims become the grant, and unusable ones are refused', async (t) => {
  const { access, status } = await open(t, {
    FASTPACA_JWT_SECRET: SECRET,
    FASTPACA_JWT_ISSUER: 'https://id.example',
    FASTPACA_JWT_AUDIENCE: 'store',
  });
  const base = { iss: 'https://id.example', aud: ['web', 'store'], exp: 4e9 };
  const given = { ...base, sub: 'ada', tenant: 17, contexts: 'a*', scope: 'openid read rewrite' };
  assert.deepEqual((await access(await jwt(given))).json(), {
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
  const issuer = createServer((_, response) => {
    response.writeHead(keys === null ? 500 : 200).end(JSON.stringify({ keys }));
  });
  await once(issuer.listen(0, '127.0.0.1'), 'listening');
  t.after(() => issuer.close().closeAllConnections());
  const url = `http://127.0.0.1:${(issuer.address() as AddressInfo).port}/jwks`;
  const { status } = await open(t, { FASTPACA_JWT_JWKS: url });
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
  const { status } = await open(t, { FASTPACA_JWT_JWKS: path });
  writeFileSync(path, JSON.stringify({ keys: [second.jwk] }, null, 1));
  assert.equal(await status(second.token), 200);
});

test('a refusal says whether the token is invalid, or lacks a right', async (t) => {
  const { app } = await open(t, { FASTPACA_JWT_SECRET: SECRET });
  const challenge = async (credential: string | null) =>
    (await app.inject({ url: '/v1/contexts/c', headers: bearer(credential) })).headers[
      'www-authenticate'
    ];
  assert.equal(await challenge(null), 'Bearer');
  assert.equal(await challenge(await jwt({ exp: 1 })), 'Bearer error="invalid_token"');
  assert.equal(await challenge(await jwt({})), 'Bearer error="insufficient_scope"');
});

test('CORS follows the token, and a forged one opens nothing', async (t) => {
  for (const env of [{ FASTPACA_API_KEY: OPERATOR }, {}]) {
    const { app } = await open(t, env);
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

test('a refused client certificate is answered 401, with a line in the audit trail', async (t) => {
  const lines: object[] = [];
  const tls = { refusal: () => 'No certificate.', createServer };
  const write = ({ what, status, reason }: AuditLine) => lines.push({ what, status, reason });
  const audit = { write, keyIdOf: () => undefined };
  const { app } = await startApp({}, { tls, audit } as never);
  t.after(() => app.close());
  assert.equal((await app.inject('/v1/contexts/c')).json().message, 'No certificate.');
  assert.deepEqual(lines, [{ what: 'getContext', status: 401, reason: 'No certificate.' }]);
});

test('limits and the audit trail are set as people write them, or refused', () => {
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
  assert.deepEqual(loadConfig({ FASTPACA_AUDIT: 'File' }).audit, { path: 'data/audit.jsonl' });
  assert.throws(() => loadConfig({ FASTPACA_AUDIT: 'true' }), /off, stdout, file/);
  assert.throws(() => loadConfig({ FASTPACA_KEYS_FILE: ' ' }), /set but empty/);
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
      FASTPACA_JWT_JWKS: saved(JSON.stringify({ keys: [jwk, secret] })),
      FASTPACA_JWT_AUDIENCE: 'store',
    };
    await assert.rejects(startApp(env), /public keys only/);
  }
});

test('the audit trail tells a write that failed from one that may have been applied', async (t) => {
  const outcomes: string[] = [];
  const write = ({ outcome }: AuditLine) => outcomes.push(outcome);
  const { app, store } = await startApp({}, { audit: { write, keyIdOf() {} } } as never);
  t.after(() => app.close());
  for (const failure of [
    new ApiError('raft_unavailable', 'No leader.', { outcome: 'not_applied' }),
    new ApiError('raft_unavailable', 'No answer.', { outcome: 'unknown' }),
    new Error('a defect'),
  ]) {
    store.failure = failure;
    await app.inject({ method: 'DELETE', url: '/v1/contexts/c' });
  }
  assert.deepEqual(outcomes, ['failed', 'unknown', 'unknown']);
});
