/** Every call and stream against every kind of caller, on a real node. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { base64url, exportJWK, exportSPKI, generateKeyPair } from 'jose';
import { RIGHTS, type CallNeeds } from '../../src/base/rights.ts';
import { startModel } from '../support/model/index.ts';
import { call, until } from '../support/processes.ts';
import { refusal, SseClient, StreamClient, streamUrl } from '../support/stream-client.ts';
import { CALLS, fill, namesContext, send, type Example } from './calls.ts';
import { bearer, GuardedCluster, jwt, keyOf, OPERATOR, said, SECRET } from './setup.ts';

const ALL = ['read', 'write', 'admin'];
const tenant = 'acme';
const rsa = await generateKeyPair('RS256');
const cluster = await GuardedCluster.start(
  1,
  {
    read: { tenant, rights: ['read'] },
    write: { tenant, rights: ['write'] },
    append: { tenant, rights: ['append'] },
    admin: { tenant, rights: ['admin'] },
    generate: { tenant, rights: ['generate'] },
    any: { tenant: '*', rights: RIGHTS },
    owner: { tenant, rights: ALL },
    scoped: { tenant, rights: RIGHTS, contexts: 'own-*' },
    other: { tenant: 'other', rights: RIGHTS },
    plain: { rights: ['read', 'write'] },
    spender: { tenant, rights: RIGHTS },
    onCall: { rights: ['admin'] },
    expired: { tenant, rights: ALL, expires_at: '2020-01-01' },
    revoked: { tenant, rights: ALL },
  },
  {
    env: {
      FASTPACA_TENANT_LIMITS: 'share=100',
      FASTPACA_UPSTREAM_URL: (await startModel()).url,
      FASTPACA_JWT_SECRET: SECRET,
      FASTPACA_JWT_AUDIENCE: '*',
      FASTPACA_JWT_JWKS: '{folder}/jwks.json',
    },
    files: { 'jwks.json': JSON.stringify({ keys: [await exportJWK(rsa.publicKey)] }) },
  },
);
after(() => cluster.stop());
const owner = cluster.as(keyOf('owner'));
const everything = { contexts: ['*'], rights: ['read', 'write'] };
const claims = { tenant, scope: ALL.join(' ') };
const token = await cluster.token(keyOf('owner'), everything);
const orphan = await cluster.token(keyOf('revoked'), everything);
await cluster.as(orphan)('GET', '/access');
await cluster.change({ revoked: null });

const encoded = (value: object): string => base64url.encode(JSON.stringify(value));
const [tokenHeader, tokenClaims = '', tokenSignature] = token.split('.');
const widened = {
  ...JSON.parse(atob(tokenClaims.replace(/-/g, '+').replace(/_/g, '/'))),
  ...claims,
};

interface Caller {
  readonly credential: string | null;
  /** Absent: it gets 401. */
  readonly has?: readonly Example['needs'][number][];
  /** The status for a context of acme that is not its own. */
  readonly foreign?: 403 | 404;
  readonly headers?: object;
}

