import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { appFor, startApp } from '../support/http-double.ts';

const started = await startApp({ FASTPACA_MAX_BODY_BYTES: '8192', FASTPACA_MAX_MESSAGE_BYTES: '4096', FASTPACA_MAX_DEPTH: '16' });
after(() => started.app.close());

type Method = 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE' | 'HEAD';
interface Request {
  method: Method;
  url: string;
  body?: string | Buffer;
  headers?: Record<string, string>;
}

async function send({ method, url, body, headers = {} }: Request) {
  const type = body === undefined ? {} : { 'content-type': 'application/json' };
  return started.app.inject({ method, url, headers: { ...type, ...headers }, ...(body === undefined ? {} : { payload: body }) });
}

const ONE = '{"message":{"role":"user","parts":[]}}';
const C = '/v1/contexts/c';
const put = (body: string | Buffer): Request => ({ method: 'PUT', url: C, body });
const append = (body: string | Buffer, headers: Record<string, string> = {}): Request => ({ method: 'POST', url: `${C}/messages`, body, headers });
const list = (query: string): Request => ({ method: 'GET', url: `/v1/contexts${query}` });
const get = (path: string): Request => ({ method: 'GET', url: `/v1/contexts/${path}` });

/** [what, request, status, error, path] */
const BAD: readonly [string, Request, number, string, string?][] = [
  ['id with bad percent-encoding', get('%zz'), 400, 'invalid_context_id'],
  ['id cut in its percent-encoding', get('a%2'), 400, 'invalid_context_id'],
  ['id that is not UTF-8', get('%ff'), 400, 'invalid_context_id'],
  ['id with an encoded surrogate', get('%ed%a0%80'), 400, 'invalid_context_id'],
  ['id with NUL', get('a%00'), 400, 'invalid_context_id'],
  ['id with a newline', get('a%0a'), 400, 'invalid_context_id'],
  ['id with DEL', get('a%7f'), 400, 'invalid_context_id'],
  ['id with a C1 control', get('%c2%85'), 400, 'invalid_context_id'],
  ['id of 257 bytes', get('x'.repeat(257)), 400, 'invalid_context_id'],
  ['id of 86 three-byte characters', get('%e2%82%ac'.repeat(86)), 400, 'invalid_context_id'],
  ['id of 4000 bytes', get('x'.repeat(4000)), 400, 'invalid_context_id'],
  ['empty id', get('/tail'), 400, 'invalid_context_id'],

  ['unknown query parameter', get('c?x=1'), 400, 'invalid_request', 'x'],
  ['query parameter given twice', get('c/tail?limit=1&limit=1'), 400, 'invalid_request', 'limit'],
  ['query parameter named __proto__', get('c?__proto__=1'), 400, 'invalid_request', '__proto__'],
  ['query on a write', { ...append(ONE), url: `${C}/messages?consistency=stale` }, 400, 'invalid_request', 'consistency'],
  ['unknown consistency', get('c?consistency=eventual'), 400, 'invalid_request', 'consistency'],
  ['purge neither true nor false', { method: 'DELETE', url: `${C}?purge=yes` }, 400, 'invalid_request', 'purge'],
  ['a version that no context can have', { method: 'DELETE', url: `${C}/messages/1?if_version=${Number.MAX_SAFE_INTEGER}` }, 400, 'invalid_request', 'if_version'],
  ['purge of something else', get('c?purge=true'), 400, 'invalid_request', 'purge'],
  ['an unknown provider', get('c/context?for=cohere'), 400, 'invalid_request', 'for'],
  ['no provider', get('c/context?for='), 400, 'invalid_request', 'for'],
  ['explain neither true nor false', get('c/context?explain=yes'), 400, 'invalid_request', 'explain'],
  ['at_version with if_version', get('c/context?at_version=1&if_version=1'), 400, 'invalid_request', 'if_version'],
  ['at_version below 0', get('c/context?at_version=-1'), 400, 'invalid_request', 'at_version'],
  ['a page of a window', get('c/context?limit=5'), 400, 'invalid_request', 'limit'],
  ['a page of a window from a seq', get('c/context?from_seq=5&explain=false'), 400, 'invalid_request', 'from_seq'],
  ['a revision without at_version', get('c/context?config_revision=1'), 400, 'invalid_request', 'config_revision'],
  ['turns of an explanation', get('c/context?turns=true&explain=true'), 400, 'invalid_request', 'turns'],
  ['turns for a provider', get('c/context?turns=true&for=openai'), 400, 'invalid_request', 'turns'],
  ['items of an explanation', get('c/context?parts=items&explain=true'), 400, 'invalid_request', 'parts'],
  ['items for a provider', get('c/context?parts=items&for=openai'), 400, 'invalid_request', 'parts'],
  ['a folded window', get('c/context?fold=true'), 400, 'invalid_request', 'fold'],
  ['a folded page', get('c/context?explain=true&fold=true&limit=5'), 400, 'invalid_request', 'fold'],
  ['a folded page from a seq', get('c/context?explain=true&fold=true&from_seq=5'), 400, 'invalid_request', 'fold'],
  ['replaced_before without include=all', get('c/messages?replaced_before=1'), 400, 'invalid_request', 'replaced_before'],
  ['a message id of 258 bytes', get(`c/messages/by-id/${'%C3%A9'.repeat(129)}`), 400, 'invalid_request', 'message_id'],
  ['keep_id without purge', { method: 'DELETE', url: `${C}?keep_id=true` }, 400, 'invalid_request', 'keep_id'],
  ['a recent search without words', { method: 'GET', url: '/v1/search/recent?q=' }, 400, 'invalid_request', 'q'],
  ['an empty time range', { method: 'GET', url: '/v1/search?q=a&since=2026-01-05&until=2026-01-05' }, 400, 'invalid_request', 'until'],
  ['a retry age that is no number', append(ONE, { 'fastpaca-retry-age': 'old' }), 400, 'invalid_request', 'Fastpaca-Retry-Age'],
  ['lines of former contents', { ...get('c/messages?include=all'), headers: { accept: 'application/x-ndjson' } }, 400, 'invalid_request', 'include'],
  ['lines of items', { ...get('c/messages?parts=items'), headers: { accept: 'application/x-ndjson' } }, 400, 'invalid_request', 'parts'],
  ['a cursor that is none', get('c/compactions?cursor=abc'), 400, 'invalid_request', 'cursor'],
  ['a cursor of costs that is none', get('c/costs?cursor=12'), 400, 'invalid_request', 'cursor'],
  ['a cursor past all versions', get('c/compactions?cursor=99999999999999999999'), 400, 'invalid_request', 'cursor'],
  ...['-1', '1.0', '1e3', '0x10', ' 1', '+1', '', 'NaN', '99999999999999999999', '%31%00'].map(
    (value): [string, Request, number, string, string] => [`offset=${value}`, get(`c/tail?offset=${value}`), 400, 'invalid_request', 'offset'],
  ),
  ['limit 0', get('c/tail?limit=0'), 400, 'invalid_request', 'limit'],
  ['from_seq 0', get('c/messages?from_seq=0'), 400, 'invalid_request', 'from_seq'],
  ['budget_tokens 0', get('c/context?budget_tokens=0'), 400, 'invalid_request', 'budget_tokens'],
  ['budget_tokens too large', get('c/context?budget_tokens=100000001'), 400, 'invalid_request', 'budget_tokens'],
  ['full=1', get('c/context?full=1'), 400, 'invalid_request', 'full'],

  ['empty idempotency key', append(ONE, { 'idempotency-key': '' }), 400, 'invalid_request', 'Idempotency-Key'],
  ['idempotency key with a space', append(ONE, { 'idempotency-key': 'a b' }), 400, 'invalid_request', 'Idempotency-Key'],
  ['idempotency key outside ASCII', append(ONE, { 'idempotency-key': 'é' }), 400, 'invalid_request', 'Idempotency-Key'],

  ['text body', append(ONE, { 'content-type': 'text/plain' }), 415, 'unsupported_media_type'],
  ['form body', append('a=b', { 'content-type': 'application/x-www-form-urlencoded' }), 415, 'unsupported_media_type'],
  ['other charset', append(ONE, { 'content-type': 'application/json; charset=utf-16' }), 415, 'unsupported_media_type'],
  ['JSON-like type', append(ONE, { 'content-type': 'application/json-seq' }), 415, 'unsupported_media_type'],
  ['nonsense type', append(ONE, { 'content-type': '///' }), 415, 'unsupported_media_type'],
  ['compressed body', append(ONE, { 'content-encoding': 'gzip' }), 415, 'unsupported_media_type'],

  ['append without a body', { method: 'POST', url: `${C}/messages` }, 400, 'invalid_json'],
  ['append with a number as content', append('{"message":{"role":"user","content":7}}'), 400, 'invalid_request', 'message.content'],
  ['append with one id twice', append('{"messages":[{"role":"user","content":"a","id":"m"},{"role":"user","content":"b","id":"\\u006d"}]}'), 400, 'invalid_request', 'messages[1].id'],
  ['append that creates with a bad setting', append('{"create":{"token_budget":0},"message":{"role":"user","content":"a"}}'), 400, 'invalid_request', 'create.token_budget'],
  ['append with a word as upsert', append('{"upsert":"yes","message":{"role":"user","content":"a"}}'), 400, 'invalid_request', 'upsert'],
  ['rewind without to_seq', { method: 'POST', url: '/v1/contexts/c/rewind', body: '{}' }, 400, 'invalid_request', 'to_seq'],
  ['a message by a name', get('c/messages/first'), 400, 'invalid_request', 'seq'],
  ['a message by seq 0', get('c/messages/0'), 400, 'invalid_request', 'seq'],
  ['append body over the limit', append(`{"message":{"role":"user","parts":[],"metadata":{"x":"${'x'.repeat(9000)}"}}}`), 413, 'payload_too_large'],

  ['settings that are garbage', put('{"token_budget":'), 400, 'invalid_json'],
  ['settings that are not UTF-8', put(Buffer.from([0x7b, 0x22, 0xff, 0x22, 0x3a, 0x31, 0x7d])), 400, 'invalid_json'],
  ['settings with a byte order mark', put('\ufeff{}'), 400, 'invalid_json'],
  ['settings that are an array', put('[]'), 400, 'invalid_request'],
  ['settings that are null', put('null'), 400, 'invalid_request'],
  ['unknown setting', put('{"budget":1}'), 400, 'invalid_request', 'budget'],
  ['setting named __proto__', put('{"__proto__":{}}'), 400, 'invalid_request', '__proto__'],
  ['setting given twice', put('{"token_budget":1,"token_budget":2}'), 400, 'invalid_request', 'token_budget'],
  ['setting given twice, once with escapes', put('{"token_budget":1,"token\\u005fbudget":2}'), 400, 'invalid_request', 'token_budget'],
  ...['0', '-1', '1.5', '315360001', '"60"', 'true', '1e400'].map(
    (value): [string, Request, number, string, string] => [`ttl_seconds ${value}`, put(`{"ttl_seconds":${value}}`), 400, 'invalid_request', 'ttl_seconds'],
  ),
  ...['0', '-1', '1.5', '100000001', '"8000"', 'null', 'true', '1e400'].map(
    (value): [string, Request, number, string, string] => [`token_budget ${value}`, put(`{"token_budget":${value}}`), 400, 'invalid_request', 'token_budget'],
  ),
  ...['0', '-0.5', '1.01', '"0.5"', 'null', '1e400'].map(
    (value): [string, Request, number, string, string] => [`trigger_ratio ${value}`, put(`{"trigger_ratio":${value}}`), 400, 'invalid_request', 'trigger_ratio'],
  ),
  ['policy null', put('{"policy":null}'), 400, 'invalid_request', 'policy'],
  ['policy without strategy', put('{"policy":{}}'), 400, 'invalid_request', 'policy.strategy'],
  ['policy of another strategy', put('{"policy":{"strategy":"summarise"}}'), 400, 'invalid_request', 'policy.strategy'],
  ['policy with an unknown field', put('{"policy":{"strategy":"manual","limit":5}}'), 400, 'invalid_request', 'policy.limit'],
  ['policy with an unknown config key', put('{"policy":{"strategy":"last_n","config":{"limits":5}}}'), 400, 'invalid_request', 'policy.config.limits'],
  ['skip_kinds for last_n', put('{"policy":{"strategy":"last_n","config":{"skip_kinds":["tool"]}}}'), 400, 'invalid_request', 'policy.config.skip_kinds'],
  ['limit for manual', put('{"policy":{"strategy":"manual","config":{"limit":5}}}'), 400, 'invalid_request', 'policy.config.limit'],
  ['target_ratio for manual', put('{"policy":{"strategy":"manual","config":{"target_ratio":0.5}}}'), 400, 'invalid_request', 'policy.config.target_ratio'],
  ['empty skip_kinds', put('{"policy":{"strategy":"skip_parts","config":{"skip_kinds":[]}}}'), 400, 'invalid_request', 'policy.config.skip_kinds'],
  ['empty skip kind', put('{"policy":{"strategy":"skip_parts","config":{"skip_kinds":["a",""]}}}'), 400, 'invalid_request', 'policy.config.skip_kinds[1]'],
  ['lone surrogate in a skip kind', put('{"policy":{"strategy":"skip_parts","config":{"skip_kinds":["\\ud800"]}}}'), 400, 'invalid_request', 'policy.config.skip_kinds[0]'],
  ['pin that is not a boolean', put('{"policy":{"strategy":"last_n","config":{"pin":1}}}'), 400, 'invalid_request', 'policy.config.pin'],
  ['metadata that is an array', put('{"metadata":[]}'), 400, 'invalid_request', 'metadata'],
  ['metadata with an integer that a double cannot hold', put('{"metadata":{"a":[9007199254740993]}}'), 400, 'invalid_request', 'metadata.a[0]'],
  ['metadata with an infinite number', put('{"metadata":{"a":1e400}}'), 400, 'invalid_request', 'metadata.a'],
  ['metadata nested too deep', put(`{"metadata":${'{"a":'.repeat(20)}1${'}'.repeat(20)}}`), 413, 'payload_too_large'],
  ['patch without metadata', { method: 'PATCH', url: `${C}/metadata`, body: '{}' }, 400, 'invalid_request', 'metadata'],
  ['patch of null', { method: 'PATCH', url: `${C}/metadata`, body: '{"metadata":null}' }, 400, 'invalid_request', 'metadata'],
  ['patch without a body', { method: 'PATCH', url: `${C}/metadata` }, 400, 'invalid_json'],

  ['unknown path', { method: 'GET', url: '/v2/contexts' }, 404, 'not_found'],
  ['unknown path with a body', { method: 'POST', url: '/nothing', body: '{' }, 404, 'not_found'],
  ['unknown path with another body', { method: 'POST', url: '/nothing', body: '<a/>', headers: { 'content-type': 'text/xml' } }, 404, 'not_found'],
  ['known path, other method', { method: 'DELETE', url: `${C}/tail` }, 404, 'not_found'],
  ['a listing of an unknown status', list('?status=deleted'), 400, 'invalid_request', 'status'],
  ['a listing by a prefix with a control character', list('?prefix=a%00'), 400, 'invalid_request', 'prefix'],
  ['a listing by a prefix longer than any id', list(`?prefix=${'%C3%A9'.repeat(129)}`), 400, 'invalid_request', 'prefix'],
  ['a listing with limit 0', list('?limit=0'), 400, 'invalid_request', 'limit'],
  ['a listing by offset', list('?offset=5'), 400, 'invalid_request', 'offset'],
  ['an unknown order', { method: 'GET', url: '/v1/contexts?order=size' }, 400, 'invalid_request', 'order'],
  ['metadata without a key', { method: 'GET', url: '/v1/contexts?metadata=a' }, 400, 'invalid_request', 'metadata'],
  ['a filter given twice', { method: 'GET', url: '/v1/contexts?metadata.a=1&metadata.a=2' }, 400, 'invalid_request', 'metadata.a'],
  ['a filter of 257 characters', { method: 'GET', url: `/v1/contexts?metadata.a=${'x'.repeat(256)}` }, 400, 'invalid_request', 'metadata.a'],
  ['9 filters', { method: 'GET', url: `/v1/contexts?${Array.from({ length: 9 }, (_, i) => `metadata.k${i}=1`).join('&')}` }, 400, 'invalid_request', 'metadata'],
  ['an unknown direction', { method: 'GET', url: '/v1/contexts?direction=up' }, 400, 'invalid_request', 'direction'],
  ['a search without q', { method: 'GET', url: '/v1/search' }, 400, 'invalid_request', 'q'],
  ['a search with an empty q', { method: 'GET', url: '/v1/search?q=' }, 400, 'invalid_request', 'q'],
  ['a q of 1025 bytes', { method: 'GET', url: `/v1/search?q=${'x'.repeat(1025)}` }, 400, 'invalid_request', 'q'],
  ['a search with 9 filters', { method: 'GET', url: `/v1/search?q=a&${Array.from({ length: 9 }, (_, i) => `metadata.k${i}=1`).join('&')}` }, 400, 'invalid_request', 'metadata'],
  ['a search with an order', { method: 'GET', url: '/v1/search?q=a&order=id' }, 400, 'invalid_request', 'order'],
  ['creating in the list', { method: 'POST', url: '/v1/contexts', body: '{}' }, 404, 'not_found'],
  ['lines with a limit', { method: 'GET', url: `${C}/messages?limit=5`, headers: { accept: 'application/x-ndjson' } }, 400, 'invalid_request', 'limit'],
  ['lines from seq 0', { method: 'GET', url: `${C}/messages?from_seq=0`, headers: { accept: 'application/x-ndjson' } }, 400, 'invalid_request', 'from_seq'],
  ['bad percent-encoding elsewhere', { method: 'GET', url: '/health/%zz' }, 400, 'invalid_request', 'path'],
];

