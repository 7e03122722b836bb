/** `client.changes()` on scripted connections that break. test/cli/changes.long.ts has a real node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createClient } from '../../sdk/src/index.ts';

const RESET = { type: 'reset' };
const change = (id: string) => ({ id, version: 1, last_seq: 1, status: 'active' });
const changed = (id: string) => ({ type: 'changed', ...change(id) });
const end = (cursor: string, has_more = false) => ({ type: 'cursor', cursor, has_more });

/** Each connection gets the next answer: a refusal, or frames after which it ends. */
function scripted(...answers: (readonly object[] | Response)[]) {
  const requests: URL[] = [];
  const send: typeof fetch = (url) => {
    requests.push(new URL(url instanceof Request ? url.url : url));
    const answer = answers.shift() ?? refusal(400, 'invalid_request', 'The script has ended.');
    if (answer instanceof Response) return Promise.resolve(answer);
    const body = answer.map((frame) => `data: ${JSON.stringify(frame)}\n\n`).join('');
    const headers = { 'content-type': 'text/event-stream' };
    return Promise.resolve(new Response(body, { headers }));
  };
  const baseUrl = ['http://a.invalid', 'http://b.invalid'];
  return { requests, client: createClient({ baseUrl, fetch: send, retries: 0 }) };
}

function refusal(status: number, error: string, message: string): Response {
  return Response.json({ error, message }, { status });
}

test('a batch that is cut off is dropped, and the next connection continues before it', async () => {
  const { client, requests } = scripted(
    [changed('a'), end('one', true), RESET, changed('cut')],
    [changed('b'), { type: 'of-a-later-release' }, end('two')],
  );
  const feed = client.changes({ cursor: '0', prefix: 'p&', user: 'u', metadata: { app: 'x' } });
  assert.deepEqual(
    [(await feed.next()).value, (await feed.next()).value],
    [
      { changes: [change('a')], cursor: 'one', reset: false, has_more: true },
      { changes: [change('b')], cursor: 'two', reset: false, has_more: false },
    ],
  );
  await feed.return();
  assert.deepEqual(
    requests.map(({ searchParams }) => Object.fromEntries(searchParams)),
    ['0', 'one'].map((cursor) => ({ cursor, prefix: 'p&', user: 'u', 'metadata.app': 'x' })),
  );
});

test('only the first batch after a reset has the flag, and empty batches are shown', async () => {
  const feed = scripted([RESET, changed('a'), end('one'), end('two')]).client.changes();
  assert.deepEqual(
    [(await feed.next()).value, (await feed.next()).value],
    [
      { changes: [change('a')], cursor: 'one', reset: true, has_more: false },
      { changes: [], cursor: 'two', reset: false, has_more: false },
    ],
  );
  await feed.return();
});

test('an open feed outlasts its retries at any node, and ends with a lasting error', async () => {
  const down = () => refusal(503, 'raft_unavailable', 'Retry.');
  const revoked = refusal(403, 'forbidden', 'The key may not read.');
  const { client, requests } = scripted([end('one')], down(), down(), [end('two')], revoked);
  const feed = client.changes();
  assert.equal((await feed.next()).value?.cursor, 'one');
  assert.equal((await feed.next()).value?.cursor, 'two');
  await assert.rejects(feed.next(), { code: 'forbidden' });
  assert.equal(requests[0]?.search, '');
  assert.equal(new Set(requests.map(({ host }) => host)).size, 2);
});

test('the signal ends the feed, also if batches have arrived', async () => {
  const stop = new AbortController();
  const feed = scripted([end('one'), end('two')]).client.changes({ signal: stop.signal });
  await feed.next();
  stop.abort();
  await assert.rejects(feed.next(), { name: 'AbortError' });
});

test('a filter without a value is refused, as it would follow everybody', () => {
  const { client } = scripted();
  const untyped = (options: object) => () => client.changes(options);
  assert.throws(untyped({ user: undefined }), /The filter user is undefined/);
  assert.throws(untyped({ metadata: { app: null } }), /metadata\.app is null/);
});

test('a node without the feed is named as too old', async () => {
  const message = 'There is no GET at this path. GET /openapi.json lists every call.';
  const answer = refusal(404, 'not_found', message);
  Object.defineProperty(answer, 'url', { value: 'http://a.invalid/v1/changes?cursor=0' });
  await assert.rejects(scripted(answer).client.changes({ cursor: '0' }).next(), {
    code: 'not_found',
    message: /no feed of changes, so it is older than this client: upgrade the nodes/,
  });
});