const WHOLE = ['read', 'write', 'admin', 'all contexts'] as const;
const CALLERS: Readonly<Record<string, Caller>> = {
  'no key': { credential: null },
  'unknown key': { credential: keyOf('nobody') },
  'expired key': { credential: keyOf('expired') },
  'revoked key': { credential: keyOf('revoked') },
  'token of a revoked key': { credential: orphan },
  'token with changed claims': {
    credential: `${tokenHeader}.${encoded(widened)}.${tokenSignature}`,
  },
  'token without its signature': { credential: `${tokenHeader}.${tokenClaims}.` },
  'expired JWT': { credential: await jwt({ ...claims, exp: Date.now() / 1000 - 1 }) },
  'JWT without exp': { credential: await jwt({ ...claims, exp: undefined }) },
  'wrong signature': { credential: await jwt(claims, undefined, Buffer.from(`${SECRET}!`)) },
  'alg: none': { credential: `${encoded({ alg: 'none' })}.${encoded({ ...claims, exp: 4e9 })}.` },
  'public key as HMAC secret': {
    credential: await jwt(claims, undefined, Buffer.from(await exportSPKI(rsa.publicKey))),
  },
  "token signed with the issuer's secret": {
    credential: await jwt(widened, { alg: 'HS256', typ: 'fastpaca+jwt' }),
  },
  'JWT that brings its own key': {
    credential: await generateKeyPair('RS256').then(async ({ publicKey, privateKey }) =>
      jwt(claims, { alg: 'RS256', jwk: await exportJWK(publicKey) }, privateKey),
    ),
  },
  read: { credential: keyOf('read'), has: ['key', 'read', 'all contexts'] },
  write: { credential: keyOf('write'), has: ['key', 'write', 'all contexts'] },
  append: { credential: keyOf('append'), has: ['key', 'append', 'all contexts'] },
  generate: { credential: keyOf('generate'), has: ['key', 'generate', 'all contexts'] },
  'key for any tenant': {
    credential: keyOf('any'),
    has: ['key', 'generate', ...WHOLE],
    headers: { 'fastpaca-tenant': tenant },
  },
  'key for any tenant, in another': {
    credential: keyOf('any'),
    has: ['key', 'generate', ...WHOLE],
    headers: { 'fastpaca-tenant': 'other' },
    foreign: 404,
  },
  admin: { credential: keyOf('admin'), has: ['key', 'admin', 'all contexts'] },
  'all rights in the tenant': { credential: keyOf('owner'), has: ['key', ...WHOLE] },
  'other contexts': {
    credential: keyOf('scoped'),
    has: ['key', 'generate', ...WHOLE.slice(0, 3)],
    foreign: 403,
  },
  'other tenant': { credential: keyOf('other'), has: ['key', 'generate', ...WHOLE], foreign: 404 },
  'no tenant': {
    credential: keyOf('plain'),
    has: ['key', 'read', 'write', 'all contexts'],
    foreign: 404,
  },
  'operator without read': {
    credential: keyOf('onCall'),
    has: ['key', 'admin', 'all contexts', 'operator'],
  },
  operator: { credential: OPERATOR, has: ['key', 'generate', ...WHOLE, 'operator'], foreign: 404 },
  'operator in the tenant': {
    credential: OPERATOR,
    has: ['key', 'generate', ...WHOLE],
    headers: { 'fastpaca-tenant': tenant },
  },
  JWT: { credential: await jwt(claims, { alg: 'RS256' }, rsa.privateKey), has: WHOLE },
  'JWT without scope': { credential: await jwt({ tenant }), has: [] },
  'JWT of a person, without a limit': { credential: await jwt({ scope: 'openid read write' }) },
  'JWT of a person, with other contexts': {
    credential: await jwt({ tenant, contexts: 'own-*', scope: 'openid read write' }),
    has: ['read', 'write'],
    foreign: 403,
  },
  'token that appends': {
    credential: await cluster.token(keyOf('owner'), { ...everything, rights: ['read', 'append'] }),
    has: ['read', 'append', 'all contexts'],
  },
  token: { credential: token, has: ['read', 'write', 'all contexts'] },
};

function expected({ has, foreign }: Caller, { name, path, status, needs }: Example): number {
  if (has === undefined) return 401;
  const held = has.includes('write') ? [...has, 'append'] : has;
  if (!needs.every((need) => held.includes(need))) return 403;
  if (foreign === undefined) return status;
  if (name === 'eraseTenant') return has.includes('operator') ? status : 403;
  // It creates a context of the caller's own tenant.
  if (name === 'putContext' && foreign === 404) return 201;
  // The gateway creates one too, or needs none.
  if (needs.includes('generate') && foreign === 404) return status;
  // Its result is empty, as for a context that does not exist yet.
  if (name === 'mcp' && foreign === 404) return 200;
  if (name === 'addToDrafts' && foreign === 403) return 403;
  return path.includes('{id}') ? foreign : status;
}

