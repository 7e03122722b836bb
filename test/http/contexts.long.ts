/** Contexts, their messages and files over HTTP and a real store, as docs/reference/api.md describes them. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { test } from 'node:test';
import { timeOf } from '../../src/http/routes/time-range.ts';
import { RecentSearch } from '../../src/search/index.ts';
import { appFor } from '../support/http-double.ts';
import { at, HI, list, play, range, startApi, talk, upTo, x } from './tables.ts';

const { app, node, table } = await startApi();
const policy = (strategy: string, config: string): string =>
  `PUT ~ {policy: {strategy: ${strategy}, config: {${config}}}}`;
const prices = (fields: string): string => policy('last_n', `cache: {${fields}}`);
const append = (fields: string): string => `POST ~/messages {message: {role: user, ${fields}}}`;
const dated = (time: string, more = ''): string =>
  `{role: user, content: hi, inserted_at: ${time}${more}}`;
const OLD = '"1969-07-20T20:17:40.123Z"';
const FUTURE = '"9999-12-31T23:59:59.999Z"';

table(
  'settings',
  'changes of settings are shown, and counted apart from versions',
)(`
  PUT ~ => 201 id: settings, status: active, version: 0, config_revision: 0, model: null, ttl_seconds: null
  GET ~ => 200 policy: {strategy: last_n, config: {limit: 400, target_ratio: 0.5, pin: true}}, last_usage: null
  GET ~ => 200 token_budget: 8000, trigger_ratio: 0.7, metadata: {}, calibration: 1, fixed_tokens: 0
  GET ~ => 200 tokenizer: absent, forked_from: absent, erasing: absent, archived_seq: 0, trimmed_seq: 0
  wait 1000
  PUT ~ {model: gpt-4, ttl_seconds: 60, metadata: {a: 1, b: 2}} => 200 config_revision: 1, version: 0
  PUT ~ => 200 config_revision: 1, @content-type: "application/json; charset=utf-8"
  PUT ~ {metadata: {b: 3}} => 200 metadata: {b: 3}, model: gpt-4, ttl_seconds: 60
  GET ~ => 200 created_at: ${at(0)}, updated_at: ${at(1)}
  PUT ~ {model: null, ttl_seconds: null} => 200 model: null, ttl_seconds: null, metadata: {b: 3}
  PATCH ~/metadata {metadata: {b: null, c: 1}} => 200 metadata: {c: 1}, config_revision: 4, version: 0
  PATCH ~/metadata {metadata: {n: 9007199254740993}} => 400 path: metadata.n
  PUT ~ {trigger_ratio: 0.3} => 200 policy.config.target_ratio: 0.3
  ${policy('last_n', 'target_ratio: 0.31')} => 400 path: policy.config.target_ratio
  ${policy('manual', '')} => 200 policy: {strategy: manual, config: {pin: true}}, trigger_ratio: 0.3
  ${policy('manual', 'pin: false')} => 200 policy.config.pin: false
  ${policy('last_n', 'cache: gemini')} => 200 policy.config.limit: 10000, policy.config.cache: gemini
  ${policy('skip_parts', 'cache: openai, limit: 7')} => 200 policy.config.limit: 7, trigger_ratio: 0.3
  ${policy('last_n', 'max_result_tokens: 9')} => 200 policy.config.limit: 400, policy.config.max_result_tokens: 9
  ${policy('skip_parts', 'mask: true, keep_tools: [a]')} => 200 policy.config.keep_tools: [a]
  ${policy('skip_parts', 'keep_tools: [a]')} => 400 path: policy.config.keep_tools
  ${policy('last_n', 'mask: true')} => 400 path: policy.config.mask
  ${policy('manual', 'cache: openai')} => 400 path: policy.config.cache
  ${policy('skip_parts', '')} => 200 policy.config: {limit: 10000, skip_kinds: [tool, reasoning], target_ratio: 0.3, pin: true}
  PUT ~ {trigger_ratio: 1} => 200
  ${policy('skip_parts', 'skip_kinds: [a], target_ratio: 1, pin: false')} => 200 policy.config: {limit: 10000, skip_kinds: [a], target_ratio: 1, pin: false}
  PUT ~-cache {policy: {strategy: last_n, config: {cache: openai}}} => 201 trigger_ratio: 1
  PUT ~-given {trigger_ratio: 0.8, policy: {strategy: last_n, config: {cache: openai}}} => 201 trigger_ratio: 0.8
  PUT ~-large {token_budget: 128000} => 201 policy.config.limit: 10000
  PUT ~-plain {policy: {strategy: last_n}} => 201 policy.config.limit: 400
  PUT ~-mask {policy: {strategy: skip_parts, config: {mask: true}}} => 201 trigger_ratio: 0.7
`);

table(
  'limits',
  'settings are accepted up to their limits',
)(`
  ${range(1, 100_000_000, 'PUT ~ {token_budget: #}')}
  ${range(1, 315_360_000, 'PUT ~ {ttl_seconds: #}')}
  ${range(1, 10_000, policy('last_n', 'limit: #'))}
  ${range(1, 100_000_000, policy('skip_parts', 'max_result_tokens: #'))}
  ${range(1, 31_536_000, prices('write: 1, read: 1, ttl_seconds: #'))}
  ${upTo(100, (n) => prices(`write: ${n}, read: 100, ttl_seconds: 1`))}
  ${prices('write: 1, read: 0, ttl_seconds: 1')} => 400 path: policy.config.cache.read
  ${prices('write: 1, read: 1.01, ttl_seconds: 1')} => 400 path: policy.config.cache.read
  ${prices('write: 1, read: 1')} => 400 path: policy.config.cache.ttl_seconds
  ${prices('write: 2, read: 0.5, ttl_seconds: 3, step_tokens: 4')} => 200
  GET ~ => 200 policy.config.cache: {write: 2, read: 0.5, ttl_seconds: 3, step_tokens: 4}
  ${policy('last_n', 'cache: mistral')} => 400 path: policy.config.cache
  ${policy('last_n', 'target_ratio: 0')} => 400 path: policy.config.target_ratio
  ${upTo(32, (n) => policy('skip_parts', `skip_kinds: [${list(n, (i) => `k${i}`)}]`))}
  ${upTo(64, (n) => policy('skip_parts', `mask: true, keep_tools: [${list(n, (i) => `t${i}`)}]`))}
  ${upTo(128, (n) => `PUT ~ {model: ${x(n)}}`)}
  ${upTo(256 * 1024, (n) => `PUT ~ {${' '.repeat(n - 2)}}`, '413')}
  ${upTo(64 * 1024, (n) => `PUT ~ {metadata: {a:${x(n - 8)}}}`, '413 path: metadata')}
  ${upTo(64 * 1024, (n) => `PATCH ~/metadata {metadata: {a: ${x(n - 8)}}}`, '413')}
  PATCH ~/metadata {metadata: {b: 1}} => 413 path: metadata
`);

table(
  '%C3%A9',
  'answers name the node, and the leader of the group if it is known',
)(`
  PUT ~ => 201 id: "é", @fastpaca-node: node-1, @fastpaca-leader: of-62
  GET /contexts/123456789/tail => 404 @fastpaca-leader: of-38
  GET /contexts/g520 => 404 @fastpaca-node: node-1, @fastpaca-leader: absent
`);

table(
  'append',
  'an append creates, checks its version, and replaces by id only with upsert',
)(`
  POST ~/messages {create: false, message: ${HI}} => 404 error: context_not_found
  POST ~/messages {create: {token_budget: 900}, ${talk(2)}} => 201 messages.seq: [1, 2], version: 2
  POST ~/messages {create: {token_budget: 5}, if_version: 2, message: ${HI}} => 201 seq: 3, token_estimate: 1
  GET ~ => 200 token_budget: 900, used_tokens: 201, last_seq: 3
  POST ~/messages {if_version: 0, message: ${HI}} => 409 error: conflict, expected: 0, found: 3
  POST ~/messages {messages: [${HI}, {id: m2, role: user, content: b}]} => 409 error: message_exists, seq: 2
  POST ~/messages {upsert: true, ${talk(3)}} => 201 messages.seq: [1, 2, 4], version: 4
  POST ~/messages {upsert: true, message: {id: m1, role: user, content: [{type: a}]}} => 201 seq: 1, version: 5
  GET ~/messages/1 => 200 parts: [{type: a}]
  ${append('content: a, id: ""')} => 201 seq: 5
  ${append('content: a, id: "", seq: 1, version: 1, edited_at: a, replaced_at_version: 1')} => 201 seq: 6
  GET ~/messages/6 => 200 id: absent, edited_at: absent, parts: [{type: text, text: a}], metadata: {}
  ${append('content: a, id: "."')} => 400 path: message.id
  ${append('content: a, id: ".."')} => 400 path: message.id
  ${upTo(256, (n) => append(`content: a, id: "é${x(n - 2)}"`))}
  GET ~/messages/by-id/%C3%A9${x(254)} => 200 seq: 7
  ${upTo(64, (n) => `POST ~/messages {message: {role: "é${x(n - 2)}", content: a}}`)}
  ${upTo(128, (n) => append(`parts: [{type: "é${x(n - 2)}"}]`))}
  ${range(0, 10_000_000, append('content: a, token_count: #'))}
  ${append('content: hi, token_count: 0')} => 201 token_estimate: 0
  ${upTo(200, (n) => `${append('content: a')} | idempotency-key: ${x(n)}`)}
`);

table(
  'keyed',
  'a key lasts 24 hours, also after the tombstone, which ends other changes',
)(`
  POST ~/messages {create: true, message: ${HI}} | idempotency-key: k => 201 @idempotent-replayed: absent
  wait 86400000
  POST ~/messages {create: true, message: ${HI}} | idempotency-key: k => 201 seq: 1, @idempotent-replayed: "true"
  POST ~/messages {message: ${HI}} | idempotency-key: k => 409 error: idempotency_conflict
  wait 1
  POST ~/messages {message: ${HI}} | idempotency-key: k => 201 seq: 2
  DELETE ~ => 204
  DELETE ~?purge=false => 204
  POST ~/messages {message: ${HI}} | idempotency-key: k => 201 seq: 2
  GET ~ => 200 status: tombstoned, version: 3
  GET ~/tail => 200 messages.seq: [1, 2]
  PUT ~ {} => 409 error: context_tombstoned
  PATCH ~/metadata {metadata: {a: 1}} => 409 error: context_tombstoned
  POST ~/messages {create: true, message: ${HI}} => 409 error: context_tombstoned
  PUT ~/messages/1 {message: ${HI}} => 409 error: context_tombstoned
  DELETE ~/messages/1 => 409 error: context_tombstoned
  POST ~/rewind {to_seq: 0} => 409 error: context_tombstoned
  POST ~/compact {replacement: []} => 409 error: context_tombstoned
`);

table(
  'undeleted',
  'an undelete makes a deleted context active again, and no purged one',
)(`
  POST ~/undelete => 404 error: context_not_found
  POST ~/messages {create: true, message: ${HI}} => 201
  POST ~/undelete => 200 status: active, version: 1
  DELETE ~ => 204
  POST ~/undelete => 200 status: active, version: 3, message_count: 1
  POST ~/undelete => 200 status: active, version: 3
  GET /contexts?prefix=undeleted&status=active&order=updated_at => 200 contexts.id: [undeleted]
  POST ~/messages {message: ${HI}} => 201 seq: 2, version: 4
  GET ~/context?at_version=2 => 200 messages.seq: [1]
  GET ~/compactions => 200 compactions: []
  DELETE ~?purge=true => 202
  POST ~/undelete => 409 error: context_purged
`);

table(
  'purged',
  'a purge ends a context, and with keep_id only its content',
)(`
  POST ~/messages {create: {metadata: {a: 1}}, message: ${HI}} | idempotency-key: k => 201
  DELETE ~?keep_id=true => 400 path: keep_id
  DELETE ~?purge=true&keep_id=true => 202 status: purging
  GET ~ => 200 status: active, message_count: 0, metadata: {a: 1}, erasing: true
  POST ~/messages {message: ${HI}} | idempotency-key: k => 201 seq: 2
  DELETE ~?purge=true => 202 status: purging
  GET ~ => 404 error: context_not_found
  PUT ~ => 409 error: context_purged
  PATCH ~/metadata {metadata: {}} => 409 error: context_purged
  POST ~/compact {replacement: []} => 409 error: context_purged
  PUT ~-a {metadata: {user: gone}} => 201
  PUT ~-b {metadata: {user: gone}} => 201
  DELETE /contexts?prefix=purged- => 400 path: purge
  DELETE /contexts?prefix=purged-&purge=false => 400 path: purge
  DELETE /contexts?purge=true => 400 path: metadata
  DELETE /contexts?purge=true&prefix=&metadata.user=gone => 400 path: prefix
  DELETE /contexts?purge=true&metadata.user= => 400 path: metadata.user
  DELETE /contexts?purge=true&metadata.=gone => 400 path: "metadata."
  DELETE /contexts?purge=true&prefix=purged-&metadata.user=other => 204
  DELETE /contexts?purge=true&prefix=purged-a&metadata.user=gone => 202 purged: 1, contexts: 0
  GET ~-b => 200
`);

for (const name of ['', 'by-id/m']) {
  const message = (seq: number): string => `~/messages/${name}${seq}`;
  table(
    `edited-${name.length}`,
    `${message(2)} is read, replaced and removed`,
  )(`
    POST ~/messages {create: true, ${talk(3)}} => 201
    wait 1000
    PUT ${message(2)} {message: ${HI}, if_version: 2} => 409 expected: 2, found: 3
    PUT ${message(2)} {message: ${HI}, if_version: 3} => 200 seq: 2, version: 4, token_estimate: 1
    PUT ${message(2)} {message: ${HI}} => 200 version: 4
    GET ${message(2)} => 200 id: m2, role: user, inserted_at: ${at(0)}, edited_at: ${at(1)}
    PUT ${message(2)} {message: {id: m1, role: user, content: a}} => 409 error: message_exists, seq: 1
    DELETE ${message(2)}?if_version=0 => 409 expected: 0, found: 4
    DELETE ${message(2)}?if_version=4 => 200 version: 5
    DELETE ${message(2)} => 404 error: message_not_found
    GET ${message(2)} => 404 error: message_not_found
    PUT ${message(2)} {message: ${HI}} => 404 error: message_not_found
    GET ~ => 200 last_seq: 3, message_count: 2, erasing: absent
    GET ~/tail?offset=1 => 200 messages.seq: [1]
    GET ~/messages?limit=1 => 200 messages.seq: [1], next_seq: 3, version: 5
    GET ~/messages?include=all&limit=2 => 200 messages.replaced_at_version: [absent, 4, 5], next_seq: 3
    GET ~/messages?replaced_before=4 => 400 path: replaced_before
    GET ~/messages?include=all | accept: application/x-ndjson => 400 path: include
    DELETE ${message(3)}?erase=true => 200 version: 6
    GET ~ => 200 erasing: true
    DELETE ~/messages/2?erase=true => 200
  `);
}

for (const name of ['', 'by-id/m']) {
  const [message, id] = [`~/messages/${name}2`, `voted-${name.length}`];
  table(
    id,
    `a patch of the metadata of ${message} is no edit`,
  )(`
    POST ~/messages {create: true, ${talk(4)}} => 201
    PUT ~ {token_budget: 500} => 200
    wait 1000
    PATCH ${message}/metadata {metadata: {vote: up, by: {a: 1}}} => 200 seq: 2, version: 5, token_estimate: 100
    PATCH ${message}/metadata {metadata: {vote: up}} => 200 version: 5
    PATCH ${message}/metadata {metadata: {vote: null, by: {b: 2}}} => 200 version: 6
    GET ${message} => 200 metadata: {by: {a: 1, b: 2}}, edited_at: absent, token_count: 100
    PUT ${message} {message: {role: assistant, content: "text 2", metadata: {vote: down}}} => 200 version: 7
    GET ~/context => 200 messages.seq: [1, 2, 3, 4], messages.1.metadata: {vote: down}, messages.1.edited_at: absent, stable_since_version: 0
    GET ~/context?at_version=5 => 200 messages.1.metadata.vote: up
    GET ~/compactions => 200 compactions: []
    POST ~/fork {id: ${id}-copy} => 201
    GET ~-copy/messages/2 => 200 metadata: {vote: down}, edited_at: absent
    PUT ${message} {message: {role: assistant, content: other}} => 200
    wait 1000
    PATCH ${message}/metadata {metadata: {vote: up}} => 200
    GET ${message} => 200 metadata: {vote: up}, edited_at: ${at(1)}
    ${[61, 62].map((n) => `PATCH ${message}/metadata {metadata: ${'{a: '.repeat(n)}1${'}'.repeat(n)}} => ${n === 61 ? 200 : 413}`).join('\n')}
    PATCH ${message}/metadata {vote: up} => 400
    PATCH ${message}/metadata {metadata: []} => 400 path: metadata
    ${list(4, (n) => `\nPATCH ${message}/metadata {metadata: {k${n}: ${x(250_000)}}} => 200`).replaceAll(',\n', '\n')}
    PATCH ${message}/metadata {metadata: {more: ${x(250_000)}}} => 413 path: metadata
    DELETE ${message} => 200
    PATCH ${message}/metadata {metadata: {}} => 404 error: message_not_found
    DELETE ~ => 204
    PATCH ${message}/metadata {metadata: {}} => 409 error: context_tombstoned
  `);
}

test('concurrent patches of a message all survive, and its other metadata keeps its spelling', async () => {
  const url = '/v1/contexts/patched/messages';
  const send = (method: 'POST' | 'PATCH', path: string, payload: string) =>
    app.inject({
      method,
      url: url + path,
      payload,
      headers: { 'content-type': 'application/json' },
    });
  const stored = '"id":9007199254740993,"é":1.50';
  await send(
    'POST',
    '',
    `{"create":true,"message":{"role":"user","content":"a","metadata":{${stored}}}}`,
  );
  // It looks like the store's own reference to a file.
  const text = `\u0001${'a'.repeat(64)}`;
  const patches = Array.from({ length: 30 }, (_, i) => ({ [`k${i}`]: text }));
  await Promise.all(
    patches.map((metadata) => send('PATCH', '/1/metadata', JSON.stringify({ metadata }))),
  );
  const answer = await app.inject(`${url}/1`);
  assert.ok(answer.body.includes(stored), answer.body);
  assert.deepEqual(answer.json().metadata, Object.assign(JSON.parse(`{${stored}}`), ...patches));
});

test('a patch loses nothing of metadata that is stored apart from its message', async () => {
  const url = '/v1/contexts/patched-large/messages';
  const scores = Object.fromEntries(Array.from({ length: 9000 }, (_, i) => [i, 'x'.repeat(120)]));
  const message = { role: 'user', content: 'a', metadata: { scores } };
  await app.inject({ method: 'POST', url, payload: { create: true, message } });
  const patch = async (metadata: object) =>
    (await app.inject({ method: 'PATCH', url: `${url}/1/metadata`, payload: { metadata } }))
      .statusCode;
  assert.deepEqual([await patch({ scores: { a: 1 } }), await patch({ vote: 'up' })], [413, 200]);
  assert.deepEqual((await app.inject(`${url}/1`)).json().metadata, { scores, vote: 'up' });
  assert.equal(await patch({ scores: null }), 200);
});

for (const filter of ['prefix=side-0', 'metadata.user=side-1']) {
  const id = filter.split('=')[1];
  const create = `create: {metadata: {user: ${id}}}`;
  const sidebar = `GET /contexts?${filter}&order=last_message_at`;
  const ids = (names: string): string =>
    `contexts.id: [${[...names].map((name) => `${id}-${name}`)}]`;
  table(
    `${id}`,
    `only a new message moves a chat in the sidebar of ${filter}`,
  )(`
    POST ~-a/messages {${create}, ${talk(4)}} => 201
    POST ~-b/messages {${create}, ${talk(4)}} => 201
    wait 1000
    PUT ~-c {metadata: {user: ${id}}} => 201
    wait 1000
    POST ~-d/messages {${create}, ${talk(4)}} => 201
    POST ~-e/messages {${create}, message: ${dated(OLD)}} => 201
    POST ~-f/messages {${create}, message: ${HI}, imported: {updated_at: ${at(-5)}}} => 201
    wait 1000
    PATCH ~-a/messages/2/metadata {metadata: {vote: up}} => 200
    PUT ~-a/messages/1 {message: ${HI}} => 200
    POST ~-a/usage {version: 4, input_tokens: 900} => 200
    DELETE ~-a/messages/4 => 200
    POST ~-a/rewind {to_seq: 2} => 200
    POST ~-a/compact {replacement: []} => 200
    DELETE ~-a => 204
    POST ~-a/undelete => 200
    PATCH ~-c/metadata {metadata: {title: new}} => 200
    PUT ~-f {token_budget: 900} => 200
    ${sidebar} => 200 ${ids('dcbafe')}, contexts.last_message_at: [${[2, 1, 0, 0, -5].map(at)}, "1970-01-01T00:00:00.001Z"]
    DELETE ~-c => 204
    ${sidebar}&status=tombstoned => 200 ${ids('c')}
    ${sidebar}&limit=2&include=last_message => 200 ${ids('db')}, contexts.last_message.seq: [4, 4]
    ${sidebar}&limit=2&cursor=$next_cursor => 200 ${ids('af')}
    POST ~-a/fork {id: ${id}-g} => 201
    wait 1000
    POST ~-e/messages {message: ${dated(FUTURE)}} => 201
    wait 1000
    PATCH ~-e/metadata {metadata: {title: new}} => 200
    PATCH ~-g/metadata {metadata: {title: new}} => 200
    ${sidebar}&limit=3 => 200 ${ids('egd')}, contexts.last_message_at: [${[4, 3, 2].map(at)}]
    GET /contexts?${filter}&order=updated_at&limit=1 => 200 contexts.last_message_at: [absent]
  `);
}

table(
  'rewound',
  'a rewind takes messages back and appends in one step',
)(`
  POST ~/messages {create: true, ${talk(4)}} => 201
  POST ~/rewind {to_seq: 2, if_version: 3} => 409 expected: 3, found: 4
  POST ~/rewind {to_seq: 3, messages: [${HI}]} | idempotency-key: k => 200 messages.seq: [5], version: 6
  POST ~/rewind {to_seq: 3, messages: [${HI}]} | idempotency-key: k => 200 version: 6, @idempotent-replayed: "true"
  POST ~/rewind?erase=true {to_seq: 3, messages: [${HI}]} | idempotency-key: k => 409 error: idempotency_conflict
  POST ~/rewind {to_seq: 2, window: true} => 200 messages: [], version: 7, window.messages.seq: [1, 2]
  GET ~ => 200 erasing: absent
  POST ~/rewind?erase=true {to_seq: 0} => 200 version: 8
  GET ~ => 200 erasing: true, message_count: 0
`);

const page = (query: string, seqs: string, next: number | null = null): string =>
  `GET ~/messages?${query} => 200 messages.seq: [${seqs}], next_seq: ${next}`;
table(
  'paged',
  'pages and tails of the log meet without hole or repeat',
)(`
  PUT ~ => 201
  GET ~/messages => 200 messages: [], next_seq: null, version: 0
  GET ~/tail => 200 messages: []
  POST ~/messages {${talk(10)}} => 201
  GET ~/tail?limit=3 => 200 messages.seq: [8, 9, 10]
  GET ~/tail?limit=3&offset=3 => 200 messages.seq: [5, 6, 7]
  GET ~/tail?limit=3&offset=9 => 200 messages.seq: [1]
  GET ~/tail?offset=10 => 200 messages: []
  GET ~/tail?offset=${Number.MAX_SAFE_INTEGER}&limit=1000 => 200 messages: []
  ${page('limit=4', '1, 2, 3, 4', 5)}
  ${page('limit=4&from_seq=5', '5, 6, 7, 8', 9)}
  ${page('limit=4&from_seq=7', '7, 8, 9, 10')}
  ${page('limit=3&to_seq=5', '1, 2, 3', 4)}
  ${page('limit=3&from_seq=4&to_seq=5', '4, 5')}
  ${page('from_seq=9&to_seq=99', '9, 10')}
  ${['from_seq=11', `from_seq=${Number.MAX_SAFE_INTEGER}`, 'to_seq=0', 'from_seq=6&to_seq=5'].map((query) => page(query, '')).join('\n')}
  POST ~/compact {replacement: []} => 200 version: 11
  POST ~/messages {messages: [${HI}, ${HI}]} => 201
  ${['10, 11, 12', '11, 12', '11, 12', '12', '', ''].map((seqs, i) => page(`after_version=${9 + i}`, seqs)).join('\n')}
  ${page('after_version=1&limit=2', '2, 3', 4)}
  ${page('after_version=1&from_seq=11', '11, 12')}
  ${['', '?consistency=stale', '/tail', '/context | if-none-match: *'].map((path) => `GET ~-none${path} => 404 error: context_not_found`).join('\n')}
  POST ~-none/compact {replacement: []} => 404 error: context_not_found
  PATCH ~-none/metadata {metadata: {}} => 404 error: context_not_found
  DELETE ~-none => 404 error: context_not_found
`);

const upsert = (key: string, ...pairs: string[]): string =>
  `POST ~/messages {upsert: true, messages: [${pairs.map(([id, text]) => `{id: ${id}, role: user, content: ${text}}`)}]} | idempotency-key: ${key} => 201`;
table(
  'upserted',
  'versions in the answer of an upsert never fall, also in a replay',
)(`
  PUT ~ => 201
  ${upsert('1', 'ax', 'bx')} messages.version: [1, 2], version: 2
  ${upsert('2', 'ay', 'bx', 'cx')} messages.version: [3, 3, 4], version: 4
  ${upsert('3', 'dx', 'az', 'ex', 'bx')} messages.version: [6, 6, 7, 7], version: 7
  ${upsert('2', 'ay', 'bx', 'cx')} messages.version: [3, 3, 4], version: 4, messages.token_estimate: [1, 1, 1]
`);

const READS = ['', '/context', '/context?explain=true', '/tail', '/find?q=a', '/messages/1'];
const withQuery = (path: string, query: string): string =>
  `GET ~${path}${path.includes('?') ? '&' : '?'}${query}`;
table(
  'fresh',
  'every read may be stale, and most can ask for a version',
)(`
  POST ~/messages {create: true, ${talk(2)}} => 201
  ${[...READS, '/messages/by-id/m1'].map((path) => `${withQuery(path, 'after_version=2')} => 200\n${withQuery(path, 'after_version=3')} => 409 expected: 3, found: 2`).join('\n')}
  GET ~/messages?after_version=3 => 200 messages: []
`);

test('a stale read has the position of its replica, on every route', async () => {
  await play(app, 'stale', `POST ~/messages {create: true, message: ${HI}} => 201`);
  for (const path of [...READS, '/messages', '/compactions', '/costs', '/drafts']) {
    for (const query of ['consistency=stale', 'consistency=linearizable', '']) {
      const { headers } = await app.inject(
        withQuery(path, query).replace('GET ~', '/v1/contexts/stale'),
      );
      assert.equal(Number(headers['x-applied-index']) > 0, query.endsWith('stale'), path + query);
    }
  }
});

table(
  'dated',
  'a given time is shown in UTC, and changes nothing else',
)(`
  POST ~/messages {create: true, message: ${dated(FUTURE, ', id: a')}} | idempotency-key: k => 201
  POST ~/messages {messages: [${[OLD, '"2024-03-01T09:30:00+01:00"', '"2024-02-29 09:30:00.123456-05"'].map((time) => dated(time))}, ${HI}]} => 201
  GET ~/tail => 200 messages.inserted_at: [${FUTURE}, ${OLD}, "2024-03-01T08:30:00.000Z", "2024-02-29T14:30:00.123Z", ${at(0)}]
  POST ~/messages {messages: [${dated('"2024-03-01T09:30:00.5+0530"')}, ${dated('"2016-12-31t23:59:60z"')}]} => 201
  GET ~/tail?limit=2 => 200 messages.inserted_at: ["2024-03-01T04:00:00.500Z", "2016-12-31T23:59:59.999Z"]
  POST ~/messages {create: true, message: ${dated(FUTURE, ', id: a')}} | idempotency-key: k => 201 seq: 1
  GET ~ => 200 created_at: ${at(0)}, updated_at: ${at(0)}
  POST ~/messages {upsert: true, message: ${dated(OLD, ', id: a, metadata: {a: 1}')}} => 201 version: 8
  PUT ~/messages/2 {message: ${dated(FUTURE, ', metadata: {a: 1}')}} => 200 version: 9
  POST ~/fork {id: dated-copy, at_seq: 2} => 201
  GET ~-copy/context => 200 messages.inserted_at: [${FUTURE}, ${OLD}]
  POST ~/compact {replacement: [${dated(OLD)}]} => 200
  GET ~/context => 200 messages.inserted_at: [${at(0)}]
  POST ~/messages {messages: [${['null', '5', 'x', '"2024-03-01T09:30:00"', '"2023-02-29T00:00:00Z"', '"0000-01-01T00:00:00Z"'].map((time) => dated(time))}]} => 201
  POST ~/messages {messages: [${dated(OLD, ', seq: 1')}, ${dated(OLD, ', version: 1')}]} => 201
  GET ~/tail?limit=8 => 200 messages.inserted_at: [${list(8, () => at(0))}]
`);

table(
  'source',
  'a fork has the log, settings and window of its source, and is made once',
)(`
  PUT ~ {token_budget: 900, policy: {strategy: manual}, metadata: {user: u}, ttl_seconds: 60, model: gpt-4} => 201
  POST ~/messages {${talk(5)}} => 201
  POST ~/compact {replacement: [${HI}], keep_from_seq: 4} => 200
  wait 1000
  POST ~/fork {id: source-all} => 201 forked_from: {id: source, seq: 5, version: 6}, metadata: {user: u}
  GET ~-all => 200 token_budget: 900, ttl_seconds: 60, model: gpt-4, policy.strategy: manual
  GET ~-all/context => 200 messages.id: [absent, m4, m5], used_tokens: 201
  GET ~-all/messages/2 => 200 id: m2, role: assistant, parts.text: ["text 2"], token_count: 100, inserted_at: ${at(0)}
  POST ~/fork {id: source-early, at_seq: 2, metadata: {draft: true}} => 201 last_seq: 2, metadata: {draft: true}
  POST ~-early/messages {message: ${HI}, window: true} => 201 window.messages.id: [m1, m2, absent]
  POST ~-early/fork {id: source-twice} => 201 last_seq: 3
  DELETE ~/messages/2 => 200 version: 8
  POST ~/fork {id: source-all} => 201 last_seq: 5
  POST ~/fork {id: source-less} => 201 last_seq: 4
  GET ~-less/messages?limit=2 => 200 messages.id: [m1, m3], messages.seq: [1, 2], messages.version: [1, 3]
  GET ~-less/context => 200 messages.id: [m1, m3, m4, m5]
  POST ~/fork {id: source-empty, at_seq: 0} => 201 last_seq: 0
  POST ~/fork {id: source-all, at_seq: 3} => 409 error: context_exists
  POST ~/fork {id: source-twice} => 409 error: context_exists
  POST ~/fork {id: source} => 409 error: context_exists
  POST ~/fork {id: other, at_seq: 6} => 404 error: message_not_found
  POST ~-none/fork {id: other} => 404 error: context_not_found
  POST ~/fork {at_seq: 1} => 400 path: id
  POST ~/fork {id: "a\\u0007"} => 400 error: invalid_context_id
`);

const LIST = 'GET /contexts?prefix=list-';
table(
  'list',
  'a listing filters by the text of metadata, and orders by id or by time',
)(`
  PUT ~-b {metadata: {n: 1.50, vip: true, deep: {a: 1}}} => 201
  wait 1
  PUT ~-c {metadata: {vip: "true", k: ${x(255)}}} => 201
  wait 1
  PUT ~-a {metadata: {deep: {}, ${list(65, (n) => `k${n}: 1`)}}} => 201
  wait 1
  POST ~-b/messages {${talk(2)}} => 201
  ${LIST} => 200 contexts.id: [list-a, list-b, list-c], contexts.1.last_message: absent, next_cursor: null
  ${LIST}&order=created_at => 200 contexts.id: [list-a, list-c, list-b]
  ${LIST}&order=updated_at&limit=2&include=last_message => 200 contexts.last_message.seq: [2, absent]
  ${LIST}&order=updated_at&cursor=$next_cursor => 200 contexts.id: [list-c]
  ${LIST}&metadata.vip=true&order=created_at&limit=1 => 200 contexts.id: [list-c]
  ${LIST}&metadata.vip=true&order=updated_at&cursor=$next_cursor => 400 path: cursor
  POST ~-b/rewind {to_seq: 1} => 200
  ${LIST}&include=last_message => 200 contexts.0.last_message: null, contexts.1.last_message.seq: 1
  POST ~-c/messages {messages: [{role: system, content: Be}, {role: user, content: Gone}, {role: human, content: ${x(1501)}}, {role: ai, content: ${x(2e6)}}]} => 201
  DELETE ~-c/messages/2 => 200
  ${LIST}&include=preview => 200 contexts.0.preview: {first: null, last: null}, contexts.2.preview.first: {role: human, parts: [{type: text, text: ${x(1500)}}]}, contexts.2.preview.last.parts.0.text: "…"
  DELETE ~-c/messages/3?erase=true => 200
  POST ~-c/messages {messages: [{role: user, parts: [${`{type: text, text: ${x(1500)}}, `.repeat(6)}{type: text, text: Why}]}, {role: user, content: Later}]} => 201
  ${LIST}&include=preview => 200 contexts.2.preview.first.parts.type: [text, text, text, text, text]
  POST ~-d/messages {create: true, messages: [{role: user, content: "<environment_context>x</environment_context>"}]} => 201
  ${LIST}&include=preview => 200 contexts.3.preview.first.parts.text: ["<environment_context>x</environment_context>"], contexts.3.preview.calls: absent
  POST ~-d/messages {message: {role: user, parts: [${'{type: text, text: "<system-reminder>x</system-reminder>"}, '.repeat(13)}{type: text, text: "<p>Why</p>"}]}} => 201
  POST ~-d/usage {model: gpt-4o, input_tokens: 1000000} => 200
  POST ~-d/usage {model: gpt-4o-mini, input_tokens: 1000000} => 200
  ${LIST}&include=preview => 200 contexts.3.preview.first.parts.text: ["<p>Why</p>"], contexts.3.preview.calls.total.usd: 2.65, contexts.3.preview.calls.last: {model: gpt-4o-mini}
  DELETE ~-d?purge=true => 202
  ${LIST}&metadata.n=1.5 => 200 contexts.id: [list-b]
  ${LIST}&metadata.n=1.50 => 200 contexts: []
  ${LIST}&metadata.a=1 => 200 contexts: []
  ${LIST}&metadata.k=${x(255)} => 200 contexts.id: [list-c]
  ${LIST}&metadata.k65=1 => 200 contexts: []
  ${LIST}&${list(8, (n) => `metadata.k${56 + n}=1`).replaceAll(',', '&')} => 200 contexts.id: [list-a]
`);

const SEARCH = 'GET /search/recent?prefix=found-&';
const FIELDS = `${SEARCH}in=metadata&`;
const booked = (content: string, day: string): string =>
  `{role: user, content: "${content}", inserted_at: "2020-03-${day}Z"}`;
table(
  'found',
  'recent contexts are searched for all words, in messages or metadata',
)(`
  PUT ~-17 {metadata: {plan: gold, b: 1, c: 2, d: 3, customer: {names: ["Maria Straße"]}}} => 201
  POST ~-17/messages {messages: [${booked('My booking is QX-4471', '01T10:00:00')}, ${booked('Which booking?', '02T00:00:00')}]} => 201
  ${list(3, (n) => `\nwait 1000\nPOST ~-chat${n}/messages {create: {metadata: {number: ${500 + n}}}, ${talk(4)}} => 201`).replaceAll(',\n', '\n')}
  ${SEARCH}q=OOK => 200 results.context: [found-17], results.messages.seq: [[2, 1]], results.fields: [[]]
  ${SEARCH}q=4471+booking => 200 results.messages.snippet: [["My booking is QX-4471"]]
  ${SEARCH}q="4471+booking" => 200 results: []
  ${SEARCH}q=booking&since=2020-03-02 => 200 results.messages.seq: [[2]]
  ${SEARCH}q=booking&until=2020-03-02T01:00:00%2B01:00 => 200 results.messages.seq: [[1]]
  ${SEARCH}q=text&metadata.number=502 => 200 results.updated_at: [${at(2)}], results.messages.seq: [[4, 3, 2]]
  GET /search/recent?prefix=found-chat&q=booking => 200 results: []
  ${SEARCH}q=text&limit=2 => 200 results.context: [found-chat3, found-chat2], searched.contexts: 2, searched.complete: false
  ${SEARCH}q=text&limit=2&cursor=$next_cursor => 200 results.context: [found-chat1], next_cursor: null, searched: {contexts: 2, partly: 0, back_to: ${at(0)}, complete: true}
  ${FIELDS}q=strasse => 200 results.fields.name: [[customer, plan, b, c]], results.0.fields.0.value: "Maria Straße"
  ${FIELDS}q=d-17+maria => 200 results.context: [found-17]
  ${FIELDS}q=03+chat1 => 200 results: []
  ${FIELDS}q=03 => 200 results.context: [found-chat3]
  ${FIELDS}q=customer => 200 results: []
  ${FIELDS}until=2020-03-02 => 200 results.context: [found-17]
  ${FIELDS}until=2020-03-01T10:00Z => 200 results: []
  ${FIELDS}since=2026-01-05T09:30:02Z&until=2026-01-05T09:30:03Z => 200 results.context: [found-chat2]
  ${upTo(16, (n) => `${FIELDS}q=${'a+'.repeat(n)}`)}
  ${upTo(1024, (n) => `${FIELDS}q=${x(n)}`)}
  ${SEARCH} => 400 path: q
  ${SEARCH}q=--- => 400 path: q
  ${SEARCH}q=a&since=yesterday => 400 path: since
  ${SEARCH}q=a&until=2021-02-30 => 400 path: until
  ${SEARCH}q=a&since=2021-02-02T10:00 => 400 path: since
  ${SEARCH}q=a&since=2021-02-02&until=2021-02-01 => 400 path: until
  ${SEARCH}q=a&cursor=abc => 400 path: cursor
`);

test('a page of a recent search has a bound, and says what it left out', async (t) => {
  const contexts = ['whole', 'long', 'enough'].map((id) => ({ id, updated_at: JSON.parse(at(0)) }));
  const bytes = (value: object): Buffer => Buffer.from(JSON.stringify(value));
  const page = t.mock.fn(async (_query: { limit: number }) =>
    bytes({ contexts, next_cursor: 'n' }),
  );
  const found = { seq: 1, role: 'user', snippet: 'a', inserted_at: '' };
  const findIn = async (_info: unknown, _query: unknown, { id }: { id: string }) => ({
    messages: id === 'enough' ? [found, found, found] : [],
    next_to_seq: id === 'whole' ? null : 1,
  });
  const scanner = { findIn, reads: { read: assert.fail }, timeoutMs: 600_000 };
  const sources = { listing: { page }, scanner };
  const query = { prefix: '', terms: [], range: { since: null, until: null }, cursor: null };
  const search = async (target: 'messages' | 'metadata'): Promise<unknown[]> => {
    const body = await new RecentSearch(
      sources,
      { ...query, text: 'a', target, limit: 9 },
      () => '',
    ).page();
    const { searched, next_cursor: next } = JSON.parse(String(body));
    return [page.mock.calls.at(-1)?.arguments[0].limit, searched.partly, searched.complete, next];
  };
  assert.deepEqual(await search('messages'), [200, 1, false, 'n']);
  page.mock.mockImplementation(async () => Buffer.from('{"contexts":[],"next_cursor":null}'));
  assert.deepEqual(await search('metadata'), [1000, 0, true, null]);
});

table(
  'find',
  'find has a limit, a first seq, and 200 characters on each side',
)(`
  POST ~/messages {create: true, ${talk(102)}} => 201
  GET ~/find?q=TEXT => 200 messages.length: 10, messages.0.seq: 102, next_to_seq: 92
  GET ~/find?q=text&limit=101 => 200 messages.length: 100, next_to_seq: 2
  GET ~/find?q=text+1&limit=2 => 200 messages.seq: [102, 101]
  GET ~/find?q=text+1&limit=2&to_seq=$next_to_seq => 200 messages.seq: [100, 19], next_to_seq: 18
  GET ~/find?q=text&to_seq=2 => 200 messages.role: [assistant, user], next_to_seq: null
  ${append(`content: "a${x(200)}cafe\\u0301 b${x(200)}c", metadata: {a: hidden}`)} => 201
  GET ~/find?q=CAF%C3%89+b => 200 messages.snippet: ["…${x(200)}café b${x(200)}…"], messages.inserted_at: [${at(0)}]
  GET ~/find?q=cafe => 200 messages: []
  GET ~/find?q=text++1 => 200 messages: []
  POST ~/compact {replacement: [{role: user, content: hidden}]} => 200
  GET ~/find?q=hidden => 200 messages: []
  ${upTo(256, (n) => `GET ~/find?q=${x(n)}`)}
`);

table(
  'items',
  'parts=items shows any layout as three types of items',
)(`
  PUT ~ => 201
  POST ~/messages {message: {role: assistant, parts: [{type: reasoning, text: hm}, {type: web_search_call, id: w}, {type: text, text: a}, {type: tool_use, id: t, name: f, input: {}}]}} => 201
  ${append('parts: [{type: tool_result, tool_use_id: t, content: no, is_error: true}]')} => 201
  GET ~/messages?parts=items => 200 messages.parts.type: [[message, function_call], [function_call_output]]
  GET ~/messages?parts=items&from_seq=2 => 200 messages.parts.status: [[incomplete]]
  GET ~/messages?parts=items | accept: application/x-ndjson => 400 path: parts
`);

const PHOTO = Buffer.concat([Buffer.from('89504e470d0a1a0a', 'hex'), Buffer.alloc(48 * 1024 - 7)]);
const SENT = `"data:image/png;base64,${PHOTO.toString('base64')}"`;
const FILE = `attachments/${hash('sha256', PHOTO)}`;
const LINK = `"/v1/contexts/files/${FILE}"`;
const shown = (path: string, field: string, header = ''): string =>
  `${withQuery(path, '')}${header} => 200 ${field}parts.0.url: ${SENT}
  ${withQuery(path, 'attachments=links')}${header} => 200 ${field}parts.0.url: ${LINK}`;
const served = (asked: string, type = asked): string =>
  `GET ~/${FILE}?type=${encodeURIComponent(asked)} => 200 @content-type: "${type}"`;
table(
  'files',
  'a file is inline or a link in every read, and is served with a safe type',
)(`
  POST ~/messages {create: true, message: {id: f, role: user, parts: [{type: file, url: ${SENT}}]}} => 201
  ${['/messages', '/tail', '/context'].map((path) => shown(path, 'messages.0.')).join('\n')}
  ${['/messages/1', '/messages/by-id/f'].map((path) => shown(path, '')).join('\n')}
  ${shown('/messages', '', ' | accept: application/x-ndjson')}
  POST ~/messages {message: ${HI}, window: {attachments: links}} => 201 window.messages.0.parts.0.url: ${LINK}
  PUT ~/messages/2 {message: {role: user, parts: [{type: file, url: ${LINK}}]}} => 200
  GET ~/messages/2 => 200 parts.0.url: ${SENT}
  GET ~/${FILE}?base64 => 200 @content-type: "image/png", @x-content-type-options: nosniff
  ${['image/jpeg', 'image/gif', 'image/webp', 'audio/mpeg', 'video/mp4', 'application/pdf'].map((type) => served(type)).join('\n')}
  ${['text/html', 'image/svg+xml', 'image/png+xml'].map((type) => served(type, 'application/octet-stream')).join('\n')}
  GET ~/attachments/${'0'.repeat(64)} => 404 error: not_found
`);

test('a token reads for 15 minutes unless it is asked for otherwise', async (t) => {
  t.mock.timers.enable({ apis: ['Date'], now: Date.parse(JSON.parse(at(0))) });
  const { app: keyed } = await appFor(t, { FASTPACA_API_KEY: x(20) });
  const token = (fields: string): string => `POST /tokens {contexts: ["a*"]${fields}}`;
  const rows = `${token('')} => 201 expires_at: ${at(900)}
    GET /access | authorization: Bearer $token => 200 via: token, rights: [read], contexts: ["a*"], tenant: null, operator: false, expires_at: ${at(900)}
    ${token(', ttl_seconds: 5, rights: [read, append, write], subject: u')} => 201 expires_at: ${at(5)}
    GET /access | authorization: Bearer $token => 200 name: u, rights.length: 3
    GET /access => 200 via: key, operator: true, expires_at: null, limits: {}
    ${token(', rights: [delete]')} => 400 path: "rights[0]"
    ${range(1, 86_400, token(', ttl_seconds: #'))}
    ${upTo(100, (n) => `POST /tokens {contexts: [${list(n, (i) => `c${i}`)}]}`)}
    POST /tokens {contexts: []} => 400 path: contexts`;
  await play(keyed, '', rows, { authorization: `Bearer ${x(20)}` });
});

test('input that is refused for its form never reaches Raft', async () => {
  await play(app, 'bad', 'PUT ~ => 201');
  const { proposals } = node.host.stats;
  await play(
    app,
    'bad',
    `PUT ~ {token_budget: 0} => 400 path: token_budget
    PUT ~ {trigger_ratio: 0.5, policy: {strategy: last_n, config: {target_ratio: 0.6}}} => 400
    POST ~/messages {messages: [${HI}, {role: user, parts: [{}]}]} => 400 path: "messages[1].parts[0].type"
    POST ~/messages {"message": => 400 error: invalid_json
    POST ~/messages {message: ${HI}, window: {cache: "5m"}} => 400 path: window.cache
    POST ~/messages ${'['.repeat(200_000)} => 413 error: payload_too_large
    POST ~/compact {} => 400 path: replacement`,
  );
  assert.equal(node.host.stats.proposals, proposals);
});

test('only a time that lost its plus sign gets the advice to escape it', () => {
  assert.throws(() => timeOf('since', '2026-12-01T00:00:00 01:00'), { message: /as %2B\.$/ });
  assert.throws(() => timeOf('since', 'now'), { message: /09:30:00Z\.$/ });
});