for (const [what, request, status, code, path] of BAD) {
  test(`${what} is answered ${status} ${code}`, async () => {
    const before = started.store.calls.length;
    const response = await send(request);
    const body: { error?: unknown; message?: unknown; path?: unknown } = response.json();
    assert.equal(response.statusCode, status, response.body);
    assert.equal(body.error, code, response.body);
    assert.equal(typeof body.message, 'string');
    if (path !== undefined) assert.equal(body.path, path, response.body);
    assert.equal(response.headers['content-type'], 'application/json; charset=utf-8');
    const reached = started.store.calls.slice(before).map((call) => call.verb);
    const judgedByIngest = request.method === 'POST' && code !== 'unsupported_media_type';
    if (!judgedByIngest) assert.deepEqual(reached, [], 'bad input must not reach the store');
  });
}

test('ids arrive as they were meant, whatever characters they hold', async () => {
  const ids = ['a', 'a/b', 'a%b', '%2F', 'a?b#c', 'ü€🦙', 'a b', ';x=1', '__proto__', 'x'.repeat(256), '€'.repeat(85)];
  for (const id of ids) {
    const response = await send(get(encodeURIComponent(id)));
    assert.equal(response.statusCode, 200, id);
    assert.equal(started.store.calls.at(-1)?.id, id);
  }
});

