/** Settings that turn the claims of a JWT into rights, and the providers of docs/access/sign-in.md. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test, type TestContext } from 'node:test';
import { jwtWarnings } from '../../src/access/index.ts';
import { isForPerson } from '../../src/access/person-or-machine.ts';
import { loadConfig } from '../../src/config/config.ts';
import { startApp } from '../support/http-double.ts';
import { openApp } from './app.ts';
import { jwt, SECRET } from './setup.ts';
import { STOCK } from './stock-tokens.ts';

/** Settings without their prefix FASTPACA_JWT_. */
type Settings = Readonly<Record<string, string>>;

const envOf = (settings: Settings) =>
  Object.fromEntries(
    Object.entries({ SECRET, AUDIENCE: '*', ...settings }).map(([name, text]) => [
      `FASTPACA_JWT_${name}`,
      text,
    ]),
  );

/** Resolves to a function that gives the answer of GET /v1/access for claims. */
async function open(t: TestContext, settings: Settings) {
  const { access } = await openApp(t, envOf(settings));
  return async (claims: object, typ = 'JWT') => access(await jwt(claims, { alg: 'HS256', typ }));
}

const page = readFileSync(new URL('../../docs/access/sign-in.md', import.meta.url), 'utf8');
const ROWS = [...page.matchAll(/^\| ([\w ]+), [^|]+ \| `https[^|]+ \|(.*)\|$/gm)].map(
  ([, provider = '', cells = '']) => {
    const [AUDIENCE = '', CONTEXTS = '', TENANT = ''] = cells.replace(/[` ]/g, '').split('|');
    return { provider, AUDIENCE, CONTEXTS, TENANT };
  },
);

test('the table of the docs has every provider', () => {
  assert.deepEqual(
    ROWS.map(({ provider }) => provider),
    Object.keys(STOCK),
  );
});

for (const { provider, TENANT, ...row } of ROWS) {
  const { person, machine, gets, audience } = STOCK[provider] ?? assert.fail(provider);

  test(`${provider}: a user gets their own contexts, in this application only`, async (t) => {
    const access = await open(t, { ...row, RIGHTS: 'read,write', ...(TENANT && { TENANT }) });
    const { contexts, tenant, rights, operator } = await access(person);
    assert.deepEqual(
      [contexts, tenant, rights, operator],
      [[`${gets[0]}*`], gets[1] ?? null, ['read', 'write'], false],
    );
    const foreign = await access({ ...person, [audience]: 'billing' });
    assert.match(foreign.message, /aud is "billing".*FASTPACA_JWT_AUDIENCE/);
    assert.match((await access({ ...person, exp: undefined })).message, /missing.*"exp"/);
  });

  test(`${provider}: without a limit a person is refused, and so is a machine`, async (t) => {
    const access = await open(t, { RIGHTS: 'read' });
    for (const claims of [person, machine ?? person]) {
      assert.match((await access(claims)).message, /limits it.*FASTPACA_JWT_CONTEXTS.* or to \*/);
    }
  });
}

test('any claim or setting that limits a person lets the token in, as does *', async (t) => {
  const person = { sub: 'ada', scope: 'openid read admin' };
  const plain = await open(t, {});
  assert.equal((await plain({ ...person, tenant: 'acme' })).tenant, 'acme');
  assert.deepEqual((await plain({ ...person, contexts: 'a*' })).contexts, ['a*']);
  assert.equal((await (await open(t, { TENANT: 'acme' }))(person)).tenant, 'acme');
  const former = await open(t, { CONTEXTS: '*' });
  assert.equal((await former(person)).operator, true);
  assert.deepEqual((await former({ ...person, contexts: 'a*' })).contexts, ['a*']);
});

test('an admin of only some contexts is no operator', async (t) => {
  const access = await open(t, {});
  const admin = { sub: 'backend', scope: 'read admin' };
  assert.equal((await access({ ...admin, contexts: '*' })).operator, true);
  assert.equal((await access({ ...admin, contexts: 'a*' })).operator, false);
});

