/** Forks over HTTP: the copy is what the source was, appears at once, and survives the death of the node that copies. */
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { call, ClusterProcesses, until } from '../support/processes.ts';
import type { NodeProcess } from '../support/processes.ts';

const say = (text: string, extra: object = {}): object => ({ role: 'user', parts: [{ type: 'text', text }], ...extra });
const url = (node: NodeProcess, id: string): string => `${node.url}/v1/contexts/${id}`;

type Message = Record<string, unknown>;

/** All messages without their versions, which are the copy's own. */
async function log(node: NodeProcess, id: string): Promise<string[]> {
  const { text } = await call(`${url(node, id)}/messages`, 'GET', undefined, { accept: 'application/x-ndjson' });
  return text.trim().split('\n').map((line) => JSON.stringify({ ...(JSON.parse(line) as Message), version: 0 }));
}

describe('a fork on a single node', () => {
  let cluster: ClusterProcesses;
  before(async () => {
    cluster = await ClusterProcesses.start(1);
  });
  after(() => cluster.stop());

  test('has the history, the settings and the window of its source', async () => {
    const node = cluster.node(0);
    const settings = { token_budget: 500, policy: { strategy: 'manual' }, metadata: { user: 'u-17' }, ttl_seconds: 3600 };
    await call(url(node, 'source'), 'PUT', settings);
    await call(`${url(node, 'source')}/messages`, 'POST', { messages: Array.from({ length: 8 }, (_, i) => say(`message ${i + 1}`, { id: `m${i + 1}` })) });
    await call(`${url(node, 'source')}/compact`, 'POST', { replacement: [say('summary')], keep_from_seq: 4 });
    await call(`${url(node, 'source')}/messages`, 'POST', { message: say('after the summary') });

    const made = await call(`${url(node, 'source')}/fork`, 'POST', { id: 'whole' });
    assert.equal(made.status, 201, made.text);
    assert.deepEqual(made.json['forked_from'], { id: 'source', seq: 9, version: 10 });
    for (const [name, value] of Object.entries({ token_budget: 500, metadata: { user: 'u-17' }, ttl_seconds: 3600, last_seq: 9 })) assert.deepEqual(made.json[name], value, name);
    assert.deepEqual(await log(node, 'whole'), await log(node, 'source'));
    const texts = async (id: string): Promise<unknown> => ((await call(`${url(node, id)}/context`)).json['messages'] as Message[]).map(({ parts }) => parts);
    assert.deepEqual(await texts('whole'), await texts('source'));

    const early = await call(`${url(node, 'source')}/fork`, 'POST', { id: 'early', at_seq: 2, metadata: { draft: true } });
    assert.deepEqual([early.status, early.json['last_seq'], early.json['metadata']], [201, 2, { draft: true }]);
    assert.deepEqual(await texts('early'), [1, 2].map((n) => [{ type: 'text', text: `message ${n}` }]));
    await call(`${url(node, 'early')}/messages`, 'POST', { message: say('another way') });
    assert.equal((await log(node, 'source')).length, 9);
    assert.equal((await call(`${url(node, 'early')}/fork`, 'POST', { id: 'fork-of-a-fork' })).json['last_seq'], 3);
  });

  test('is made once, however often it is asked for, and refuses what is wrong', async () => {
    const node = cluster.node(0);
    await call(url(node, 'a'), 'PUT', {});
    await call(`${url(node, 'a')}/messages`, 'POST', { message: say('hello') });
    const ask = async (id: string, body: object): Promise<unknown[]> => {
      const { status, json } = await call(`${url(node, id)}/fork`, 'POST', body);
      return [status, json['error'] ?? json['last_seq']];
    };
    assert.deepEqual(await ask('a', { id: 'b' }), [201, 1]);
    await call(`${url(node, 'a')}/messages`, 'POST', { message: say('later') });
    assert.deepEqual(await ask('a', { id: 'b' }), [201, 1]);
    assert.deepEqual(await ask('a', { id: 'b', at_seq: 2 }), [409, 'context_exists']);
    assert.deepEqual(await ask('a', { id: 'a' }), [409, 'context_exists']);
    assert.deepEqual(await ask('a', { id: 'c', at_seq: 3 }), [404, 'message_not_found']);
    assert.deepEqual(await ask('none', { id: 'c' }), [404, 'context_not_found']);
    assert.deepEqual(await ask('a', { at_seq: 1 }), [400, 'invalid_request']);
    assert.deepEqual(await ask('a', { id: 'empty', at_seq: 0 }), [201, 0]);
  });
});

describe('a fork on a cluster', () => {
  test('whose node dies while it copies stays hidden, and the next call completes it', async (t) => {
    const cluster = await ClusterProcesses.start(3);
    t.after(() => cluster.stop());
    const [copier, other] = [cluster.node(0), cluster.node(1)];
    await call(url(other, 'long'), 'PUT', {});
    for (let from = 0; from < 8000; from += 1000) {
      const { status } = await call(`${url(other, 'long')}/messages`, 'POST', { messages: Array.from({ length: 1000 }, (_, i) => say(`${from + i}`)) });
      assert.equal(status, 201);
    }
    const first = call(`${url(copier, 'long')}/fork`, 'POST', { id: 'copy' }).then(({ status }) => status, () => 0);
    await until('the copy to begin', async () => (await call(`${url(other, 'copy')}/messages`, 'POST', { message: say('too early') })).json['error'] === 'context_exists');
    await copier.kill('SIGKILL');
    assert.equal(await first, 0);
    await until('a leader of its group', async () => (await call(url(other, 'copy'))).status !== 503);
    assert.equal((await call(url(other, 'copy'))).status, 404);
    assert.equal((await call(`${other.url}/v1/contexts`)).text.includes('"copy"'), false);
    // The source goes on; the copy is of the moment at which it was begun.
    await until('an append', async () => (await call(`${url(other, 'long')}/messages`, 'POST', { message: say('later') })).status === 201);
    let made = await call(`${url(other, 'long')}/fork`, 'POST', { id: 'copy' });
    for (; made.status === 503; made = await call(`${url(other, 'long')}/fork`, 'POST', { id: 'copy' }));
    assert.deepEqual([made.status, made.json['last_seq']], [201, 8000]);
    assert.deepEqual(await log(other, 'copy'), (await log(other, 'long')).slice(0, 8000));
  });
});