const WINDOW = { budgetTokens: null, full: false, ifVersion: null, atVersion: null };

const LISTING = { limit: 100, cursor: null, prefix: '', status: null, terms: [], order: 'id', descending: false, lastMessage: false, preview: false };

test('a search arrives with its words, filters and page', async () => {
  assert.equal((await started.app.inject('/v1/search?q=bike%20%22new%20brakes%22&metadata.user_id=u-1&limit=7&cursor=abc')).statusCode, 200);
  assert.deepEqual(started.store.calls.at(-1), { verb: 'search', query: { text: 'bike "new brakes"', prefix: '', metadata: [['user_id', 'u-1']], limit: 7, cursor: 'abc' } });
  const day = Date.UTC(2026, 0, 5);
  const plain = { text: 'x'.repeat(1024), prefix: '', metadata: [], limit: 100, cursor: null };
  for (const [query, fields] of [
    ['since=2026-01-05', { range: { since: day, until: null } }],
    ['until=2026-01-05', { range: { since: null, until: day } }],
    ['prefix=a&limit=1001', { prefix: 'a', limit: 1000 }],
  ] as const) {
    await started.app.inject(`/v1/search?q=${plain.text}&${query}`);
    assert.deepEqual(started.store.calls.at(-1), { verb: 'search', query: { ...plain, ...fields } });
  }
});

