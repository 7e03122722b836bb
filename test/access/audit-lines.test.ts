/** The calls that get an audit line, the fields of a line, and the bounds of docs/access/audit.md. */
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { after, mock, test, type TestContext } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { outlineOf } from '../../src/ingest/outline.ts';
import { GUARDED, openApp, times } from './app.ts';
import { Trail } from './audit-trail.ts';
import { bearer, jwt, keyOf, OPERATOR, said, SECRET } from './setup.ts';
import { newDirectory } from '../storage/stores.ts';

const APP = keyOf('app');
const ACME = { 'fastpaca-tenant': 'acme' };
const READ = 'GET /contexts/c';
const DELETE = 'DELETE /contexts/c';

// The clock stands still, so all calls fall into one minute.
const clock = mock.method(performance, 'now', () => 0);
after(() => clock.mock.restore());

async function open(t: TestContext, env: Record<string, string> = GUARDED, extra = {}) {
  const trail = new Trail(newDirectory());
  const audit = trail.open();
  t.after(() => audit.close());
  const node = await openApp(t, env, { audit, ingest: { outline: outlineOf }, ...extra });
  return { ...node, trail };
}

for (const [level, reads] of ['off', 'operators', 'all'].entries()) {
  test(`with FASTPACA_AUDIT_READS=${reads}, the calls of its row get a line`, async (t) => {
    const { status, ask, store, trail } = await open(t, {
      ...GUARDED,
      FASTPACA_AUDIT_READS: reads,
    });
    // The timeout of an injected backup would outlive the test.
    t.mock.timers.enable({ apis: ['setTimeout'] });
    const failing = (code: ApiError['code'], line: string, key = APP) => {
      store.failure = new ApiError(code, 'It fails.');
      return ask(key, line).finally(() => (store.failure = null));
    };
    const adds = [{ context: 'c', draft: 'd', offset: 0, chunks: ['x'] }];
    const chunk = (offset: number) =>
      ask(APP, 'POST /contexts/c/drafts/d', {}, { offset, chunks: ['x'] });
    const cases: [fromLevel: number, call: () => Promise<unknown>][] = [
      [0, () => ask(APP, 'POST /contexts/c/drafts', {}, { id: 'd' })],
      [Infinity, () => chunk(0)],
      [0, () => chunk(-1)],
      [Infinity, () => ask(APP, 'POST /drafts', {}, { adds })],
      [0, () => ask(APP, 'POST /contexts/c/drafts/d/finish', {}, { message: said('a') })],
      [0, () => ask(OPERATOR, 'DELETE /cluster/nodes/node-2/drain')],
      [0, () => failing('context_not_found', DELETE)],
      [0, () => failing('invalid_request', READ)],
      [0, () => failing('overloaded', READ)],
      [0, () => ask(OPERATOR, 'GET /cluster/groups/1/backup')],
      [0, () => ask(APP, `${READ}/messages`, { accept: 'application/x-ndjson' })],
      [0, () => ask(APP, READ, { 'fastpaca-purpose': 'export' })],
      [1, () => status(APP, `${READ}/stream`)],
      [1, () => ask(OPERATOR, READ, ACME)],
      [1, () => failing('context_not_found', READ, OPERATOR)],
      [2, () => ask(APP, `${READ}/messages`)],
      [2, () => failing('context_not_found', READ)],
      [2, () => failing('raft_unavailable', READ)],
    ];
    for (const [from, call] of cases) {
      await call();
      assert.equal(trail.take().length, Number(level >= from), String(call));
    }
  });
}

