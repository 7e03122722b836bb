import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError, ERROR_STATUS, PERMANENT_SECONDS } from '../../src/base/errors.ts';
import type { ErrorCode } from '../../src/base/errors.ts';
import { appFor, ETAG } from '../support/http-double.ts';

const NEW = 'the-new-api-key-1';
const OLD = 'the-old-api-key-1';
const JSON_BODY = { 'content-type': 'application/json' };
const ONE = '{"message":{"role":"user","parts":[]}}';
const APPEND = { method: 'POST', url: '/v1/contexts/c/messages', headers: JSON_BODY, payload: ONE } as const;

test('a purge is answered 202 while it is under way, and 204 once all is gone', async (t) => {
  const { app, store } = await appFor(t);
  for (const [query, verb] of [['purge=true', 'purge'], ['purge=true&keep_id=true', 'clear']]) {
    for (const [complete, status, body] of [[false, 202, '{"status":"purging"}\n'], [true, 204, '']] as const) {
      store.complete = complete;
      const answer = await app.inject({ method: 'DELETE', url: `/v1/contexts/c?${query}` });
      assert.deepEqual([answer.statusCode, answer.body, store.calls.splice(0)], [status, body, [{ verb, id: 'c' }]]);
    }
  }
});

test('HEAD answers what GET would, without the body', async (t) => {
  const { app } = await appFor(t);
  for (const path of ['/v1/contexts/c', '/v1/contexts/c/tail', '/v1/contexts/c/context', '/health/ready', '/metrics', '/openapi.json']) {
    const head = await app.inject({ method: 'HEAD', url: path });
    assert.deepEqual([head.statusCode, head.body], [200, ''], path);
    const get = await app.inject({ method: 'GET', url: path });
    assert.equal(get.headers['content-length'], String(get.rawPayload.length), path);
    assert.equal(head.headers['content-type'], get.headers['content-type'], path);
  }
});

test('the window carries an ETag and answers 304 to the same one', async (t) => {
  const { app } = await appFor(t);
  const first = await app.inject('/v1/contexts/c/context');
  assert.deepEqual([first.statusCode, first.headers.etag], [200, ETAG]);
  const again = await app.inject({ method: 'GET', url: '/v1/contexts/c/context', headers: { 'if-none-match': ETAG } });
  assert.deepEqual([again.statusCode, again.body, again.headers.etag], [304, '', ETAG]);
});

test('every error of the catalogue keeps its status, code, message and fields', async (t) => {
  const { app, store, logger } = await appFor(t);
  for (const [code, status] of Object.entries(ERROR_STATUS)) {
    if (code === 'internal') continue;
    store.failure = new ApiError(code as ErrorCode, `about ${code}`, { expected: 83, found: 84, outcome: 'unknown' });
    const response = await app.inject('/v1/contexts/c');
    assert.equal(response.statusCode, status, code);
    assert.match(String(response.headers['x-request-id']), /^[\da-f-]{36}$/, code);
    const { error } = (await app.inject('/v1/conversations/c')).json();
    assert.deepEqual(error, { message: `about ${code}`, type: status < 500 ? 'invalid_request_error' : 'server_error', param: null, code });
    assert.deepEqual(response.json(), { error: code, message: `about ${code}`, expected: 83, found: 84, outcome: 'unknown' });
    assert.equal(response.headers['retry-after'], status === 429 || status === 503 ? '1' : undefined, code);
    assert.equal(response.headers['www-authenticate'], ({ 401: 'Bearer', 403: 'Bearer error="insufficient_scope"' })[status as number], code);
  }
  assert.deepEqual(logger.lines, [], 'answers meant for clients are not errors of the node');
});

test("an error that will last tells the providers' packages not to retry", async (t) => {
  const { app, store } = await appFor(t);
  const cases = [
    [new ApiError('archive_unavailable', 'off', {}, PERMANENT_SECONDS), 'false'],
    [new ApiError('rate_limited', 'a second before midnight', { limit: 'usd_per_day' }, 1), 'false'],
    [new ApiError('rate_limited', 'too many contexts', { limit: 'contexts' }, 60), 'false'],
    [new ApiError('context_tombstoned', 'deleted'), 'false'],
    [new ApiError('message_exists', 'same id'), 'false'],
    [new ApiError('conflict', 'its user was erased', { reason: 'erased' }), 'false'],
    [new ApiError('archive_unavailable', 'down'), undefined],
    [new ApiError('rate_limited', 'this minute', { limit: 'requests' }, 60), undefined],
    [new ApiError('conflict', 'another turn runs'), undefined],
  ] as const;
  for (const [error, advice] of cases) {
    store.failure = error;
    assert.equal((await app.inject('/v1/conversations/c')).headers['x-should-retry'], advice, error.message);
  }
});

