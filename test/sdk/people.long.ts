/** The client and LangGraph's checkpointer name people to a node, which erases by those names. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import { createClient, type Client } from '../../sdk/src/index.ts';
import { FastpacaSaver } from '../../sdk/src/langgraph.ts';
import { GuardedCluster, jwt, OPERATOR, said, SECRET } from '../access/setup.ts';
import { all, textOf } from './cases.ts';

const env = {
  FASTPACA_JWT_SECRET: SECRET,
  FASTPACA_JWT_AUDIENCE: '*',
  FASTPACA_JWT_CONTEXTS: '*',
  FASTPACA_JWT_RIGHTS: 'read,write',
};
const cluster = await GuardedCluster.start(1, {}, { env });
after(() => cluster.stop());
const client = createClient({ baseUrl: cluster.url(), apiKey: OPERATOR });

async function sharesOf(user: string): Promise<string[]> {
  return (await all(client.contexts({ user }))).map(({ id, share }) => `${id} ${share}`);
}

async function runGraph(from: Client, configurable: Record<string, unknown>): Promise<void> {
  const graph = new StateGraph(MessagesAnnotation)
    .addNode('answer', () => ({ messages: [{ role: 'assistant', content: 'Hello' }] }))
    .addEdge(START, 'answer')
    .compile({ checkpointer: new FastpacaSaver({ client: from }) });
  await graph.invoke({ messages: [said('Hi')] }, { configurable });
}

test("an erasure takes a person's chat, and her part of a room", async () => {
  const user = ' 李 voilà%20';
  await client.forUser(user).context('own').append(said('hers'));
  await client.forUser('bob').context('room').append(said('his'));
  await client.forUser(user).context('room').append(said('hers'));
  const room = client.context('room');
  assert.deepEqual(await sharesOf(user), ['own whole', 'room part']);
  assert.deepEqual(await room.share(user), { share: 'part', seqs: [2] });
  assert.equal((await room.info()).shared, true);
  assert.deepEqual(await client.eraseContexts({ user }), { purged: 1, redacted: 1, warning: null });
  assert.deepEqual((await room.getTail()).map(textOf), ['his']);
});

test('a node refuses an encoded id that is malformed', async () => {
  for (const id of ['', '%', '%FF', 'a%00']) {
    const headers = { 'fastpaca-user': `UTF-8''${id}` };
    const { status, json } = await cluster.as(OPERATOR)('PUT', '/contexts/bad', {}, headers);
    assert.deepEqual([status, json['path']], [400, 'Fastpaca-User']);
  }
});

test("each write of a graph names the user of the run's configuration", async () => {
  const users = { user_id: 17, userId: 'cy', langgraph_auth_user_id: 'dan' };
  for (const [key, user] of Object.entries(users)) {
    await runGraph(client, { thread_id: key, [key]: user });
    const messages = await all(client.context(`langgraph:${key}`).messages());
    assert.deepEqual(new Set(messages.map(({ author }) => author)), new Set([String(user)]));
    assert.deepEqual(await sharesOf(String(user)), [`langgraph:${key} whole`]);
  }
});

test("a person's JWT overrides a framework's id, and refuses the program's", async () => {
  const eve = createClient({
    baseUrl: cluster.url(),
    apiKey: await jwt({ sub: 'eve', email: 'eve@example.com' }),
  });
  await runGraph(eve, { thread_id: 'signed', user_id: 'local-7' });
  assert.deepEqual(await sharesOf('eve'), ['langgraph:signed whole']);
  await assert.rejects(eve.forUser('local-7').context('c').append(said('Hi')), { status: 403 });
});