test('a line names the caller, the call and its outcome', async (t) => {
  const { ask, token, store, trail } = await open(t);
  const expect = (...wanted: object[]) => assert.partialDeepStrictEqual(trail.take(), wanted);
  const wanted = { contexts: ['c'], rights: ['read'], subject: 'ada\\n"' };
  const user = await token(APP, wanted);
  const caller = { node: 'node-1', n: 1, who: 'app', via: 'key', tenant: 'acme' };
  expect({ ...caller, what: 'createToken', context: null, details: wanted, outcome: 'ok' });
  await ask(user, DELETE, { 'x-forwarded-for': 'f'.repeat(257), 'x-request-id': 'r-1' });
  const refusal = { outcome: 'refused', status: 403, error: 'forbidden', address: '127.0.0.1' };
  const forged = { forwarded_for: 'f'.repeat(256), request_id: 'r-1' };
  const reason = 'This token lacks the right "write".';
  expect({ who: wanted.subject, via: 'token', issuer: 'app', reason, ...refusal, ...forged });
  await ask(null, `${READ}/stream?access_token=${await jwt({ sub: 'bo', tenant: 'acme' })}`);
  expect({ who: 'bo', via: 'jwt', what: 'streamContext', context: 'c', status: 403 });
  await ask(OPERATOR, `${DELETE}?purge=true&keep_id=true`, ACME);
  const details = { purge: 'true', keep_id: 'true' };
  expect({ who: 'FASTPACA_API_KEY', operator: true, tenant: 'acme', context: 'c', details });
  await ask(OPERATOR, 'DELETE /cluster/nodes/node-2/drain');
  expect({ tenant: null, what: 'undrainNode', details: { node: 'node-2' } });
  await ask(APP, `${READ}/context?at_version=3`, { 'fastpaca-purpose': 'export' });
  expect({ details: { at_version: '3', export: true }, status: 200 });
  await ask(OPERATOR, `GET /search?q=private&prefix=c&metadata.user=${'u'.repeat(257)}`);
  assert.deepEqual(trail.take()[0].details, { prefix: 'c', 'metadata.user': 'u'.repeat(256) });
  await ask(OPERATOR, 'DELETE /contexts?purge=true&metadata=team=red');
  assert.equal(trail.take()[0].details['metadata.team'], 'red');
  store.replayed = true;
  await ask(APP, 'POST /contexts/c/messages', {}, { messages: [said('a'), said('b')] });
  const [{ operator, details: repeated }] = trail.take();
  assert.deepEqual([operator, repeated], [undefined, { messages: 2, replayed: true }]);
  for (const [failure, outcome] of [
    [new ApiError('raft_unavailable', 'No leader.', { outcome: 'not_applied' }), 'failed'],
    [new ApiError('raft_unavailable', 'No answer.', { outcome: 'unknown' }), 'unknown'],
    [new Error('a defect'), 'unknown'],
  ] as const) {
    store.failure = failure;
    await ask(APP, DELETE);
    expect({ outcome });
  }
  for (const secret of [user, APP, OPERATOR]) assert.ok(!trail.texts().join().includes(secret));
});

test('a line names the person of a write or a filter, and how far an erasure goes', async (t) => {
  const { ask, trail } = await open(t);
  const details = () => trail.take().map((line) => line.details);
  await ask(
    APP,
    'POST /contexts/c/messages',
    { 'fastpaca-user': 'ada' },
    { messages: [said('a')] },
  );
  assert.deepEqual(details(), [{ user: 'ada', messages: 1 }]);
  await ask(APP, 'DELETE /contexts?purge=true&user=ada');
  assert.deepEqual(details(), [{ user: 'ada', purge: 'true', purged: 0, redacted: 0 }]);
  await ask(OPERATOR, 'GET /contexts?user=ada');
  assert.deepEqual(details(), [{ user: 'ada' }]);
  await ask(APP, `${DELETE}?purge=true&family=true`);
  assert.deepEqual(details(), [{ purge: 'true', family: 'true' }]);
  await ask(APP, `${DELETE}?purge=true&keep_id=true&if_version=0`);
  assert.deepEqual(details(), [{ purge: 'true', keep_id: 'true', if_version: '0' }]);
});