test('queries arrive typed, with defaults, and limit clamped', async () => {
  const cases: [string, unknown, string][] = [
    ['c/tail', { offset: 0, limit: 100, withStandIns: true }, 'linearizable'],
    ['c/tail?offset=007&limit=5000&consistency=stale', { offset: 7, limit: 1000, withStandIns: true }, 'stale'],
    ['c/messages', { fromSeq: 1, toSeq: null, afterVersion: null, all: false, asItems: false, limit: 100 }, 'linearizable'],
    ['c/messages?include=all&replaced_before=7', { fromSeq: 1, toSeq: null, afterVersion: null, all: true, asItems: false, limit: 100, replacedBefore: 7 }, 'linearizable'],
    ['c/messages?from_seq=2&to_seq=9&after_version=0&limit=3', { fromSeq: 2, toSeq: 9, afterVersion: 0, all: false, asItems: false, limit: 3 }, 'linearizable'],
    ['', LISTING, 'linearizable'],
    ['?limit=2000&cursor=abc&prefix=a%2F%C3%BC&status=tombstoned&consistency=stale', { ...LISTING, limit: 1000, cursor: 'abc', prefix: 'a/ü', status: 'tombstoned' }, 'stale'],
    ['?metadata.user_id=u-1&order=updated_at&include=last_message', { ...LISTING, terms: ['["user_id","u-1"]'], order: 'updated_at', descending: true, lastMessage: true }, 'linearizable'],
    ['?metadata.a.b%2F%C3%BC=x%26y&metadata.=&metadata.__proto__=1&direction=desc', { ...LISTING, terms: ['["a.b/ü","x&y"]', '["",""]', '["__proto__","1"]'], descending: true }, 'linearizable'],
    ['?metadata.n=7&order=created_at&direction=asc', { ...LISTING, terms: ['["n","7"]'], order: 'created_at' }, 'linearizable'],
    ['c/context', { ...WINDOW, provider: null, cacheTtl: undefined, ifNoneMatch: null, asItems: false }, 'linearizable'],
    ['c/context?budget_tokens=5&if_version=0&full=true&consistency=linearizable', { ...WINDOW, budgetTokens: 5, ifVersion: 0, full: true, provider: null, cacheTtl: undefined, ifNoneMatch: null, asItems: false }, 'linearizable'],
    ['c/context?for=ai-sdk&at_version=7&consistency=stale', { ...WINDOW, atVersion: 7, provider: 'ai-sdk', cacheTtl: undefined, ifNoneMatch: null, asItems: false }, 'stale'],
    ['c/context?for=anthropic', { ...WINDOW, provider: 'anthropic', autoCache: true, ifNoneMatch: null, asItems: false }, 'linearizable'],
    ['c/context?for=anthropic&cache=none', { ...WINDOW, provider: 'anthropic', cacheTtl: undefined, ifNoneMatch: null, asItems: false }, 'linearizable'],
    ['c/context?explain=true', { ...WINDOW, fromSeq: 1, limit: 100, fold: false }, 'linearizable'],
    ['c/context?explain=true&fold=true', { ...WINDOW, fromSeq: 1, limit: 100, fold: true }, 'linearizable'],
    ['c/context?explain=true&from_seq=5&limit=5000&at_version=0&budget_tokens=9', { ...WINDOW, budgetTokens: 9, atVersion: 0, fromSeq: 5, limit: 1000, fold: false }, 'linearizable'],
    ['?order=last_message_at&include=preview', { ...LISTING, order: 'last_message_at', status: 'active', descending: true, preview: true }, 'linearizable'],
    ['c/messages?include=branches', { fromSeq: 1, toSeq: null, afterVersion: null, all: false, asItems: false, limit: 100, withBranches: true }, 'linearizable'],
    ['c/context?at_version=7&config_revision=2&turns=true&parts=items', { ...WINDOW, atVersion: 7, revision: 2, turns: true, provider: null, cacheTtl: undefined, ifNoneMatch: null, asItems: true }, 'linearizable'],
    ['c/compactions?limit=1001', { fromVersion: 0, limit: 1000 }, 'linearizable'],
    ['c/messages?limit=1001&parts=items', { fromSeq: 1, toSeq: null, afterVersion: null, all: false, asItems: true, limit: 1000 }, 'linearizable'],
    ['c/compactions', { fromVersion: 0, limit: 100 }, 'linearizable'],
    ['c/compactions?cursor=12&limit=2&consistency=stale', { fromVersion: 12, limit: 2 }, 'stale'],
  ];
  for (const [path, query, consistency] of cases) {
    assert.equal((await send(path.startsWith('c/') ? get(path) : list(path))).statusCode, 200, path);
    const call = started.store.calls.at(-1);
    assert.ok(call !== undefined && 'consistency' in call && 'query' in call, path);
    assert.deepEqual(call.query, query, path);
    assert.equal(call.consistency, consistency, path);
  }
});

