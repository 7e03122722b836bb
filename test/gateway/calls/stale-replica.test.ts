/** Calls through a node whose replicas lag behind the leaders. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { ApiError } from '../../../src/base/errors.ts';
import type { ModelCall } from '../../../src/gateway/call.ts';
import { Gateway } from '../../../src/gateway/gateway.ts';
import { Mesh, until } from '../../support/mesh.ts';
import { say, startModel } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { serveGateway, storedTexts, textsOf, user } from './setup.ts';

const timeoutMs = 60_000;
const model = await startModel();
const groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);
const mesh = await Mesh.start(3, { groups, timeoutMs });
const node = mesh.node('node-3');
const current = await serveGateway(mesh.node('node-1'), model.url);
const cluster = { mayRefuseWrites: () => false };
const lagging = await serveGateway(node, model.url, () => cluster.mayRefuseWrites());
after(() => mesh.close());

/**
 * Holds back Raft's frames to the node, and its clock, until it makes a barrier or waits for its
 * own write. `isDeaf`: also during that wait. Returns the count of its barriers.
 */
async function lag(t: TestContext, id: string, { isDeaf = false } = {}): Promise<() => number> {
  const { host, router } = node;
  const group = groupOf(id);
  await until('another node leads', async () => {
    const other = mesh.topology.groups[group]?.replicas.find((each) => each.node !== node.name);
    await router.barrier(group);
    host.transferLeadership(group, other?.id ?? 0);
    return !host.isLeader(group) && host.leader(group) !== 0;
  });
  const barrier = router.barrier.bind(router);
  const held = [t.mock.method(host, 'receive', () => {}), t.mock.method(host, 'tick', () => {})];
  const release = () => held.forEach((each) => each.mock.restore());
  const unappliedWrite = router.unappliedWrite.bind(router);
  t.mock.method(router, 'unappliedWrite', (of: number) => {
    if (!isDeaf) release();
    return unappliedWrite(of);
  });
  const { mock } = t.mock.method(router, 'barrier', (...given: Parameters<typeof barrier>) => {
    release();
    return barrier(...given);
  });
  return () => mock.callCount();
}

/** The node's next command is applied, but its reply is lost. */
function loseReply(t: TestContext, meanwhile: () => Promise<unknown>): void {
  const { mock } = t.mock.method(node.router, 'propose');
  mock.mockImplementationOnce(async (...proposal) => {
    mock.restore();
    await node.router.propose(...proposal);
    await meanwhile();
    throw new ApiError('timeout', 'No reply.', { outcome: 'unknown' });
  });
}

/** Runs `meanwhile` after the node has planned its next command, and before it proposes it. */
function delayProposal(t: TestContext, meanwhile: () => Promise<unknown>): void {
  const propose = node.router.propose.bind(node.router);
  t.mock.method(node.router, 'propose').mock.mockImplementationOnce(async (...proposal) => {
    await meanwhile();
    return propose(...proposal);
  });
}

/** The texts that the model got last. */
const prompt = () => textsOf(model.seen.at(-1)?.body['messages']).join(' ');

let chats = 0;

/** A chat with one exchange, after which the node lags. The model answers `Qn` with `An`. */
async function startChat(t: TestContext, url: string) {
  const path = `/v1/${url}/chat-${++chats}/chat/completions`;
  const send = (base: string, history: string, headers = {}) => {
    const messages = history
      .split(' ')
      .map((content) => ({ role: content.startsWith('A') ? 'assistant' : 'user', content }));
    model.next.splice(0, 1, (seen) => say(seen, `A${history.at(-1)}`));
    return call(base + path, 'POST', { model: 'gpt-4o', messages }, headers);
  };
  const ask = async (...request: Parameters<typeof send>) => {
    const response = await send(...request);
    assert.equal(response.status, 200, response.text);
    return response;
  };
  const id = String((await ask(current, 'Q1')).headers.get('fastpaca-context'));
  const change = async (method: string, rest: string, body?: object) => {
    const { status, text, json } = await call(`${current}/v1/contexts/${id}${rest}`, method, body);
    assert.ok(status < 300, text);
    return json;
  };
  const stored = async () => (await storedTexts(current, id)).join(' ');
  const lagAgain = (options?: { isDeaf: boolean }) => {
    t.mock.restoreAll();
    return lag(t, id, options);
  };
  return { id, send, ask, change, stored, lagAgain, barriers: await lag(t, id) };
}