test('the line of each call that appends has the seq of its messages', async (t) => {
  const { ask, store, trail } = await open(t);
  const message = said('a');
  const items = [{ role: 'user', content: 'a' }];
  for (const [path, body, seqs, range] of [
    ['contexts/c/messages', { message }, [7], [7, undefined]],
    ['contexts/c/messages', { messages: [message, message] }, [7, 3], [3, 7]],
    ['contexts/c/drafts/d/finish', { message }, [7], [7, undefined]],
    ['contexts/c/rewind', { to_seq: 1, messages: [message] }, [7], [7, undefined]],
    ['contexts/c/rewind', { to_seq: 1 }, [], [undefined, undefined]],
    ['conversations/c/items', { items }, [7], [7, undefined]],
  ] as const) {
    store.seqs = seqs;
    await ask(APP, `POST /${path}`, {}, body);
    const [{ outcome, details }] = trail.take();
    assert.deepEqual([outcome, details?.seq, details?.last_seq], ['ok', ...range], path);
  }
});

test('a 401 has its reason, and no credential', async (t) => {
  const { ask, trail } = await open(t);
  const forged = await jwt({}, { alg: 'HS256' }, Buffer.from(`other-${SECRET}`));
  for (const [headers, query, reason] of [
    [{}, '', /^The credential is missing/],
    [{ authorization: 'Basic the-key' }, '', /^Authorization has no Bearer/],
    [bearer('the-key-of-nobody'), '', /^The key is unknown/],
    [bearer(keyOf('expired')), '', /expired at 2020-01-01T00:00:00\.000Z/],
    [{}, `?access_token=${APP}`, /access_token is only for tokens/],
    [bearer(forged), '', /no key of this node has signed it/],
  ] as const) {
    assert.equal((await ask(null, `${READ}${query}`, headers)).statusCode, 401);
    assert.match(trail.take()[0].reason, reason);
  }
  assert.doesNotMatch(trail.texts().join(), new RegExp(`the-key|${forged.slice(-20)}`));
  const tls = { refusal: () => 'No certificate.', createServer };
  const strict = await open(t, {}, { tls });
  assert.equal((await strict.ask(null, READ)).json().message, 'No certificate.');
  const line = { what: 'getContext', status: 401, reason: 'No certificate.' };
  assert.partialDeepStrictEqual(strict.trail.take(), [line]);
});

test('of 61 calls, only those that anyone can repeat and that change nothing lose a line', async (t) => {
  const guarded = await open(t, { ...GUARDED, FASTPACA_AUDIT_READS: 'all' });
  const [reader, unguarded] = [await guarded.token(APP, { contexts: ['*'] }), await open(t, {})];
  for (const [{ ask, trail }, credential, line, count] of [
    [guarded, null, DELETE, 60],
    [guarded, keyOf('expired'), DELETE, 60],
    // Both have used up the lines for callers without a valid credential.
    [guarded, await jwt({ sub: 'gone', exp: 1 }), DELETE, 0],
    [guarded, reader, DELETE, 60],
    [guarded, reader, READ, 60],
    [guarded, reader, `${READ}/tail`, 1],
    [guarded, reader, 'GET /contexts/another', 1],
    [guarded, await jwt({ sub: 'ada' }), DELETE, 60],
    [guarded, await jwt({ sub: 'ada', scope: 'write' }), DELETE, 61],
    [guarded, await jwt({ sub: 'ada', scope: 'admin' }), DELETE, 61],
    [guarded, keyOf('reader'), DELETE, 61],
    [unguarded, null, READ, 60],
    [unguarded, null, `${DELETE}?purge=maybe`, 60],
  ] as const) {
    trail.take();
    await times(61, () => ask(credential, line));
    // A timer writes the line that counts the others.
    const written = trail.take().filter(({ what }) => what !== 'omitted');
    assert.equal(written.length, count, `${line} with ${credential}`);
  }
});