test('a body reaches the store as the bytes that were sent', async () => {
  const body = Buffer.from('{ "message" : {"role":"user","parts":[{"type":"text","text":"\\u0000\\ud800 é🦙"}],"metadata":{"n":12345678901234567890}} }');
  assert.equal((await send(append(body, { 'content-type': 'Application/JSON; Charset="UTF-8"' }))).statusCode, 201);
  const call = started.store.calls.at(-1);
  assert.ok(call?.verb === 'append');
  assert.deepEqual(call.body, body);
  assert.equal(call.idempotencyKey, null);
  await send(append(body, { 'idempotency-key': '!~' }));
  const keyed = started.store.calls.at(-1);
  assert.equal(keyed?.verb === 'append' && keyed.idempotencyKey, '!~');
});

test('a key named __proto__ in metadata is data, neither dropped nor dangerous', async () => {
  assert.equal((await send({ method: 'PATCH', url: `${C}/metadata`, body: '{"metadata":{"__proto__":{"admin":true},"constructor":1}}' })).statusCode, 200);
  const call = started.store.calls.at(-1);
  assert.ok(call?.verb === 'patch' && call.patch !== undefined);
  assert.deepEqual(Object.keys(call.patch), ['__proto__', 'constructor']);
  assert.equal(Object.getPrototypeOf(call.patch), Object.prototype);
  assert.equal('admin' in {}, false);
});