test("a model's path below a wrong base URL gets the right ones, in OpenAI's form", async (t) => {
  const { app } = await appFor(t);
  for (const url of ['/models/gpt-5', '/v1/app/shop/models/meta/llama?a=1']) {
    assert.match((await app.inject(url)).json().error.message, /base URL must be \/v1\/apps\/NAME/, url);
  }
  assert.match((await app.inject({ method: 'DELETE', url: '/v1/models/gpt-5' })).body, /openapi\.json/);
});

test('an unexpected failure is logged with its stack and tells the client nothing of it', async (t) => {
  const { app, store, logger } = await appFor(t);
  store.failure = new TypeError('secret detail');
  for (const [request, id] of [[{ method: 'GET', url: '/v1/contexts/c', headers: { 'x-request-id': 'r-17' } } as const, /^r-17$/], [APPEND, /^[\da-f-]{36}$/]] as const) {
    const response = await app.inject({ ...request });
    assert.equal(response.statusCode, 500);
    assert.equal(response.json<{ error: string }>().error, 'internal');
    assert.ok(!response.body.includes('secret detail'));
    const line = logger.lines.pop();
    assert.equal(line?.level, 'error');
    assert.equal(line?.fields['err'], store.failure);
    assert.match(String(response.headers['x-request-id']), id);
    assert.equal(line.fields['request_id'], response.headers['x-request-id']);
  }
});

test('with API keys, everything under /v1 and nothing else wants one of them', async (t) => {
  const { app, store } = await appFor(t, { FASTPACA_API_KEY: `${NEW},${OLD}` });
  const status = async (url: string, authorization?: string): Promise<number> =>
    (await app.inject({ method: 'GET', url, headers: authorization === undefined ? {} : { authorization } })).statusCode;
  for (const key of [NEW, OLD]) assert.equal(await status('/v1/contexts/c', `Bearer ${key}`), 200);
  for (const header of [undefined, '', 'Bearer', 'Bearer ', 'Bearer wrong', `Bearer ${NEW},${OLD}`, `Basic ${NEW}`, NEW, `Bearer ${NEW} x`]) {
    assert.equal(await status('/v1/contexts/c', header), 401, String(header));
    assert.equal(await status('/v1/cluster', header), 401, String(header));
    assert.equal(await status('/v1/cluster/groups/0/backup', header), 401, String(header));
  }
  assert.equal((await app.inject({ ...APPEND })).statusCode, 401);
  assert.equal(store.calls.length, 2);
  for (const path of ['/health/live', '/health/ready', '/health/ping', '/metrics', '/openapi.json']) assert.equal(await status(path), 200);
});

test('readiness says why not, and asks to be tried again', async (t) => {
  const { app, health } = await appFor(t);
  assert.deepEqual((await app.inject('/health/ready')).json(), { status: 'ready' });
  health.state = { ready: false, status: 'starting', reason: 'waiting for node-3' };
  const response = await app.inject('/health/ready?probe=1');
  assert.deepEqual([response.statusCode, response.json()], [503, { status: 'starting', reason: 'waiting for node-3' }]);
  assert.equal(response.headers['retry-after'], '1');
  assert.equal((await app.inject('/health/live')).statusCode, 200);
});

test('metrics count each kind of answer, and need a token where one is set', async (t) => {
  const { app } = await appFor(t, { FASTPACA_METRICS_TOKEN: NEW });
  assert.equal((await app.inject('/metrics')).statusCode, 401);
  await app.inject({ method: 'DELETE', url: '/v1/contexts/c' });
  for (const accept of ['*/*', 'application/x-ndjson']) await app.inject({ url: APPEND.url, headers: { accept } });
  await app.inject('/nothing');
  const { statusCode, body, headers } = await app.inject({ method: 'GET', url: '/metrics', headers: { authorization: `Bearer ${NEW}` } });
  assert.equal(statusCode, 200);
  assert.match(String(headers['content-type']), /^text\/plain; version=0\.0\.4/);
  assert.deepEqual(body.match(/(?<=^fastpaca_http_requests_total\{status=)"\d+"\} [1-9].*/gm)?.sort(), ['"200"} 2', '"204"} 1', '"401"} 1', '"404"} 1']);
});

test('an unknown path is answered before its body is looked at', async (t) => {
  const { app } = await appFor(t, { FASTPACA_MAX_MESSAGE_BYTES: '1024', FASTPACA_MAX_BODY_BYTES: '1024' });
  for (const url of ['/nothing', '/_peer/hello', '/v1/nothing']) {
    // Reading the body would answer 413.
    const response = await app.inject({ method: 'POST', url, headers: JSON_BODY, payload: `"${'x'.repeat(2048)}"` });
    assert.deepEqual([response.statusCode, response.json().error], [404, 'not_found'], url);
  }
});