test('a person shows without the scope openid too', () => {
  const identity = { iss: 'i', sub: 'ada', aud: 'web', iat: 1 };
  const named = { sub: '1', preferred_username: 'service-account-web' };
  for (const [claims, typ, isPerson] of [
    [{ sub: 'backend', scope: 'read admin' }, 'JWT', false],
    [{ sub: 'web', client_id: 'web', scope: 'openid' }, 'at+jwt', false],
    [{ sub: 'ada', client_id: 'web' }, 'at+jwt', true],
    [{ sub: 'google-oauth2|17', azp: 'web' }, 'JWT', true],
    [{ sub: 'ada', scp: ['offline_access'] }, 'JWT', true],
    [{ sub: 'ada', oid: 'o', tid: 't', scp: 'access_as_user' }, 'JWT', true],
    [{ sub: 'ada', uid: 'u', cid: 'web', scp: ['chat'] }, 'JWT', true],
    [{ sub: 'ada', email: 'ada@a.example' }, 'JWT', true],
    [{ sub: 'ada', sid: 's' }, 'JWT', true],
    [identity, 'JWT', true],
    [{ ...identity, roles: ['read'] }, 'JWT', false],
    [named, 'JWT', false],
    [{ ...named, sid: 's' }, 'JWT', true],
  ] as const) {
    const verified = { payload: claims, protectedHeader: { alg: 'HS256', typ } };
    assert.equal(isForPerson(verified), isPerson, JSON.stringify(claims));
  }
});

test('no value of a claim reaches into the contexts of another', async (t) => {
  const access = await open(t, { CONTEXTS: 'u.{sub}--*, handbook' });
  assert.deepEqual((await access({ sub: 17 })).contexts, ['u.17--*', 'handbook']);
  assert.deepEqual((await access({ sub: 'a-b{sub}$&' })).contexts[0], 'u.a-b{sub}$&--*');
  const values = ['*', 'a*', 'a/b', 'a,b', '', 'a\x1fb', 'a--b', 'a-', 1.5, true, ['a'], {}];
  for (const sub of values) assert.match((await access({ sub })).message, /the claim sub/);
  for (const sub of [null, undefined]) {
    assert.match((await access({ sub })).message, /lacks the claim sub/);
  }
  const narrowed = await access({ sub: 'a', contexts: ['u.a--1', 'u.b--*', 'hand*'] });
  assert.deepEqual(narrowed.contexts, ['u.a--1', 'handbook']);
  const nested = await open(t, { CONTEXTS: '{org_id}/{sub}/*' });
  assert.deepEqual((await nested({ org_id: 'o', sub: 'a' })).contexts, ['o/a/*']);
});

test('tenant and rights come from claims of any name', async (t) => {
  const TENANT = '{https://app.example/org.id}';
  const access = await open(t, { TENANT, RIGHTS: 'read {scp}' });
  const inOrg = (id: unknown, scp: unknown = '') =>
    access({ 'https://app.example/org': { id }, scp, scope: 'admin', tenant: 'other' });
  const { tenant, rights } = await inOrg('auth0|17', 'append a,admin');
  assert.deepEqual([tenant, rights], ['auth0|17', ['read', 'append']]);
  assert.deepEqual((await inOrg(7, ['write'])).rights, ['read', 'write']);
  for (const id of ['*', 'a b', '', null]) assert.equal((await inOrg(id)).error, 'unauthorized');
  assert.match((await inOrg('a', null)).message, /lacks the claim scp/);
  const inherited = await open(t, { TENANT: '{constructor.name}' });
  assert.match((await inherited({})).message, /lacks the claim/);
});

test('issuer and audience take lists, and one value may have commas', async (t) => {
  const access = await open(t, { ISSUER: 'CN=id,O=acme', AUDIENCE: 'web, app,', CONTEXTS: '*' });
  const iss = 'CN=id,O=acme';
  for (const aud of ['web', ['x', 'app']]) assert.equal((await access({ iss, aud })).via, 'jwt');
  for (const more of [{}, { aud: '' }, { aud: 'x', azp: 'web' }, { aud: 'web', iss: 'x' }]) {
    assert.equal((await access({ iss, ...more })).error, 'unauthorized', JSON.stringify(more));
  }
});