let contexts = 0;
async function filled(): Promise<string> {
  const id = `c${++contexts}`;
  await fill(owner, id);
  return id;
}

test('the table has every call of the OpenAPI document, with its x-needs', async () => {
  const { json } = await call(`${cluster.url()}/openapi.json`);
  type Operation = { operationId: string; 'x-needs': CallNeeds };
  const documented = Object.entries(json['paths'] as Record<string, Record<string, Operation>>)
    // The table's calls must end, and a stream does not.
    .filter(([path]) => path.startsWith('/v1') && !path.endsWith('/stream'))
    .flatMap(([, methods]) => Object.values(methods));
  const names = documented.map(({ operationId }) => operationId);
  assert.deepEqual(new Set(CALLS.map(({ name }) => name)), new Set([...names, 'mcp']));
  for (const { operationId, 'x-needs': needs } of documented) {
    const row = CALLS.find(({ name }) => name === operationId)?.needs ?? [];
    // The rights of a token are in its request.
    const asked = operationId === 'createToken' ? [] : row;
    const wanted = asked.map((one) => one.replace('operator', 'admin'));
    const rights = RIGHTS.filter((right) => wanted.includes(right));
    assert.deepEqual(needs.rights.toSorted(), rights.toSorted(), operationId);
    assert.equal(needs.on === 'cluster', row.includes('operator'), operationId);
  }
});

/** Calls that are only passed on to the model need no other right. */
const changesContext = (example: Example): boolean =>
  example.method !== 'GET' && namesContext(example) && example.needs.join() !== 'generate';

for (const example of CALLS) {
  test(`${example.method} ${example.path.slice(0, 50)}`, async () => {
    const [found, wanted]: Record<string, number>[] = [{}, {}];
    const untouched = await filled();
    const before = (await owner('GET', `/contexts/${untouched}`)).text;
    const cells = Object.entries(CALLERS).map(([name, caller]) => ({
      name,
      caller,
      status: expected(caller, example),
    }));
    const isAllowed = ({ status }: { status: number }): boolean => status === example.status;
    const run = async ({ name, caller, status }: (typeof cells)[number], id: string) => {
      const ask = cluster.as(caller.credential);
      Object.assign(found ?? {}, { [name]: (await send(ask, example, id, caller.headers)).status });
      Object.assign(wanted ?? {}, { [name]: status });
    };
    for (const cell of cells.filter((one) => !isAllowed(one))) {
      await run(cell, cell.status === 201 ? await filled() : untouched);
    }
    assert.equal((await owner('GET', `/contexts/${untouched}`)).text, before);
    for (const cell of cells.filter(isAllowed)) {
      await run(cell, changesContext(example) ? await filled() : untouched);
    }
    assert.deepEqual(found, wanted);
  });
}

const STREAM: Example = { name: '', method: 'GET', path: '{id}', status: 200, needs: ['read'] };

type Open = (url: string, headers: Record<string, string>) => Promise<number>;
const openEvents: Open = async (url, headers) => {
  const client = await SseClient.open(url, headers);
  client.close();
  return client.status;
};
const openSocket: Open = (url, headers) =>
  StreamClient.open(url.replace('http', 'ws'), headers).then(
    (client) => {
      client.close();
      return 200;
    },
    async () => (await refusal(url, headers)).status,
  );
const openExport: Open = async (url, headers) =>
  (await call(url, 'GET', undefined, { ...headers, accept: 'application/x-ndjson' })).status;

