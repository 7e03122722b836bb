/** GET /v1/costs over a real store: which calls count, and who sees them. */
import { test } from 'node:test';
import { parsePrices } from '../../src/config/prices-file.ts';
import { jwt, SECRET } from '../access/setup.ts';
import { HI, play, startApi, talk } from './tables.ts';

const KEY = 'the-key-of-the-operator';
const dollar = { input_mtok: 1000, output_mtok: 0 };
const two = { ...dollar, input_mtok: 2000, cache_write_1h_mtok: 4000 };
const prices = parsePrices({ one: dollar, two });
const env = { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*', FASTPACA_API_KEY: KEY };
const { app } = await startApi({ env, prices });

const table = (id: string, name: string) => (rows: string) =>
  test(name, () => play(app, id, rows, { authorization: `Bearer ${KEY}` }));
/** 1,000 tokens of `one` cost a dollar. */
const call = (fields: string, id = '~', tokens = 1000): string =>
  `POST ${id}/usage {input_tokens: ${tokens}, calibrate: false, ${fields}} => 200`;

table(
  'paid',
  'a paid call counts once, whatever happens to its messages, until a purge',
)(`
  POST ~/messages {${talk(4)}, create: {model: one}} => 201
  ${call('version: 3')}
  ${call('version: 3')}
  ${call('version: 3, model: one')}
  ${call('version: 3, step: 1, model: one')}
  ${call('version: 3, step: 1, model: two')}
  ${call('version: 1')}
  POST ~/usage {version: 4, input_tokens: 5000, refused: true} => 200
  GET /costs?prefix=paid => 200 total.calls: 4, total.usd: 5, unpriced_models: []
  DELETE ~/messages/3?erase=true => 200
  PUT ~/messages/2 {message: ${HI}} => 200
  POST ~/fork {id: paid-fork} => 201
  POST ~/rewind {to_seq: 1} => 200
  POST ~/compact {replacement: [${HI}]} => 200
  ${call('version: 2')}
  ${call('version: 3')}
  DELETE ~ => 204
  ${call('version: 4')}
  POST ~/usage {version: 4, input_tokens: 5000, refused: true} => 409
  POST ~/usage {version: 99, input_tokens: 1} => 400
  ${call('version: 1', '~-fork')}
  GET /costs?prefix=paid&by=context => 200 rows.key: [paid, paid-fork], rows.usd: [7, 1]
  DELETE ~?purge=true => 2xx
  GET /costs?prefix=paid&by=context => 200 rows.key: [paid-fork], total.calls: 1
  DELETE ~-fork?purge=true&keep_id=true => 2xx
  GET /costs?prefix=paid => 200 rows: [], total.calls: 0, total.usd: 0
`);

table(
  'days',
  'a call has the day and the model of its own time',
)(`
  POST ~/messages {message: ${HI}, create: {}} => 201
  ${call('version: 1')}
  GET /costs?prefix=days&by=model => 200 rows.key: [null], rows.usd: [null], total.unpriced_calls: 1
  POST ~/messages {message: ${HI}} => 201
  PUT ~ {model: one} => 200
  ${call('version: 2')}
  ${call('version: 2, step: 1, at: "2026-01-01T23:30:00-01:00", model: ours')}
  wait 86400000
  PUT ~ {model: two} => 200
  ${call('version: 2, step: 2, at: "2030-01-01"')}
  GET /costs?prefix=days => 200 rows.key: ["2026-01-02", "2026-01-05", "2026-01-06"], rows.usd: [null, null, 2]
  GET /costs?prefix=days&by=model => 200 rows.key: [two, one, ours, null], unpriced_models: [ours], total.usd: null, total.priced_usd: 3
  GET /costs?prefix=days&since=2026-01-05&until=2026-01-06 => 200 total.priced_usd: 1, total.unpriced_calls: 1, unpriced_models: []
  GET /costs?prefix=days&since=2026-01-06T09:30:00Z => 200 total.usd: 2
  POST ~/usage {id: stopped, model: one} => 200
  GET ~/costs?include=usd => 200 calls.usd: [null, 1, null, 2, null]
  GET ~/costs => 200 calls.1.usd: absent
  GET /costs?prefix=days&until=2026-01-06T09:30:00Z => 200 total.calls: 3
  ${call('version: 2, step: 1, at: "2026-01-01T23:30:00-01:00", model: ours')}
  ${call('version: 2, step: 1, at: "2026-01-02T09:00:00Z", model: ours')}
  GET /costs?prefix=days&until=2026-01-03 => 200 total.calls: 2
  GET /costs?prefix=days&until=2026-01-02T09:00:00Z => 200 total.calls: 1
  GET /costs?prefix=days&since=2026-01-02T09:00:00Z&until=2026-01-03 => 200 total.calls: 1
  POST ~/usage {version: 1, input_tokens: 1, at: yesterday} => 400 path: at
  GET /costs?by=week => 400 path: by
  GET /costs?by=metadata. => 400 path: by
  GET /costs?since=soon => 400 path: since
`);

table(
  'users',
  'rows by metadata come the costliest first, in pages',
)(`
  PUT ~-a {model: one, metadata: {user: 17, plan: pro}} => 201
  PUT ~-b {model: one, metadata: {user: "17"}} => 201
  PUT ~-c {model: two, metadata: {user: "=1", plan: pro}} => 201
  PUT ~-d {model: one, metadata: {user: [1]}} => 201
  ${['a', 'b', 'd'].map((id) => call('version: 0', `~-${id}`)).join('\n')}
  ${call('version: 0, cached_tokens: 3, cache_write_tokens: 2, output_tokens: 1', '~-c', 2000)}
  GET /costs?prefix=users&by=metadata.user => 200 rows.key: ["=1", "17", null], rows.usd: [4, 2, 1]
  GET /costs?prefix=users&by=metadata.constructor => 200 rows.key: [null]
  GET /costs?metadata.plan=pro&metadata.user=17&by=context => 200 rows.key: [users-a]
  GET /costs?metadata.plan=pro => 200 total: {calls: 2, input_tokens: 3000, cached_tokens: 3, cache_write_tokens: 2, output_tokens: 1, usd: 5, priced_usd: 5, unpriced_calls: 0, unmeasured_calls: 0}
  wait 1000
  GET /costs?prefix=users&by=context&limit=1 => 200 rows.key: [users-c], total.usd: 7
  GET /costs?prefix=users&by=context&limit=2&cursor=$next_cursor => 200 rows.key: [users-a, users-b]
  GET /costs?prefix=users&by=context&limit=1&cursor=$next_cursor => 200 rows.key: [users-d], next_cursor: null
  GET /costs?prefix=users&by=context&limit=1 => 200
  GET /costs?prefix=users&by=day&cursor=$next_cursor => 400 path: cursor
`);

table(
  'marked',
  'cache writes have the price of the marks that a write asked for, and a read changes nothing',
)(`
  POST ~/messages {${talk(1)}, create: {model: two}, window: {for: anthropic, cache: "1h"}} => 201
  ${call('version: 1, cache_write_tokens: 1000')}
  GET /costs?prefix=marked => 200 total.usd: 4
  GET ~/context?for=anthropic&cache=5m => 200
  ${call('version: 1, step: 1, cache_write_tokens: 1000')}
  GET /costs?prefix=marked => 200 total.usd: 8
  POST ~/messages {message: ${HI}, window: {for: anthropic, cache: "5m"}} => 201
  GET ~/context?for=anthropic&cache=1h => 200
  ${call('version: 2, cache_write_tokens: 1000')}
  GET /costs?prefix=marked => 200 total.usd: 10
  ${call('version: 2, step: 1, cache_write_tokens: 1000, cache_write_1h_tokens: 500')}
  GET /costs?prefix=marked => 200 total.usd: 13
`);

table(
  'named',
  'reports with one id are one call, of unknown size until one has counts',
)(`
  POST ~/messages {${talk(2)}, create: {model: one}} => 201
  POST ~/usage {id: a, version: 1, provider: "https://llm.example/v1"} => 200
  POST ~/usage {id: a, usage: {inputTokenDetails: {}}} => 200
  GET /costs?prefix=named => 200 total.calls: 1, total.unmeasured_calls: 1, total.unpriced_calls: 0, total.usd: null, unpriced_models: []
  GET ~/costs => 200 calls.unmeasured: [true], calls.cause: [null], total.unmeasured_calls: 1
  GET ~ => 200 last_usage: null
  ${call('id: b')}
  ${call('id: c')}
  GET /costs?prefix=named => 200 total.calls: 3, total.priced_usd: 2, total.usd: null
  POST ~/usage {id: a, model: two, service_tier: default, usage: {prompt_tokens: 3000, completion_tokens: 9}} => 200
  POST ~/messages {message: ${HI}} => 201
  ${call('id: a, version: 3')}
  ${call('id: b, version: 3')}
  GET /costs?prefix=named => 200 total.calls: 3, total.unmeasured_calls: 0, total.usd: 8
  GET ~/costs => 200 calls.id: [a, b, c], calls.version: [1, 2, 2], calls.0.provider: llm.example, calls.0.service_tier: default, total.unmeasured_calls: absent
  ${call('id: chatcmpl-7', '~', 2000)}
  ${call('id: chatcmpl-7', '~', 3000)}
  GET /costs?prefix=named => 200 total.calls: 5
  DELETE ~?purge=true&keep_id=true => 2xx
  ${call('id: b')}
  GET /costs?prefix=named => 200 total.calls: 1
  POST ~/usage {} => 400 path: input_tokens
`);

table(
  'first',
  'a report can create its context, and changes no settings of one that exists',
)(`
  POST ~/usage {id: a} => 404
  POST ~/usage {id: a, version: 1, create: true} => 404
  POST ~/usage {id: a, create: {token_budget: 0}} => 400 path: create.token_budget
  POST ~/usage {id: a, create: 1} => 400 path: create
  POST ~/usage {create: true} => 400 path: input_tokens
  GET ~ => 404
  ${call('id: a, create: {model: one, metadata: {user: u}}')}
  ${call('id: b, create: {model: two}')}
  GET ~ => 200 model: one, version: 0, metadata.user: u
  GET /costs?prefix=first => 200 total.calls: 2, total.usd: 2
  DELETE ~ => 2xx
  ${call('id: c, create: true')}
  GET ~ => 200 status: tombstoned
`);

table(
  'served',
  'the start of an id names the provider, unless the report does',
)(`
  ${['msg_bdrk_1, create: true', 'msg_vrtx_1', 'gen-1', 'gen-2, provider: openai'].map((id) => call(`id: ${id}`)).join('\n')}
  GET ~/costs => 200 calls.provider: [aws, google, openrouter, openai]
`);

const LONG = '€'.repeat(256);

table(
  'long',
  'long names are cut, and long or constant ids still tell calls apart',
)(`
  ${call(`create: true, id: "${LONG}", model: "${LONG}a", service_tier: "${LONG}a", provider: ${'p'.repeat(3000)}`)}
  GET ~/costs => 200 calls.id: ["${LONG}"], calls.model: ["${LONG}"], calls.service_tier: ["${LONG}"]
  ${[`${LONG}a`, `${LONG}b`, `a${LONG}`, `${LONG}a`].map((id) => call(`id: "${id}"`)).join('\n')}
  GET /costs?prefix=long => 200 total.calls: 4
  ${call('id: FAKE_ID', '~', 2000)}
  ${call('id: FAKE_ID', '~', 3000)}
  GET /costs?prefix=long => 200 total.calls: 6
`);

test('a caller gets the sum of its own contexts and tenant', async () => {
  const as = async (claims: object, rows: string): Promise<void> => {
    const token = await jwt({ sub: 'u', scope: 'read write', contexts: ['*'], ...claims });
    await play(app, 'own', rows, { authorization: `Bearer ${token}` });
  };
  const fill = (id: string): string =>
    `PUT ${id} {model: one, metadata: {a: 1}} => 201\n${call('version: 0', id)}`;
  await as({}, ['~-a1', '~-b1', '~-c', '~-c2'].map(fill).join('\n'));
  await as({ tenant: 'acme' }, fill('~-a2'));
  await as({ tenant: 'acme' }, 'GET /costs?by=context => 200 rows.key: [own-a2]');
  await as({}, 'GET /costs?by=context&metadata.a=1 => 200 total.calls: 4');
  await as(
    { contexts: ['own-a*', 'own-a1', 'own-b*', 'own-c', 'own-none'] },
    `GET /costs?by=context => 200 rows.key: [own-a1, own-b1, own-c], total.calls: 3
     GET /costs?by=context&metadata.a=1&prefix=own-c => 200 rows.key: [own-c]
     GET /costs?metadata.a=2 => 200 total.calls: 0
     GET /costs?prefix=own-c2 => 403`,
  );
  await as({ scope: 'write' }, 'GET /costs => 403');
});
