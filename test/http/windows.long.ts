/** Windows, compactions, costs and drafts over HTTP and a real store, as docs/reference/api.md and the OpenAPI document describe them. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import fastify from 'fastify';
import { parseClaim } from '../../src/ingest/claim-requests.ts';
import { readReport } from '../../src/prices/index.ts';
import { COMPONENTS } from '../../src/http/routes/schemas.ts';
import { Expiry } from '../../src/jobs/expiry.ts';
import { LogDouble, operationsOf } from '../support/http-double.ts';
import { at, clock, HI, list, play, range, startApi, talk, upTo, x } from './tables.ts';

const LIMITS = { depthMax: 64 };
const { app, node, table } = await startApi();
const operations = await operationsOf(app);

let accepts: (schema: object, value: unknown) => boolean;
const validators = fastify({ ajv: { customOptions: { coerceTypes: false, removeAdditional: false, useDefaults: false, allowUnionTypes: true } } });
for (const component of COMPONENTS) validators.addSchema(component);
validators.get('/', async (request) => {
  accepts = (schema, value) => request.compileValidationSchema(Object.fromEntries(Object.entries(schema)))(value);
  return 'ok';
});
await validators.inject('/');

const ask = async (path: string, method: 'GET' | 'PUT' | 'POST' = 'GET', body?: object): Promise<{ status: number; json: Record<string, unknown> }> => {
  const response = await app.inject({ method, url: `/v1/contexts/${path}`, ...(body === undefined ? {} : { headers: { 'content-type': 'application/json' }, payload: JSON.stringify(body) }) });
  return { status: response.statusCode, json: response.json() };
};

test('every answer is of the shape that the document gives it', async () => {
  const parts = [{ type: 'text', text: 'x'.repeat(200) }, { type: 'tool_call', toolCallId: 'a', toolName: 't', input: {} }];
  const message = { role: 'user', parts, token_count: 30 };
  assert.equal((await ask('c', 'PUT', { token_budget: 100, policy: { strategy: 'skip_parts', config: { limit: 3 } } })).status, 201);
  for (let i = 0; i < 6; i++) assert.equal((await ask('c/messages', 'POST', { message })).status, 201);
  const claimed = await ask('c/compact/claim', 'POST', { ttl_seconds: 5 });
  assert.equal((await ask('c/compact', 'POST', { replacement: [message], keep_from_seq: 6, claim: claimed.json['claim'] })).status, 200);
  const cases: [object, Record<string, unknown>][] = [
    [{ $ref: 'Window#' }, (await ask('c/context')).json],
    [{ $ref: 'ProviderWindow#' }, (await ask('c/context?for=openai')).json],
    [{ $ref: 'Explanation#' }, (await ask('c/context?explain=true')).json],
    [{ $ref: 'Explanation#' }, (await ask('c/context?explain=true&at_version=4&limit=2')).json],
    [{ $ref: 'Explanation#' }, (await ask('c/context?explain=true&fold=true')).json],
    [(operations['listCompactions']?.success ?? assert.fail()), (await ask('c/compactions')).json],
    [(operations['claimCompaction']?.success ?? assert.fail()), claimed.json],
    [(operations['reportUsage']?.success ?? assert.fail()), (await ask('c/usage', 'POST', { version: 7, input_tokens: 1000 })).json],
    [(operations['listCosts']?.success ?? assert.fail()), (await ask('c/costs')).json],
  ];
  for (const [schema, answer] of cases) {
    assert.ok(!('error' in answer) && accepts(schema, answer), `${JSON.stringify(schema)}: ${JSON.stringify(answer)}`);
    assert.ok(!accepts(schema, { ...answer, [Object.keys(answer)[0] ?? '']: {} }), 'and the schema refuses what is not');
  }
  const held = await ask('c/compact/claim', 'POST', { ttl_seconds: 5 });
  const refused = await ask('c/compact', 'POST', { replacement: [] });
  assert.deepEqual([refused.status, refused.json['expires_at']], [409, held.json['expires_at']]);
  assert.ok(accepts({ $ref: 'Error#' }, refused.json));
});

test('the examples of claims and usage reports are taken as they stand', async () => {
  for (const example of (operations['claimCompaction']?.examples ?? assert.fail())) assert.equal(parseClaim(Buffer.from(JSON.stringify(example)), LIMITS).token.length, 16);
  for (const example of (operations['reportUsage']?.examples ?? assert.fail())) assert.deepEqual(await readReport(Object(example)), { version: 83, inputTokens: 5120, outputTokens: 0, cachedTokens: 0, toolTokens: 0 });
});

const MANUAL = 'create: {token_budget: 1000, policy: {strategy: manual}}';
const CLAIM = `"${'ab'.repeat(16)}"`;

table('options', 'a window takes its options in a read and in a write')(`
  PUT ~-empty => 201
  GET ~-empty/context => 200 version: 0, messages: [], used_tokens: 0, segments: []
  POST ~/messages {${MANUAL}, ${talk(7)}, window: false} => 201 window: absent
  GET ~/context => 200 used_tokens: 700, needs_compaction: false, overhead_tokens: absent, turns: absent
  GET ~/context => 200 segments: [{type: live, from_seq: 1, to_seq: 7}], truncated: false, over_budget: false
  GET ~/context?budget_tokens=350 => 200 messages.seq: [5, 6, 7], used_tokens: 300
  GET ~/context?turns=true => 200 turns: [1, 3, 5, 7]
  GET ~/context?budget_tokens=100 => 200 token_budget: 100, over_budget: false, truncated: true
  GET ~/context?budget_tokens=99 => 200 over_budget: true, messages.seq: [7], used_tokens: 100
  GET ~/context?for=openai&cache=off => 200 overhead_tokens: 24, prompt_cache_key: absent
  GET ~/context?for=anthropic => 200 overhead_tokens: 0
  GET ~/context?for=ai-sdk => 200 overhead_tokens: 0
  GET ~/context?cache=off&budget_tokens=100000000 => 200
  GET ~/context?if_version=0 => 409 expected: 0, found: 7
  GET ~/context?explain=true&if_version=6 => 409 expected: 6, found: 7
  GET ~/context?at_version=8 => 400 path: at_version, message: "Version 8 is not available; this context has versions 0 to 7."
  PUT ~ {token_budget: 999} => 200
  GET ~/context?at_version=7 => 200 config_revision: 0, token_budget: 1000
  GET ~/context?at_version=7&config_revision=1 => 200 config_revision: 1, token_budget: 999
  GET ~/context?at_version=7&config_revision=1&explain=true => 200 config_revision: 1
  GET ~/context?config_revision=1 => 400 path: config_revision
  GET ~/context?cache=5m => 400 path: cache
  GET ~/context?cache=1h&for=anthropic&explain=true => 400 path: cache
  GET ~/context?turns=true&for=openai => 400 path: turns
  GET ~/context?turns=true&explain=true => 400 path: turns
  GET ~/context?parts=items&for=openai => 400 path: parts
  GET ~/context?parts=items&explain=true => 400 path: parts
  GET ~/context?fold=true => 400 path: fold
  GET ~/context?explain=true&fold=true&limit=5 => 400 path: fold
  GET ~/context?explain=true&fold=true&from_seq=5 => 400 path: fold
  POST ~/messages {message: ${HI}, window: {budget_tokens: 50}} => 201 window.messages.seq: [8], window.needs_compaction: true
  POST ~/messages {message: ${HI}, window: {budget_tokens: 50, full: true}} => 201 window.messages.length: 9
  POST ~/messages {message: ${HI}, window: {for: openai, cache: "5m"}} => 201 window.prompt_cache_key.length: 32
`);

test('no two forms of a window share an ETag', async () => {
  await play(app, 'tagged', `POST ~/messages {create: true, ${talk(2)}} => 201`);
  const forms = ['', 'turns=true', 'parts=items', 'full=true', 'budget_tokens=5', 'budget_tokens=6', 'at_version=1', 'for=openai', 'for=ai-sdk', 'for=openai&cache=5m', 'for=openai&cache=1h'];
  const answers = await Promise.all(forms.map((form) => app.inject(`/v1/contexts/tagged/context?${form}`)));
  assert.equal(new Set(answers.map(({ headers }) => headers.etag ?? assert.fail())).size, forms.length);
});

table('as-items', 'parts=items converts what the window shows, with its summary')(`
  POST ~/messages {${MANUAL}, ${talk(3)}} => 201
  POST ~/compact {replacement: [{role: human, content: Short}], keep_from_seq: 3} => 200
  POST ~/messages {message: {role: assistant, parts: [{type: tool-find, toolCallId: c, state: output-available, input: {}, output: found}]}} => 201
  GET ~/context?parts=items => 200 messages.seq: [absent, 3, 4], messages.0.parts: [{type: message, role: user, status: completed, content: [{type: input_text, text: Short}]}]
  GET ~/context?parts=items => 200 messages.2.parts.type: [function_call, function_call_output], messages.2.parts.1.output: found
  GET ~/context => 200 messages.2.parts.type: [tool-find]
`);

table('compacted', 'a compaction is listed and explained, and its replacement has no seq')(`
  POST ~/messages {${MANUAL}, ${talk(4)}} => 201
  wait 1000
  POST ~/compact {replacement: [], if_version: 3} => 409 expected: 3, found: 4
  POST ~/compact {replacement: [], keep_from_seq: 6} => 400 path: keep_from_seq
  POST ~/compact {replacement: [${HI}], keep_from_seq: 3, if_version: 4} => 200 version: 5
  GET ~/context => 200 messages.seq: [absent, 3, 4], stable_since_version: 5, segments.type: [summary, live], segments.to_seq: [2, 4]
  GET ~/compactions => 200 compactions: [{version: 5, rule: compact, config_revision: 0, made_at: ${at(1)}, from_seq: 1, to_seq: 2, late_seqs: [], replacement_messages: 1, before: {messages: 4, tokens: 400}, after: {messages: 3, tokens: 201}}]
  GET ~/context?explain=true&from_seq=2&limit=2 => 200 messages.state: [summarised, in], messages.at_version: [5, null], messages.tokens_shown: [0, 100], next_seq: 4
  GET ~/context?explain=true&fold=true => 200 messages.seq: [3, 4], left_out: [{from_seq: 1, to_seq: 2, messages: 2, state: summarised, rule: compact, at_version: 5}]
  POST ~/compact {replacement: []} => 200 version: 6
  GET ~/compactions?limit=1 => 200 compactions.version: [5]
  GET ~/compactions?cursor=$next_cursor => 200 compactions.version: [6], next_cursor: null
`);

const step = (id: string): string =>
  `{role: assistant, parts: [{type: text, text: a}, {type: tool_call, toolCallId: ${id}, name: f, input: {}}]},
  {role: tool, parts: [{type: tool_result, toolCallId: ${id}, output: "${'word '.repeat(300)}"}]}`.replace('\n', '');
table('explained', 'an explanation names what was cut, taken, shortened and omitted')(`
  PUT ~ {policy: {strategy: last_n, config: {max_result_tokens: 100}}} => 201
  POST ~/messages {messages: [${HI}, ${step('a')}, {role: assistant, parts: [{type: reasoning, text: hm}]}]} => 201
  GET ~/context?explain=true&for=openai => 200 omitted: [{seq: 4, index: 0, type: reasoning, reason: not_accepted}]
  GET ~/context?explain=true => 200 omitted: absent, messages.2.parts_shrunk: [{index: 0, rule: max_result_tokens, tokens: 297, tokens_shown: 100}]
  PUT ~ {token_budget: 400, policy: {strategy: skip_parts}} => 200
  POST ~/messages {messages: [${HI}, ${HI}]} => 201
  GET ~/context?explain=true => 200 messages.1: {seq: 2, version: 2, state: stripped, rule: skip_parts, at_version: 6, token_count: 21, tokens_shown: 1, parts_taken: [{index: 1, type: tool_call, tokens: 20}]}
  GET ~/compactions => 200 compactions.rule: [skip_parts], compactions.config_revision: [1]
`);

table('claimed', 'a claim keeps other workers out until it is used, returned or over')(`
  POST ~/messages {${MANUAL}, ${talk(4)}} => 201
  ${range(0, 3600, `POST ~/compact/claim {ttl_seconds: #, claim: ${CLAIM}}`)}
  POST ~/compact/claim {ttl_seconds: 0} => 400 path: claim
  POST ~/compact/claim {ttl_seconds: 1, claim: ${'a'.repeat(31)}} => 400 path: claim
  POST ~/compact/claim {ttl_seconds: 5, claim: ${CLAIM}} => 200 claim: ${CLAIM}, expires_at: ${at(5)}
  wait 4999
  POST ~/messages {message: ${HI}} => 201
  POST ~/compact/claim {ttl_seconds: 5} => 409 error: claim_held, expires_at: ${at(5)}
  POST ~/compact/claim {ttl_seconds: 0, claim: ${CLAIM}} => 200 expires_at: null
  POST ~/compact {replacement: [], claim: ${CLAIM}} => 409 error: conflict
  ${['DELETE ~/messages/1', `PUT ~/messages/2 {message: ${HI}}`, 'POST ~/rewind {to_seq: 3}', `POST ~/messages {upsert: true, message: {id: m3, role: user, content: a}}`].map((edit) => `POST ~/compact/claim {ttl_seconds: 5, claim: ${CLAIM}} => 200\n${edit} => 2xx\nPOST ~/compact {replacement: [], claim: ${CLAIM}} => 409 error: conflict`).join('\n')}
  POST ~/compact/claim {ttl_seconds: 5} => 200
  POST ~/compact/claim {ttl_seconds: 5} => 409 error: claim_held
`);

const REPORT = '{version: 1, input_tokens: 900, output_tokens: 40, cached_tokens: 512, tool_tokens: 850}';
const usage = (version: number, fields: string): string => `POST ~/usage {version: ${version}, ${fields}}`;

table('billed', 'only the first call of an answer calibrates, and all are listed')(`
  POST ~/messages {create: true, ${talk(2)}} => 201
  ${usage(2, 'input_tokens: 300, calibrate: false')} => 200 changed: false
  ${usage(2, 'input_tokens: 300, step: 1')} => 200 changed: false
  ${usage(2, 'input_tokens: 300, step: 2')} => 200 changed: false
  ${usage(2, 'input_tokens: 300, step: 2')} => 200 changed: false
  ${usage(1, 'input_tokens: 150, cached_tokens: 20, cache_write_tokens: 130, output_tokens: 7, model: a')} => 200 changed: true
  GET ~ => 200 config_revision: 1, version: 2
  GET ~/costs => 200 calls.step: [absent, absent, 1, 2], calls.model: [a, absent, absent, absent], total.output_tokens: 7
  GET ~/costs?limit=1 => 200 calls.cache_write_tokens: [130], calls.missed_tokens: [130], calls.output_tokens: [7], total.calls: 4
  GET ~/costs?cursor=$next_cursor => 200 calls.cache_write_tokens: [absent, absent, absent], total.missed_tokens: 1030
  GET ~/costs?from_version=2 => 200 calls.version: [2, 2, 2]
  ${usage(2, 'input_tokens: 9, cache_write_tokens: 4')} => 200
  GET ~/costs?from_version=2 => 200 calls.3.cache_write_tokens: 4
  ${usage(2, 'input_tokens: 9, cached_tokens: 9, tool_tokens: 9, model: b')} => 200
  ${usage(2, 'input_tokens: 9, cached_tokens: 5, cache_write_tokens: 5')} => 400 path: cache_write_tokens
  ${range(1, 1_000_000_000, usage(2, 'input_tokens: #'))}
  ${usage(3, 'input_tokens: 9')} => 400 path: version
  ${usage(2, 'input_tokens: 9, cached_tokens: 10')} => 400 path: cached_tokens
  ${usage(2, 'input_tokens: 9, tool_tokens: 10')} => 400 path: tool_tokens
  POST ~-tools/messages {create: true, message: {role: user, content: hi, token_count: 34}} => 201
  POST ~-tools/usage ${REPORT} => 200 calibration: 1, fixed_tokens: 866, changed: true
  GET ~-tools => 200 fixed_tokens: 866, used_tokens: 900, last_usage: ${REPORT}
`);

table('missed', 'a miss has a cause from 128 tokens on, and a cache lasts 5 minutes')(`
  POST ~/messages {create: true, ${talk(8)}} => 201
  ${usage(4, 'input_tokens: 400')} => 200
  ${usage(5, 'input_tokens: 500, cached_tokens: 273')} => 200
  ${usage(6, 'input_tokens: 600, cached_tokens: 372')} => 200
  DELETE ~/messages/1 => 200 version: 9
  wait 300000
  ${usage(9, 'input_tokens: 700')} => 200
  DELETE ~/messages/2 => 200 version: 10
  wait 300001
  ${usage(10, 'input_tokens: 600')} => 200
  GET ~/costs => 200 calls.cause: [first, null, expired, edit, expired], calls.extra_tokens: [0, 0, 128, 500, 600]
  GET ~/costs => 200 calls.3.at: ${at(300)}, by_cause.expired.extra_tokens: 728, by_cause.edit.calls: 1, by_cause.cut.calls: 0
`);

const chunks = (offset: number, items: string): string => `POST ~/drafts/a {offset: ${offset}, chunks: [${items}]}`;

table('written', 'a draft takes each chunk once, and ends with its message')(`
  PUT ~ => 201
  POST ~/drafts => 201 offset: 0
  DELETE ~/drafts/$draft => 204
  POST ~/drafts {id: a, metadata: {user: u}, ttl_seconds: 5} => 201 draft: a, offset: 0
  POST ~/drafts {id: b} => 201
  wait 1000
  ${chunks(0, '1, two, {three: [3]}')} => 200 offset: 3, stop: false
  ${chunks(0, 'other')} => 409 error: conflict, offset: 3
  ${chunks(4, '4')} => 409 error: conflict, offset: 3
  POST ~/drafts/a/stop => 202 status: stopping
  ${chunks(3, '4')} => 200 offset: 4, stop: true
  ${chunks(0, '1, two, {three: [3]}')} => 200 offset: 3, stop: true
  POST ~/drafts {id: a, metadata: {user: u}, ttl_seconds: 5} => 201 offset: 4
  POST ~/drafts {id: a, metadata: {user: u}} => 409 error: conflict, offset: 4
  POST ~/drafts {id: a, ttl_seconds: 5} => 409 error: conflict
  GET ~/drafts => 200 drafts.0: {draft: a, offset: 4, stop: true, ttl_seconds: 5, updated_at: ${at(1)}, metadata: {user: u}}, drafts.ttl_seconds: [5, 60]
  GET ~/context => 200 version: 0, messages: []
  POST ~/drafts/a/finish {message: ${HI}, if_version: 1} => 409 expected: 1, found: 0
  POST ~/drafts/a/finish {${talk(2)}, window: true} | idempotency-key: k => 201 version: 2, window.messages.seq: [1, 2]
  POST ~/drafts/a/finish {${talk(2)}, window: true} | idempotency-key: k => 201 version: 2, @idempotent-replayed: "true"
  POST ~/drafts/a/finish {message: ${HI}} => 409 error: draft_ended
  ${chunks(4, '5')} => 409 error: draft_ended, reason: finished, seq: 1
  POST ~/drafts/b/stop => 202
  DELETE ~/drafts/b => 204
  DELETE ~/drafts/b => 204
  POST ~/drafts {id: b} => 409 error: draft_ended, reason: stopped, seq: absent
  GET ~/drafts => 200 drafts: []
  POST ~/drafts/none/stop => 404 error: draft_not_found
  POST ~/drafts/none {offset: 0, chunks: [1]} => 404 error: draft_not_found
  POST ~-none/drafts {} => 404 error: context_not_found
`);

table('bounded', 'drafts are accepted up to their limits')(`
  PUT ~ => 201
  ${range(1, 86_400, 'POST ~/drafts {ttl_seconds: #}')}
  ${upTo(128, (n) => `POST ~/drafts {id: "Z9._:-${x(n - 6)}"}`)}
  ${['latest', '.', '..', 'a/b', ''].map((id) => `POST ~/drafts {id: "${id}"} => 400 path: id`).join('\n')}
  ${upTo(1024, (n) => `POST ~/drafts {id: a, metadata: {a:${x(n - 8)}}}`, '413')}
  ${upTo(1000, (n) => chunks(0, list(n, () => 1)))}
  ${chunks(1000, '')} => 400 path: chunks
  ${chunks(1000, x(65_536))} => 413 path: chunks
  POST ~/drafts/a {chunks: [1]} => 400 path: offset
  POST ~/drafts/a%20b {offset: 0, chunks: [1]} => 400 path: draft
  POST ~/drafts/a/finish {message: {role: user, content: "${'a '.repeat(33_000)}"}} => 201
  ${'POST ~/drafts => 201\nDELETE ~/drafts/$draft => 204\n'.repeat(255)}
  POST ~/drafts/a/stop => 409 reason: finished
  POST ~/drafts => 201
  POST ~/drafts/a/stop => 404 error: draft_not_found
`);

test('drafts and contexts expire after their last write, and an ended draft is kept for a minute', async (t) => {
  const { host, storage, router, machine } = node;
  const expiry = new Expiry({ host, storage, router, logger: new LogDouble(), now: () => clock.now, scanIntervalMs: 5 });
  machine.subscribe({ draftRenewed: (context, draft) => expiry.renewDraft(context, draft) });
  t.after(() => expiry.job.close());
  expiry.open();
  await play(
    app,
    'expiring',
    `PUT ~ => 201
    ${['a', 'renewed', 'silent'].map((id) => `POST ~/drafts {id: ${id}, ttl_seconds: 2} => 201`).join('\n')}
    wait 1000
    ${chunks(0, '1')} => 200
    POST ~/drafts {id: renewed, ttl_seconds: 2} => 201
    wait 1999
    until GET ~/drafts => 200 drafts.draft: [a, renewed]
    wait 1
    until GET ~/drafts => 200 drafts: []
    wait 59999
    until POST ~/drafts/silent/stop => 404 error: draft_not_found
    ${chunks(1, '2')} => 409 error: draft_ended, reason: expired
    wait 1
    until POST ~/drafts {id: a, ttl_seconds: 1} => 201 offset: 0
    PUT ~-ttl {ttl_seconds: 2} => 201
    PUT ~-busy {ttl_seconds: 2} => 201
    POST ~-busy/drafts {id: a, ttl_seconds: 2} => 201
    wait 1000
    POST ~-busy/drafts {id: a, ttl_seconds: 2} => 201
    PATCH ~-ttl/metadata {metadata: {a: 1}} => 200
    until GET ~/drafts => 200 drafts: []
    POST ~/drafts {id: b, ttl_seconds: 1} => 201
    wait 1999
    until GET ~/drafts => 200 drafts: []
    GET ~-ttl => 200
    GET ~-busy => 200
    wait 1
    until GET ~-ttl => 404`,
  );
});