for (const [kind, path, open] of [
  ['WebSocket', 'stream', openSocket],
  ['server-sent events', 'stream', openEvents],
  ['stream of a draft', 'drafts/d/stream', openEvents],
  ['export', 'messages', openExport],
] as const) {
  test(`${kind}, with the credential in a header and in the URL`, async () => {
    const url = `${cluster.url()}/v1/contexts/${await filled()}/${path}`;
    for (const [name, caller] of Object.entries(CALLERS)) {
      const { credential, headers } = caller;
      const status = expected(caller, STREAM);
      assert.equal(await open(url, { ...bearer(credential), ...headers }), status, name);
      const isForPages = credential?.startsWith('ey') === true && kind !== 'export';
      const inUrl = await open(`${url}?access_token=${credential}`, { ...headers });
      assert.equal(inUrl, isForPages ? status : 401, `${name}, in the URL`);
    }
  });
}

test('streams end with their credential, and others go on', async () => {
  const entry = { tenant, rights: ['read', 'write'] };
  const names = ['removed', 'narrowed', 'moved', 'dated', 'kept'];
  await cluster.change(Object.fromEntries(names.map((name) => [name, entry])));
  const id = await filled();
  const url = `${cluster.url()}/v1/contexts/${id}`;
  const connect = async (credential: string) => ({
    socket: await StreamClient.open(streamUrl(cluster.url(), id), bearer(credential)),
    events: await SseClient.open(`${url}/stream`, bearer(credential)),
    draft: await SseClient.open(`${url}/drafts/d/stream`, bearer(credential)),
  });
  const ending = [];
  for (const name of names.slice(0, -1)) {
    ending.push(await connect(keyOf(name)));
    ending.push(await connect(await cluster.token(keyOf(name), { contexts: [id] })));
  }
  ending.push(
    await connect(await cluster.token(keyOf('kept'), { contexts: [id], ttl_seconds: 3 })),
  );
  ending.push(await connect(await jwt({ ...claims, exp: Date.now() / 1000 + 3 })));
  const staying = [await connect(keyOf('kept')), await connect(token)];
  await cluster.change({
    removed: null,
    narrowed: { ...entry, rights: ['write'] },
    moved: { ...entry, tenant: 'other' },
    dated: { ...entry, expires_at: new Date().toISOString() },
  });
  for (const { socket, events, draft } of ending) {
    assert.equal((await socket.end()).code, 1008);
    await until('the end of the events', () => events.isOver && draft.isOver);
  }
  await owner('POST', `/contexts/${id}/messages`, { message: said('after') });
  for (const { socket, events, draft } of staying) {
    await until('the message', () => socket.of('message').length > 0 && events.events.length > 0);
    assert.equal(draft.isOver, false);
    for (const stream of [socket, events, draft]) stream.close();
  }
  assert.ok(ending.every(({ socket }) => socket.of('message').length === 0));
});

test('an export is cut off when its key is removed', async () => {
  await cluster.change({ exporter: { tenant, rights: ['read'] } });
  const messages = Array.from({ length: 40 }, () => said('a '.repeat(400_000), { token_count: 1 }));
  await owner('POST', '/contexts/large/messages', { messages, create: true });
  const headers = { ...bearer(keyOf('exporter')), accept: 'application/x-ndjson' };
  const unread = await fetch(`${cluster.url()}/v1/contexts/large/messages`, { headers });
  const witness = await StreamClient.open(
    streamUrl(cluster.url(), 'large'),
    bearer(keyOf('exporter')),
  );
  await cluster.change({ exporter: null });
  await witness.end();
  await assert.rejects(unread.text(), /terminated/);
});

test('a key without read gets no window with its write', async () => {
  const path = `/contexts/${await filled()}/messages`;
  const body = { message: said('a'), window: true };
  const { status, json } = await cluster.as(keyOf('write'))('POST', path, body);
  assert.deepEqual([status, json['window']], [201, undefined]);
  assert.match(JSON.stringify(json['window_error']), /forbidden.*read/);
});

