/** /mcp passes the hooks of the API, and answers as a stateless server. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';
import { recallTools } from '../../sdk/src/tools.ts';
import { Shares } from '../../src/access/index.ts';
import { ApiError } from '../../src/base/errors.ts';
import { dayOf } from '../../src/http/routes/time-range.ts';
import { GUARDED } from '../access/app.ts';
import { bearer, jwt, keyOf } from '../access/setup.ts';
import { appFor } from '../support/http-double.ts';
import { LIST_TOOLS, MCP_HEADERS, messageOf, toolCall } from '../support/mcp.ts';

const PAGE = { origin: 'https://page.example' };

async function open(t: TestContext, env: Record<string, string> = {}, extra = {}) {
  const node = await appFor(t, env, extra);
  const post = (headers = {}, payload: object | string = LIST_TOOLS, url = '/mcp') =>
    node.app.inject({ method: 'POST', url, payload, headers: { ...MCP_HEADERS, ...headers } });
  return { ...node, post };
}

test('the tools have the words and schemas of the JavaScript client', async (t) => {
  const { post } = await open(t);
  const { anthropic } = recallTools(createClient({ baseUrl: 'http://localhost' }), {});
  const annotations = { readOnlyHint: true, openWorldHint: false };
  assert.deepEqual(
    messageOf((await post()).body).result.tools,
    anthropic.map(({ input_schema: inputSchema, ...tool }) => ({
      ...tool,
      inputSchema,
      annotations,
    })),
  );
});

test('a day may be named as people name it', (t) => {
  // A Thursday.
  t.mock.method(Date, 'now', () => Date.parse('2026-01-08T15:00:00Z'));
  const days = {
    today: 8,
    Yesterday: 7,
    Tuesday: 6,
    'last Friday': 2,
    thursday: 1,
    '2026-01-03': 3,
  };
  for (const [name, day] of Object.entries(days)) {
    const [since, until] = [day, day + 1].map((one) => `2026-01-0${one}T00:00:00.000Z`);
    assert.deepEqual(dayOf(name), { since, until }, name);
  }
  assert.throws(() => dayOf('constructor'), /Today is 2026-01-08/);
});

test('a client that does not name event streams gets JSON', async (t) => {
  const { post } = await open(t);
  for (const accept of ['*/*', '', 'application/json']) {
    const answer = await post({ accept });
    assert.match(String(answer.headers['content-type']), /^application\/json/);
    assert.equal(answer.json().result.tools.length, 2);
  }
});

test('a failure of the store keeps its status, and a bug reaches only the log', async (t) => {
  const failures = [new ApiError('overloaded', 'Busy.'), new Error('a secret')];
  const recall = { recall: () => Promise.reject(failures.shift()) };
  const { post, logger } = await open(t, {}, { recall });
  const ask = () => post({}, toolCall('recall', { q: 'a' }), '/mcp?prefix=u/');
  const busy = await ask();
  assert.deepEqual([busy.statusCode, busy.headers['retry-after']], [429, '1']);
  const broken = await ask();
  assert.deepEqual([broken.statusCode, broken.body.includes('secret')], [500, false]);
  assert.equal(logger.lines.at(-1)?.fields['type'], 'request_failed');
});

test('there is no session: GET and DELETE get 405, and a notification 202', async (t) => {
  const { app, post } = await open(t);
  for (const method of ['GET', 'HEAD', 'DELETE'] as const) {
    const { statusCode, headers } = await app.inject({ method, url: '/mcp' });
    assert.deepEqual([statusCode, headers.allow], [405, 'POST'], method);
  }
  const told = await post({}, { jsonrpc: '2.0', method: 'notifications/initialized' });
  assert.deepEqual([told.statusCode, told.body], [202, '']);
  const metrics = (await app.inject('/metrics')).body;
  assert.match(metrics, /^fastpaca_\w+\{.*"(4xx|405)".*\} 3$/m);
});

