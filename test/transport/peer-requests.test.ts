/** Requests to the hosts of a group: answers and errors arrive as they were sent, and a host that cannot answer is passed over. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ApiError } from '../../src/base/errors.ts';
import { PeerRequests, RequestKind, type RequestHandler } from '../../src/transport/peer-network.ts';

interface Reply {
  readonly etag: string;
  readonly body: Buffer;
}

type Serve = (request: { readonly id: string }, timeoutMs: number) => Reply | Promise<Reply>;

/** A client whose requests reach `nodes` by name; a node that is not there has no link. */
function clientOf(nodes: Record<string, Serve>, asked: string[] = []): PeerRequests<{ readonly id: string }, Reply> {
  const handlers = new Map<string, RequestHandler>();
  for (const [name, serve] of Object.entries(nodes)) {
    const network = { request: () => undefined, handle: (_kind: RequestKind, handler: RequestHandler) => void handlers.set(name, handler) };
    new PeerRequests(network, RequestKind.read, serve);
  }
  return new PeerRequests(
    {
      handle: () => undefined,
      request: (node, _kind, body, _timeoutMs, done) => {
        asked.push(node);
        const handler = handlers.get(node);
        if (handler === undefined) return done('link_down', null);
        handler(body, () => undefined)?.then((answer) => done(null, answer), () => done('remote_error', null));
      },
    },
    RequestKind.read,
    () => assert.fail('not asked'),
  );
}

const BODY = Buffer.from([0, 255, 10, 123]);
const deadline = (): number => performance.now() + 10_000;

test('a reply arrives with its fields and the bytes of its body; the other node has less time than the caller', async () => {
  const client = clientOf({ a: ({ id }, timeoutMs) => ({ etag: `${id} ${timeoutMs}`, body: BODY }) });
  assert.deepEqual(await client.send('a', { id: 'ü' }, 1000), { etag: 'ü 800', body: BODY });
});

test('an error of the other node arrives with its fields and its Retry-After', async () => {
  const error = new ApiError('overloaded', 'Later.', { outcome: 'not_applied' }, 7);
  const received = await clientOf({ a: () => Promise.reject(error) }).send('a', { id: 'c' }, 1000).catch((reason: unknown) => reason);
  assert.ok(received instanceof ApiError);
  assert.deepEqual([received.code, received.message, received.fields, received.retryAfterSeconds], ['overloaded', 'Later.', { outcome: 'not_applied' }, 7]);
});

test('hosts are tried in order: past those that are down, fail, lead nowhere or are busy, up to the first answer', async () => {
  const asked: string[] = [];
  const client = clientOf(
    {
      fails: () => Promise.reject(new Error('a bug')),
      strays: () => Promise.reject(new ApiError('raft_unavailable', 'no leader')),
      busy: () => Promise.reject(new ApiError('overloaded', 'busy')),
      answers: () => ({ etag: 'x', body: BODY }),
      spared: () => assert.fail('not asked'),
    },
    asked,
  );
  assert.equal((await client.sendToAny(['down', 'fails', 'strays', 'busy', 'answers', 'spared'], { id: 'c' }, deadline())).etag, 'x');
  assert.deepEqual(asked, ['down', 'fails', 'strays', 'busy', 'answers']);
  await assert.rejects(client.sendToAny(['down', 'busy'], { id: 'c' }, deadline()), { code: 'overloaded' });
  await assert.rejects(client.sendToAny([], { id: 'c' }, deadline()), { code: 'raft_unavailable' });
});

test('a slow host keeps its whole time, and its late answer counts although the next was asked', async () => {
  const late = Promise.withResolvers<void>();
  const client = clientOf({
    slow: (_request, timeoutMs) => late.promise.then(() => ({ etag: String(timeoutMs), body: BODY })),
    hanging: () => new Promise(() => late.resolve()),
  });
  const { etag } = await client.sendToAny(['slow', 'hanging', 'down', 'down', 'down'], { id: 'c' }, performance.now() + 5000);
  assert.ok(Number(etag) > 1000, `the slow host had ${etag} ms`);
});

test('an error about the request itself ends the search', async () => {
  const client = clientOf({ a: () => Promise.reject(new ApiError('context_not_found', 'no')), b: () => assert.fail('not asked') });
  await assert.rejects(client.sendToAny(['a', 'b'], { id: 'c' }, deadline()), { code: 'context_not_found' });
});

test('an answer that cannot be read counts as none', async () => {
  for (const text of ['', '{', '\0\0\0\x02{}', '\0\0\0\x04null', '\0\0\0\x1a{"error":{"code":"later"}}']) {
    const client = new PeerRequests(
      { handle: () => undefined, request: (_node, _kind, _body, _timeoutMs, done) => done(null, Buffer.from(text)) },
      RequestKind.read,
      () => assert.fail('not asked'),
    );
    await assert.rejects(client.send('a', {}, 1000), { code: 'raft_unavailable' }, text);
  }
});