test('a prefix limits forks, listings and tokens', async () => {
  const scoped = cluster.as(keyOf('scoped'));
  for (const id of ['own-1', 'own-2', 'owner']) await fill(owner, id);
  assert.equal((await scoped('POST', '/contexts/own-1/fork', { id: 'theirs' })).status, 403);
  assert.equal((await scoped('POST', '/contexts/own-1/fork', { id: 'own-3' })).status, 201);
  const listed = async (credential: string, query: string) => {
    const { status, json } = await cluster.as(credential)('GET', `/contexts?${query}`);
    const ids = (json['contexts'] as { id: string }[] | undefined)?.map(({ id }) => id);
    return ids?.sort().join() ?? status;
  };
  for (const query of ['', 'prefix=ow', 'order=updated_at', 'metadata.user=u-1']) {
    assert.equal(await listed(keyOf('scoped'), query), 'own-1,own-2,own-3', query);
  }
  assert.equal(await listed(keyOf('scoped'), 'prefix=c'), 403);
  const two = await cluster.token(keyOf('scoped'), { contexts: ['own-1*', 'own-2'] });
  const queries = ['', 'prefix=own-1', 'prefix=own-2'];
  assert.deepEqual(await Promise.all(queries.map((one) => listed(two, one))), [
    'own-1,own-2',
    'own-1',
    'own-2',
  ]);
  for (const contexts of [['own*'], ['*'], ['own-1', 'owner']]) {
    assert.equal((await scoped('POST', '/tokens', { contexts })).status, 403);
  }
  assert.equal((await scoped('POST', '/tokens', { contexts: ['own-1'], rights: ALL })).status, 400);
  assert.equal((await scoped('POST', '/tokens', { contexts: ['own-*/chat'] })).status, 400);
});

test('a key for any tenant must name one, and its tokens stay in it', async () => {
  const any = cluster.as(keyOf('any'));
  const id = await filled();
  for (const example of CALLS.filter(({ name }) => name !== 'getAccess')) {
    const { status, text } = await send(any, example, id);
    assert.equal(status, example.needs.includes('operator') ? 403 : 400, example.name);
    if (status === 400) assert.match(text, /Fastpaca-Tenant/);
  }
  const { json: own } = await any('GET', '/access');
  assert.deepEqual([own['tenant'], own['operator']], ['*', false]);
  assert.equal((await any('GET', '/contexts', undefined, { 'fastpaca-tenant': '*' })).status, 400);
  const { json } = await any('POST', '/tokens', everything, { 'fastpaca-tenant': tenant });
  const page = cluster.as(String(json['token']));
  assert.equal((await page('GET', `/contexts/${id}`)).status, 200);
  const elsewhere = await page('GET', '/contexts', undefined, { 'fastpaca-tenant': 'other' });
  assert.equal(elsewhere.status, 403);
});

test('the right to append creates contexts with their settings, and changes none', async () => {
  const page = cluster.as(keyOf('append'));
  const settings = { token_budget: 500, metadata: { title: 'Trip' } };
  assert.equal((await page('PUT', '/contexts/added', settings)).status, 201);
  assert.equal((await page('PUT', '/contexts/added', settings)).status, 200);
  assert.equal((await page('PUT', '/contexts/added', { ttl_seconds: 60 })).status, 403);
  const again = { message: said('a'), create: { token_budget: 9 } };
  assert.equal((await page('POST', '/contexts/added/messages', again)).status, 201);
  assert.equal((await owner('GET', '/contexts/added')).json['token_budget'], 500);
  const large = { message: said('word '.repeat(50_000)), upsert: true };
  assert.equal((await page('POST', '/contexts/added/messages', large)).status, 403);
  const dated = { message: said('a'), imported: {} };
  assert.equal((await page('POST', '/contexts/added/messages', dated)).status, 403);
  assert.equal((await page('POST', '/tokens', { ...everything, rights: ['write'] })).status, 403);
});