test('the audience is aud, else client_id, else azp', async (t) => {
  const access = await open(t, { AUDIENCE: 'web', CONTEXTS: '*' });
  for (const [first, second] of [
    ['aud', 'client_id'],
    ['aud', 'azp'],
    ['client_id', 'azp'],
  ] as const) {
    assert.equal((await access({ [first]: 'web', [second]: 'x' })).via, 'jwt', first);
    assert.equal((await access({ [first]: 'x', [second]: 'web' })).error, 'unauthorized', second);
  }
});

test('a key set and a secret need an audience, and only a lone * accepts every one', async (t) => {
  for (const env of [{ FASTPACA_JWT_JWKS: 'keys.json' }, { FASTPACA_JWT_SECRET: SECRET }]) {
    assert.throws(() => loadConfig(env), /FASTPACA_JWT_AUDIENCE must be set.*='\*'/);
    loadConfig({ ...env, FASTPACA_JWT_AUDIENCE: '*' });
  }
  const any = await open(t, { AUDIENCE: '*', CONTEXTS: '*' });
  assert.equal((await any({ aud: 'other' })).via, 'jwt');
  const listed = await open(t, { AUDIENCE: 'web,*', CONTEXTS: '*' });
  assert.equal((await listed({ aud: 'other' })).error, 'unauthorized');
});

test('a setting that cannot mean what it seems to stops the start', async () => {
  for (const [name, text, cause] of [
    ['AUDIENCE', '', /set but empty/],
    ['AUDIENCE', ',', /commas between/],
    ['AUDIENCE', '["a","b"]', /without quotes and brackets/],
    ['CONTEXTS', ' ', /set but empty/],
    ['CONTEXTS', '"{sub}/*"', /quotes arrived/],
    ['CONTEXTS', '{sub}*', /put \/ before/],
    ['CONTEXTS', '${sub}/*', /no \$/],
    ['CONTEXTS', '{{sub}}/*', /one pair/],
    ['CONTEXTS', '{sub/*', /one pair/],
    ['CONTEXTS', '{a}{b}/*', /separator/],
    ['CONTEXTS', '*/{sub}', /only at its end/],
    ['CONTEXTS', '{sub}/* shared', /commas between/],
    ['CONTEXTS', '{sub}/', /ends in \*/],
    ['TENANT', '*', /a claim such as/],
    ['RIGHTS', 'read wirte', /words of read/],
    ['RIGHTS', '{a}d', /words of read/],
  ] as const) {
    await assert.rejects(startApp(envOf({ [name]: text })), ({ message }: Error) => {
      assert.match(message, cause);
      return message.startsWith(`FASTPACA_JWT_${name} `);
    });
  }
  assert.throws(() => loadConfig({ FASTPACA_JWT_RIGHTS: 'read' }), /FASTPACA_JWT_JWKS must be set/);
  assert.equal(loadConfig({ FASTPACA_JWT_AUDIENCE: '' }).jwt, null);
});

test('doubtful settings get a warning', () => {
  const warnings = (settings: Settings) => jwtWarnings(loadConfig(envOf(settings)).jwt).join();
  assert.equal(warnings({ AUDIENCE: 'a, b', CONTEXTS: '*' }), '');
  assert.match(warnings({}), /CONTEXTS is not set.*refused/);
  assert.match(warnings({ AUDIENCE: 'a b' }), /"a b": a list needs commas/);
  assert.match(warnings({ SECRET: 's'.repeat(31) }), /shorter than 32/);
  assert.doesNotMatch(warnings({ SECRET: 's'.repeat(32) }), /shorter/);
  assert.match(warnings({ CONTEXTS: '{sub}/*' }), /RIGHTS is not set/);
  for (const shared of [{ TENANT: 'org_id' }, { CONTEXTS: 'sub/*' }]) {
    assert.match(warnings({ RIGHTS: 'read', ...shared }), /share their contexts/);
  }
});