for (const url of ['contexts', 'apps']) {
  test(`a replica that has the last answer needs no barrier (${url})`, async (t) => {
    const { ask, stored, barriers } = await startChat(t, url);
    await ask(lagging, 'Q1 A1 Q2');
    assert.deepEqual([barriers(), await stored()], [0, 'Q1 A1 Q2 A2']);
  });

  test(`one that lacks it stores nothing twice (${url})`, async (t) => {
    const { ask, stored } = await startChat(t, url);
    await ask(current, 'Q1 A1 Q2');
    await ask(lagging, 'Q1 A1 Q2 A2 Q3');
    assert.equal(await stored(), 'Q1 A1 Q2 A2 Q3 A3');
  });

  test(`a retry gets the answer that the replica lacks (${url})`, async (t) => {
    const { ask } = await startChat(t, url);
    await ask(current, 'Q1 A1 Q2', { 'idempotency-key': 'k' });
    const { headers } = await ask(lagging, 'Q1 A1 Q2', { 'idempotency-key': 'k' });
    assert.equal(headers.get('idempotent-replayed'), 'true');
  });

  test(`an erasure before the call does not refuse it (${url})`, async (t) => {
    const { ask, change } = await startChat(t, url);
    await change('POST', '/messages', { message: { role: 'user', content: 'secret' } });
    await change('DELETE', '/messages/3?erase=true');
    await ask(lagging, 'Q1 A1 Q2');
  });

  test(`a call is planned for the present settings (${url})`, async (t) => {
    const { id, ask, change } = await startChat(t, url);
    t.mock.restoreAll();
    await ask(current, 'Q1 A1 Q2', { 'fastpaca-budget': '5000' });
    await lag(t, id);
    await change('PUT', '', { token_budget: 9000 });
    await ask(lagging, 'Q1 A1 Q2 A2 Q3', { 'fastpaca-budget': '5000' });
    assert.equal((await change('GET', ''))['token_budget'], 5000);
  });

  test(`a question that is erased while its reply is lost does not return (${url})`, async (t) => {
    const { send, change, stored } = await startChat(t, url);
    loseReply(t, () => change('DELETE', '/messages/3?erase=true'));
    assert.equal((await send(lagging, 'Q1 A1 Q2')).status, url === 'apps' ? 404 : 409);
    assert.equal(await stored(), 'Q1 A1');
  });
}

test('a chat that is purged while a reply is lost gets no new context', async (t) => {
  const { send, change } = await startChat(t, 'apps');
  loseReply(t, () => change('DELETE', '?purge=true'));
  assert.equal((await send(lagging, 'Q1 A1 Q2')).status, 404);
});

test('a user whom the replica lacks keeps another one out', async (t) => {
  const { send, change, stored } = await startChat(t, 'contexts');
  await change('PATCH', '/metadata', { metadata: { user_id: 'ada' } });
  assert.equal((await send(lagging, 'Q1 A1 Q2', { 'fastpaca-user': 'bob' })).status, 404);
  assert.equal(await stored(), 'Q1 A1');
});

test('an erased answer is neither replayed nor shown to the model', async (t) => {
  for (const [question, retries] of Object.entries({ Q1: '1', Q2: '0' })) {
    const { ask, change } = await startChat(t, 'contexts');
    await change('DELETE', '?purge=true&keep_id=true');
    model.seen.length = 0;
    await ask(lagging, question, { 'x-stainless-retry-count': retries });
    assert.deepEqual(textsOf(model.seen.at(-1)?.body['messages']), [question]);
    t.mock.restoreAll();
  }
});

test('a response that the replica lacks is found, and one that it has too many makes no fork', async (t) => {
  const respond = async (base: string, previous?: unknown) => {
    const body = { model: 'gpt-4o', input: 'Go on.', store: true, previous_response_id: previous };
    const { status, text, json, headers } = await call(`${base}/v1/responses`, 'POST', body);
    assert.equal(status, 200, text);
    return { id: json['id'], context: String(headers.get('fastpaca-context')) };
  };
  const { id, context } = await respond(current);
  await lag(t, context);
  await respond(lagging, (await respond(current, id)).id);
  t.mock.restoreAll();
  await lag(t, context);
  await call(`${current}/v1/contexts/${context}/rewind`, 'POST', { to_seq: 2 });
  assert.equal((await respond(lagging, id)).context, context);
});

test('after an erasure, a new owner and a used key, the model and the caller see nothing stale', async (t) => {
  const { send, ask, change, stored, lagAgain } = await startChat(t, 'contexts');
  const key = { 'idempotency-key': 'k' };
  await ask(current, 'Q2', key);
  await change('DELETE', '/messages/1?erase=true');
  await change('PATCH', '/metadata', { metadata: { user_id: 'ada' } });
  const calls = model.seen.length;
  assert.equal((await ask(lagging, 'Q2', key)).headers.get('idempotent-replayed'), 'true');

  await lagAgain();
  await change('PATCH', '/metadata', { metadata: { user_id: 'bob' } });
  assert.equal((await send(lagging, 'Q3', { 'fastpaca-user': 'ada' })).status, 404);

  await lagAgain();
  await change('DELETE', '/messages/4?erase=true');
  assert.match((await send(lagging, 'Q2', key)).text, /idempotency_conflict/);
  assert.equal(model.seen.length, calls);

  await lagAgain();
  await change('DELETE', '/messages/3?erase=true');
  await ask(lagging, 'Q3', { 'fastpaca-user': 'bob' });
  assert.deepEqual([prompt(), await stored()], ['A1 Q3', 'A1 Q3 A3']);
});