test('of two calls that create one context, that with the right to append changes nothing', async () => {
  for (let i = 0; i < 10; i++) {
    const put = (key: string) =>
      cluster.as(keyOf(key))('PUT', `/contexts/raced-${i}`, { metadata: { by: key } });
    await Promise.all([put('write'), put('append')]);
    assert.deepEqual((await owner('GET', `/contexts/raced-${i}`)).json['metadata'], {
      by: 'write',
    });
  }
});

const SUMMARY = { policy: { strategy: 'summary' } };

test('only the right generate chooses the policy summary, by any call', async () => {
  const spending = { ...everything, rights: ['read', 'append', 'write', 'generate'] };
  assert.equal((await owner('POST', '/tokens', spending)).status, 403);
  const refused = [keyOf('owner'), keyOf('append'), await jwt(claims)];
  refused.push(await cluster.token(OPERATOR, everything));
  const allowed = [OPERATOR, keyOf('spender'), await jwt({ tenant, scope: 'write generate' })];
  allowed.push(await cluster.token(keyOf('spender'), spending));
  const write = { message: said('Hello'), create: SUMMARY };
  const calls = [
    ['PUT', '', SUMMARY],
    ['POST', '/messages', write],
    // A worker reads a body of this size.
    ['POST', '/messages', { ...write, message: said('Hello. '.repeat(3000)) }],
    ['POST', '/usage', { input_tokens: 5, create: SUMMARY }],
  ] as const;
  for (const [i, credential] of [...refused, ...allowed].entries()) {
    const ask = cluster.as(credential);
    const expected = allowed.includes(credential) ? /^20\d / : /^403 .*right \\"generate/;
    const check = async (...request: Parameters<typeof ask>): Promise<void> => {
      const { status, text } = await ask(...request);
      assert.match(`${status} ${text}`, expected, request[1]);
    };
    for (const [n, [method, path, body]] of calls.entries()) {
      await check(method, `/contexts/spent-${i}-${n}${path}`, body);
    }
    await ask('PUT', `/contexts/spent-${i}`, {});
    await ask('POST', `/contexts/spent-${i}/drafts`, { id: 'd' });
    await check('POST', `/contexts/spent-${i}/drafts/d/finish`, write);
  }
  assert.equal((await owner('GET', '/contexts/spent-0-1')).status, 404);
  for (const path of ['/conversations', '/conversations/spent-0']) {
    assert.equal((await owner('POST', path, { metadata: {}, ...SUMMARY })).status, 400);
  }
});

test('a caller without generate appends to, changes and forks a context with summaries', async () => {
  await cluster.as(keyOf('spender'))('PUT', '/contexts/summarised', SUMMARY);
  const answers = [
    await owner('POST', '/contexts/summarised/messages', { message: said('Hi'), create: true }),
    await owner('PUT', '/contexts/summarised', { trigger_ratio: 0.9 }),
    await owner('POST', '/contexts/summarised/fork', { id: 'summarised-too' }),
  ];
  assert.equal(answers.map(({ status }) => status).join(), '201,200,201');
  assert.match(answers[2]?.text ?? '', /"strategy":"summary"/);
});

test('a caller with two prefixes creates no conversation, which might land in a shared one', async () => {
  const two = await cluster.token(keyOf('owner'), { ...everything, contexts: ['all/*', 'u/*'] });
  assert.equal((await cluster.as(two)('POST', '/conversations', {})).status, 403);
});

test('only an operator or a key for any tenant chooses one', async () => {
  for (const name of ['other', 'plain']) {
    const ask = cluster.as(keyOf(name));
    assert.equal(
      (await ask('GET', '/contexts', undefined, { 'fastpaca-tenant': tenant })).status,
      403,
    );
  }
  const asked = (name: string) =>
    cluster.as(OPERATOR)('POST', '/tokens', everything, { 'fastpaca-tenant': name });
  assert.equal((await asked('')).status, 400);
  const { json } = await cluster.as(String((await asked(tenant)).json['token']))('GET', '/access');
  assert.deepEqual([json['via'], json['tenant'], json['operator']], ['token', tenant, false]);
});
