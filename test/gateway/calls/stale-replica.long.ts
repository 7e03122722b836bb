/** Calls through a node whose replicas lag until it makes a barrier. */
import assert from 'node:assert/strict';
import { after, test, type TestContext } from 'node:test';
import { groupOf } from '../../../src/base/context-id.ts';
import { GROUP_COUNT } from '../../../src/base/constants.ts';
import { ApiError } from '../../../src/base/errors.ts';
import { Gateway } from '../../../src/gateway/index.ts';
import { UnbilledCalls } from '../../../src/models/unbilled-calls.ts';
import { Upstream } from '../../../src/models/upstream.ts';
import { startApp } from '../../support/http-double.ts';
import { Mesh, until, type MeshNode } from '../../support/mesh.ts';
import { say, startModel } from '../../support/model/index.ts';
import { call } from '../../support/processes.ts';
import { storedTexts, textsOf } from './setup.ts';

const timeoutMs = 60_000;
const model = await startModel();
const groups = Array.from({ length: GROUP_COUNT }, (_, group) => group);
const mesh = await Mesh.start(3, { groups, timeoutMs });
const node = mesh.node('node-3');
const current = await serve(mesh.node('node-1'));
const lagging = await serve(node);
after(() => mesh.close());

async function serve({ store }: MeshNode): Promise<string> {
  const gateway = new Gateway({
    store,
    logger: console,
    metrics: { modelCalled() {}, callsUnstored: { inc() {} } },
    unbilled: new UnbilledCalls({ store, logger: console, file: null }),
    callsMax: 10,
    mayRefuseWrites: () => false,
    upstreams: [new Upstream({ url: model.url, key: null, timeoutMs })],
  });
  const { app } = await startApp({}, { store, gateway });
  after(() => app.close());
  return app.listen({ host: '127.0.0.1', port: 0 });
}

/** Holds back Raft's frames to the node, and its clock. Returns the count of its barriers. */
async function lag(t: TestContext, id: string): Promise<() => number> {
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
  const { mock } = t.mock.method(router, 'barrier', (...given: Parameters<typeof barrier>) => {
    for (const each of held) each.mock.restore();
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
  return { id, send, ask, change, stored, barriers: await lag(t, id) };
}

for (const url of ['contexts', 'apps']) {
  test(`a replica that has the last answer needs a barrier only for a named context (${url})`, async (t) => {
    const { ask, stored, barriers } = await startChat(t, url);
    await ask(lagging, 'Q1 A1 Q2');
    assert.deepEqual([barriers(), await stored()], [url === 'apps' ? 0 : 1, 'Q1 A1 Q2 A2']);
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