test('a refusal by the replica is confirmed', async (t) => {
  const { ask, change, lagAgain } = await startChat(t, 'contexts');
  await change('PATCH', '/metadata', { metadata: { user_id: 'ada' } });
  await lagAgain();
  await change('PATCH', '/metadata', { metadata: { user_id: 'bob' } });
  await ask(lagging, 'Q2', { 'fastpaca-user': 'bob' });
});

const system = { role: 'system', content: 'S' };

for (const [name, method, path, body, expected] of [
  ['an edit', 'PUT', '/messages/1', { message: user('Q0') }, 'Q0 A1 Q2'],
  ['a rewind', 'POST', '/rewind', { to_seq: 0 }, 'Q2'],
  ['a new system prompt', 'POST', '/rewind', { to_seq: 0, messages: [system] }, 'S Q2'],
  ['a purge with keep_id', 'DELETE', '?purge=true&keep_id=true', undefined, 'Q2'],
] as const) {
  test(`the model sees ${name} that the replica lacks`, async (t) => {
    const { ask, change } = await startChat(t, 'contexts');
    await change(method, path, body);
    await ask(lagging, 'Q2');
    assert.equal(prompt(), expected);
  });
}

test('a history is compared with the present log', async (t) => {
  const { ask, change, stored } = await startChat(t, 'contexts');
  await change('POST', '/rewind', { to_seq: 0 });
  await ask(lagging, 'Q1 A1 Q2');
  assert.equal(await stored(), 'Q1 A1 Q2 A2');
});

for (const [name, path] of Object.entries({ deleted: '', purged: '?purge=true' })) {
  test(`a context that was ${name} takes no call`, async (t) => {
    const { send, change } = await startChat(t, 'contexts');
    await change('DELETE', path);
    const calls = model.seen.length;
    assert.deepEqual([(await send(lagging, 'Q2')).status, model.seen.length], [409, calls]);
  });
}

test("the model does not see an erased person's words", async (t) => {
  const { id, ask, change, lagAgain } = await startChat(t, 'contexts');
  const { store } = mesh.node('node-1');
  const from = { person: 'eve', sentAt: performance.now() };
  const body = Buffer.from(JSON.stringify({ message: user('secret') }));
  await store.append(id, body, null, undefined, { from });
  await change('POST', '/messages', { message: user('Q2') });
  await lagAgain();
  await store.people.erase(id, { person: 'eve', updatedBefore: null, deadline: Infinity });
  await ask(lagging, 'Q3');
  assert.equal(prompt(), 'Q1 A1 Q2 Q3');
});

test('a call waits for a draft that the replica lacks', async (t) => {
  const { ask, change, barriers } = await startChat(t, 'contexts');
  await change('POST', '/drafts', { id: 'd' });
  const calls = model.seen.length;
  const asked = ask(lagging, 'Q2');
  await until('a poll', () => barriers() > 1);
  assert.equal(model.seen.length, calls);
  await change('DELETE', '/drafts/d');
  await asked;
});

test('a replica that still shows an ended draft does not make the call read its log twice', async (t) => {
  const { ask, change, lagAgain } = await startChat(t, 'contexts');
  await change('POST', '/drafts', { id: 'd' });
  await lagAgain();
  await change('DELETE', '/drafts/d');
  const tail = t.mock.method(node.store.typed, 'tail');
  await ask(lagging, 'Q1 A1 Q2');
  assert.equal(tail.mock.callCount(), 1);
});

test('a call does not use a checksum key that an erasure has deleted', async (t) => {
  const { id, ask, change, lagAgain } = await startChat(t, 'contexts');
  await change('DELETE', '/messages/1');
  await lagAgain();
  const keyNow = async () => (await node.store.typed.info(id, 'linearizable')).checksum_key;
  await change('DELETE', '/messages/1?erase=true');
  await ask(lagging, 'Q2');
  assert.notEqual(await keyNow(), undefined);
});

test('an erasure after the arrival of a call ends it, although its first plan is only refused', async (t) => {
  const { send, change, stored } = await startChat(t, 'contexts');
  delayProposal(t, () => change('DELETE', '?purge=true&keep_id=true'));
  const calls = model.seen.length;
  assert.match((await send(lagging, 'Q1 A1 Q2')).text, /draft_ended/);
  assert.deepEqual([model.seen.length, await stored()], [calls, '']);
});