test('no long header, path or query makes the server fail, however it is made', async (t) => {
  const { app } = await appFor(t, { FASTPACA_RATE_LIMIT: '1000000' });
  const send = async (request: { url: string; [field: string]: unknown }): Promise<void> => {
    const { statusCode, body } = await app.inject(request);
    assert.ok(statusCode < 500, `${statusCode} ${body}`);
  };
  const length = 15_800;
  const headers = {
    'content-type': 'application/json', accept: 'application/x-ndjson', authorization: 'Bearer', 'if-none-match': '"a"', 'idempotency-key': 'k', origin: 'http://a', host: 'localhost', 'last-event-id': '1',
    'content-encoding': 'gzip', traceparent: '00-', upgrade: 'websocket', 'access-control-request-headers': 'a', 'x-forwarded-for': '1',
  };
  for (const unit of [' ', '\t', ';', ',', 'a', '"', '\\', '=', ' ;', 'a=b;', ', ', '%', '%41', '.', ':', '[', '0', '&a=', '/']) {
    const filling = unit.repeat(length / unit.length);
    for (const [name, start] of Object.entries(headers)) {
      const header = { 'content-type': 'application/json', [name]: `${start}${filling};a=b` };
      await send({ method: 'POST', url: '/v1/contexts/c/messages', headers: header, payload: '{}' });
      if (name !== 'content-type') await send({ url: '/v1/contexts/c/context', headers: header });
    }
    for (const url of [`/v1/contexts/${filling}`, `/v1/contexts?cursor=${filling}`, `/v1/contexts?${filling}=1`]) await send({ url });
  }
});