test('initialize agrees on each older version', async (t) => {
  const { post } = await open(t);
  for (const protocolVersion of ['2024-11-05', '2025-03-26', '2025-06-18', '2025-11-25']) {
    const params = { protocolVersion, capabilities: {}, clientInfo: { name: 'a', version: '1' } };
    const { body, headers } = await post({}, { ...LIST_TOOLS, method: 'initialize', params });
    assert.equal(messageOf(body).result.protocolVersion, protocolVersion);
    assert.equal(headers['mcp-session-id'], undefined);
  }
});

test('bad requests get errors of JSON-RPC that say what is wrong', async (t) => {
  const { post } = await open(t);
  for (const [answer, status, message] of [
    [await post({}, '{'), 400, /Parse error/],
    [await post({}, ''), 400, /Parse error/],
    [await post({}, [LIST_TOOLS, { ...LIST_TOOLS, id: 2 }]), 400, /one message/],
    [await post({}, `\ufeff${JSON.stringify([LIST_TOOLS, LIST_TOOLS])}`), 400, /one message/],
    [await post({}, { ...LIST_TOOLS, more: 'a'.repeat(70_000) }), 413, /65536 bytes/],
    [await post({ 'content-type': 'text/plain' }), 415, /application\/json/],
    [await post({}, LIST_TOOLS, '/mcp?prefx=a'), 400, /"prefx" is not known/],
    [await post({}, LIST_TOOLS, '/mcp?budget_tokens=1'), 400, /budget_tokens/],
  ] as const) {
    assert.equal(answer.statusCode, status, answer.body);
    assert.match(answer.json().error.message, message);
  }
});

test('it needs a credential, and shares the rate limit with /v1', async (t) => {
  const { app, post } = await open(t, { ...GUARDED, FASTPACA_RATE_LIMIT: '2' });
  const { statusCode, headers } = await post();
  assert.deepEqual([statusCode, headers['www-authenticate']], [401, 'Bearer']);
  const reader = bearer(keyOf('reader'));
  await app.inject({ url: '/v1/access', headers: reader });
  assert.equal((await post(reader)).statusCode, 200);
  const limited = await post(reader);
  assert.deepEqual([limited.statusCode, limited.json().error.data.error], [429, 'rate_limited']);
});

test("it counts for a tenant's requests, and as long work for its share", async (t) => {
  const shares = new Shares(new Map());
  const enter = t.mock.method(shares, 'enter');
  const { post } = await open(t, { ...GUARDED, FASTPACA_TENANT_LIMITS: 'requests=1' }, { shares });
  assert.equal((await post(bearer(keyOf('reader')))).statusCode, 200);
  assert.deepEqual(enter.mock.calls[0]?.arguments.slice(0, 2), ['acme', 'long']);
  assert.equal((await post(bearer(keyOf('reader')))).statusCode, 429);
});

test('an open node refuses foreign names and pages', async (t) => {
  const { post } = await open(t);
  assert.equal((await post({ host: 'rebound.example' })).statusCode, 400);
  assert.equal((await post(PAGE)).statusCode, 403);
  assert.equal((await post({ origin: 'http://localhost', host: 'localhost' })).statusCode, 200);
});

test('pages of allowed origins, and pages with a token, may use it', async (t) => {
  const token = bearer(await jwt({ tenant: 'acme', contexts: 'u/*', scope: 'read' }));
  for (const [env, credential, allowed] of [
    [{ FASTPACA_CORS_ORIGINS: PAGE.origin }, {}, PAGE.origin],
    [{ FASTPACA_CORS_ORIGINS: '*' }, {}, '*'],
    [GUARDED, token, '*'],
  ] as const) {
    const { app, post } = await open(t, env);
    const asked = [...Object.keys(credential), 'content-type,mcp-protocol-version,mcp-name'].join();
    const headers = { ...PAGE, 'access-control-request-headers': asked };
    const preflight = await app.inject({ method: 'OPTIONS', url: '/mcp?prefix=u/', headers });
    assert.equal(preflight.headers['access-control-allow-headers'], asked);
    const answer = await post({ ...PAGE, ...credential });
    assert.equal(answer.statusCode, 200);
    for (const one of [preflight, answer]) {
      assert.equal(one.headers['access-control-allow-origin'], allowed);
    }
  }
});
