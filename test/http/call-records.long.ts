/** The records of calls that the store made, and of calls without a context, over a real store. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { groupOf } from '../../src/base/context-id.ts';
import { parsePrices } from '../../src/config/prices-file.ts';
import { CALL_FORMAT, encodeCommand, type Usage } from '../../src/contexts/index.ts';
import { createClient } from '../../sdk/src/index.ts';
import { jwt, SECRET } from '../access/setup.ts';
import { madeCall, REFUSED } from '../models/calls/made-call.ts';
import { clock, play, startApi } from './tables.ts';

const KEY = 'the-key-of-the-operator';
/** 1,000 tokens of `one` cost a dollar. */
const prices = parsePrices({ one: { input_mtok: 1000, output_mtok: 0 } });
const env = { FASTPACA_JWT_SECRET: SECRET, FASTPACA_JWT_AUDIENCE: '*', FASTPACA_API_KEY: KEY };
const { app, node } = await startApi({ env, prices });
const baseUrl = await app.listen({ host: '127.0.0.1', port: 0 });
const client = createClient({ baseUrl, apiKey: KEY });

const ask = (id: string, rows: string) => play(app, id, rows, { authorization: `Bearer ${KEY}` });
const paid = (id: string) => madeCall({ id, model: 'one', inputTokens: 1000 });
const refused = (id: string) => madeCall({ id, model: 'refusing', result: REFUSED });

async function record(context: string, calls: readonly Usage[]): Promise<void> {
  await node.store.put(context, {});
  const commands = calls.map((call) =>
    encodeCommand({ type: 'model_call', context, ...call }, CALL_FORMAT),
  );
  await Promise.all(commands.map((each) => node.router.propose(groupOf(context), each, 'normal')));
}

test('a call that the store made has its status, error and times', async () => {
  const broken = { status: 'failed', error: { status: 0, code: 'upstream_failed' } } as const;
  await record('made', [
    paid('a'),
    madeCall({ id: 'b', result: { status: 'lost', firstTokenMs: -1, durationMs: -1 } }),
    madeCall({ id: 'c', result: { ...broken, firstTokenMs: 0 } }),
    madeCall({ id: 'd', result: { ...REFUSED, error: { status: 500, code: '' } } }),
  ]);
  await ask(
    'made',
    `POST ~/usage {id: reported, input_tokens: 1000, model: one} => 200
     GET ~/costs => 200 calls.status: [completed, lost, failed, absent], calls.unmeasured: [absent, true, true, absent]
     GET ~/costs => 200 calls.first_token_ms: [12, null, 0, absent], calls.duration_ms: [34, null, 34, absent]
     GET ~/costs => 200 calls.error: [absent, absent, {status: null, code: upstream_failed}, absent]
     GET ~/costs?include=failed => 200 calls.3.error: {status: 500, code: null}, calls.3.unmeasured: absent, calls.0.usd: absent
     GET ~/costs?include=usd => 200 calls.usd: [1, null, null, 1]
     GET ~/costs?include=failed&include=usd => 200 calls.usd: [1, null, null, 0, 1], total.calls: 4
     GET ~/costs?include=usd,failed => 400 path: include`,
  );
  const { calls } = await client.context('made').costs({ include: ['usd', 'failed'] });
  assert.deepEqual([calls.length, calls[0]?.usd], [5, 1]);
});

test('refused calls are in no sum, and cause no miss of the cache', async () => {
  await record('refused-only', [refused('a')]);
  await record('refused', [refused('a'), paid('b'), refused('c')]);
  await ask(
    'refused',
    `GET /costs?prefix=refused&by=context => 200 rows.key: [refused], total.calls: 1, total.usd: 1
     GET /costs?prefix=refused&by=model => 200 rows.key: [one], unpriced_models: []
     GET ~-only/costs => 200 calls: [], total.calls: 0, next_cursor: null
     GET ~/costs?limit=1 => 200 calls.id: [b], next_cursor: null, total.unmeasured_calls: absent
     GET ~/costs?include=failed => 200 calls.cause: [null, first, null], by_cause.first.calls: 1
     POST ~/usage {id: b, input_tokens: 2000} => 200
     GET /costs?prefix=refused&by=model => 200 rows.key: [one], total.calls: 1, total.usd: 2`,
  );
});

test('pages list each call once, and end early in a long run of refused calls', async () => {
  const run = Array.from({ length: 1100 }, (_, i) => refused(`refused-${i}`));
  await record('paged', [paid('a'), ...run, paid('b'), refused('x'), paid('c'), paid('d')]);
  const pages: (string | undefined)[][] = [];
  for (let cursor: string | null | undefined; cursor !== null;) {
    const page = await client.context('paged').costs({ limit: 2, cursor });
    pages.push(page.calls.map(({ id }) => id));
    cursor = page.next_cursor;
  }
  assert.deepEqual(pages, [['a'], [], ['b', 'c'], ['d']]);
});

test('only a caller with all contexts of its tenant gets the calls without one', async () => {
  const as = async (claims: object, rows: string): Promise<void> => {
    const token = await jwt({ sub: 'u', scope: 'read write', contexts: ['*'], ...claims });
    await play(app, 'gone', rows, { authorization: `Bearer ${token}` });
  };
  await node.store.addToLedger('acme', { report: paid('a'), atMs: clock.now, tag: 7 }, 'shop');
  await as(
    { tenant: 'acme' },
    `POST ~/usage {id: a, create: {metadata: {a: 1}}, model: one, input_tokens: 2000} => 200
     GET /costs => 200 total.usd: 2, without_context.usd: 1
     DELETE ~?purge=true => 2xx
     GET /costs => 200 rows: [], total.calls: 0, without_context.calls: 2, without_context.usd: 3
     GET /costs?consistency=stale&by=context => 200 without_context.usd: 3
     GET /costs?since=2026-01-06 => 200 without_context.calls: 0, without_context.usd: 0
     GET /costs?metadata.app=shop => 200 without_context.usd: 1
     GET /costs?metadata.app=shop&metadata.a=1 => 200 without_context: absent
     GET /costs?prefix=gone => 200 without_context: absent
     GET /costs?metadata.a=1 => 200 without_context: absent`,
  );
  await as({ tenant: 'acme', contexts: ['gone*'] }, 'GET /costs => 200 without_context: absent');
  await as({ tenant: 'acme', contexts: ['gone'] }, 'GET /costs => 200 without_context: absent');
  const ofShop = 'GET /costs?metadata.app=shop => 200 without_context';
  await as({ tenant: 'acme', contexts: ['shop-*'] }, `${ofShop}: absent`);
  await as({ tenant: 'other' }, `${ofShop}.calls: 0`);
  await as({ tenant: 'other' }, 'GET /costs => 200 without_context.calls: 0');
  await as({}, 'GET /costs => 200 without_context.calls: 0');
});