test('an erasure before the arrival does not end a call that an append overtakes', async (t) => {
  const { ask, change } = await startChat(t, 'contexts');
  await change('DELETE', '/messages/1');
  await change('POST', '/messages', { message: user('x') });
  await change('DELETE', '/messages/1?erase=true');
  delayProposal(t, () => change('POST', '/messages', { message: user('y') }));
  await ask(lagging, 'Q2');
});

test('a call that its retry overtakes gets the answer of the retry', async (t) => {
  const { ask, stored } = await startChat(t, 'contexts');
  delayProposal(t, () => ask(current, 'Q2', { 'x-stainless-retry-count': '1' }));
  assert.equal((await ask(lagging, 'Q2')).headers.get('idempotent-replayed'), 'true');
  assert.equal(await stored(), 'Q1 A1 Q2 A2');
});

test('a call is confirmed first while writes may be refused', async (t) => {
  const { ask, barriers } = await startChat(t, 'contexts');
  t.mock.method(cluster, 'mayRefuseWrites', () => true);
  await ask(lagging, 'Q2');
  assert.equal(barriers(), 1);
});

test('the limit of an application that the context has left refuses no call', async (t) => {
  const { ask, change, lagAgain } = await startChat(t, 'contexts');
  await change('PATCH', '/metadata', { metadata: { app: 'spent' } });
  await lagAgain();
  await change('PATCH', '/metadata', { metadata: { app: 'other' } });
  const limits = {
    apps: { of: () => ({ scope: 'all' }) },
    async assertBelowLimit(app: string) {
      if (app === 'spent') throw new ApiError('forbidden', 'The limit is reached.');
    },
  };
  const { answer } = Gateway.prototype;
  t.mock.method(Gateway.prototype, 'answer', function (this: Gateway, given: ModelCall) {
    return answer.call(this, { ...given, ...limits } as never);
  });
  await ask(lagging, 'Q2');
});

test('the window of a repeated append is confirmed, since an erasure may have followed', async (t) => {
  const { id, change, lagAgain } = await startChat(t, 'contexts');
  const body = { message: user('Q2'), window: true };
  const append = (base: string) =>
    call(`${base}/v1/contexts/${id}/messages`, 'POST', body, { 'idempotency-key': 'k' });
  await append(current);
  const barriers = await lagAgain();
  await change('DELETE', '/messages/1?erase=true');
  assert.equal((await append(lagging)).headers.get('idempotent-replayed'), 'true');
  assert.equal(barriers(), 1);
});

test('a question that repeats an answered retry is a new turn', async (t) => {
  const { ask, stored } = await startChat(t, 'contexts');
  await ask(current, 'Q2', { 'x-stainless-retry-count': '1' });
  await ask(lagging, 'Q2');
  assert.equal(await stored(), 'Q1 A1 Q2 A2 Q2 A2');
});

test('a read after a write makes a barrier only if the commit does not arrive', async (t) => {
  const { id, lagAgain } = await startChat(t, 'contexts');
  const at = `${lagging}/v1/contexts/${id}`;
  const body = { message: user('Q2'), window: { for: 'openai' } };
  const barriers = await lagAgain({ isDeaf: true });
  const { json } = await call(`${at}/messages`, 'POST', body);
  const { messages } = json['window'] as { messages: unknown };
  assert.deepEqual([textsOf(messages), barriers()], [['Q1', 'A1', 'Q2'], 1]);

  await lagAgain({ isDeaf: true });
  assert.equal((await call(at, 'PUT', { token_budget: 7000 })).json['token_budget'], 7000);
});

test('after_version waits for a version that the replica lacks, and refuses a future one', async (t) => {
  const { id, change } = await startChat(t, 'contexts');
  const { version } = await change('POST', '/messages', { message: user('Q2') });
  const read = (wanted: number) => call(`${lagging}/v1/contexts/${id}?after_version=${wanted}`);
  assert.equal((await read(Number(version))).json['version'], version);
  assert.equal((await read(Number(version) + 1)).status, 409);
});

test("a context that others have joined does not get a caller's user", async (t) => {
  const { id, ask, change } = await startChat(t, 'contexts');
  // A side request makes its person an author, and changes neither version nor revision.
  const body = { model: 'gpt-4o', user: 'eve', messages: [user('Title?')] };
  const path = `/v1/contexts/${id}/chat/completions`;
  await call(current + path, 'POST', body, { 'fastpaca-task': 'title' });
  assert.equal((await change('GET', ''))['shared'], true);
  await ask(lagging, 'Q2', { 'fastpaca-user': 'bob' });
  assert.deepEqual((await change('GET', ''))['metadata'], {});
});
