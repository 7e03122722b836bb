/** The Conversations API over a real store: pages, item ids and repeated calls. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { FastifyInstance } from 'fastify';
import { groupOf } from '../../src/base/constants.ts';
import { startApp } from '../support/http-double.ts';
import { GROUP, Mesh } from '../support/mesh.ts';

type Json = Readonly<Record<string, unknown>>;
interface Page {
  readonly data: readonly { readonly id: string; readonly content: readonly { readonly text: string }[] }[];
  readonly has_more: boolean;
  readonly last_id: string;
}

describe('conversations', () => {
  let mesh: Mesh;
  let app: FastifyInstance;
  before(async () => {
    mesh = await Mesh.start(1, { groups: [GROUP], timeoutMs: 60_000 });
    ({ app } = await startApp({}, { store: mesh.node('node-1').store }));
  });
  after(async () => {
    await app.close();
    await mesh.close();
  });

  const call = async <T = Json>(method: 'GET' | 'POST' | 'DELETE', path: string, payload?: Json, headers = {}): Promise<{ status: number; json: T }> => {
    const { statusCode, body } = await app.inject({ method, url: `/v1${path}`, ...(payload === undefined ? {} : { payload }), headers });
    return { status: statusCode, json: JSON.parse(body) as T };
  };
  const texts = ({ data }: Page): string[] => data.map(({ content }) => content[0]?.text ?? '');

  it('pages skip removed messages, however many', async () => {
    const reads: string[] = [];
    const { store } = mesh.node('node-1');
    await call('POST', '/contexts/c/messages', { create: true, messages: [{ role: 'user', content: 'first' }] });
    for (let batch = 0; batch < 3; batch++) await call('POST', '/contexts/c/messages', { messages: Array.from({ length: 1000 }, () => ({ role: 'user', content: 'x' })) });
    await call('POST', '/contexts/c/rewind', { to_seq: 1, messages: ['a', 'b', 'c'].map((content) => ({ role: 'user', content })) });
    for (const verb of ['tail', 'messages'] as const) {
      const read = store[verb].bind(store) as (...args: unknown[]) => Promise<never>;
      Object.assign(store, { [verb]: (...args: unknown[]) => (reads.push(verb), read(...args)) });
    }
    const { json: newest } = await call<Page>('GET', '/conversations/c/items?limit=2');
    assert.deepEqual([texts(newest), newest.has_more], [['c', 'b'], true]);
    const { json: older } = await call<Page>('GET', `/conversations/c/items?limit=2&after=${newest.last_id}`);
    assert.deepEqual([texts(older), older.has_more], [['a', 'first'], false]);
    const { json: oldest } = await call<Page>('GET', '/conversations/c/items?limit=3&order=asc');
    assert.deepEqual([texts(oldest), oldest.has_more], [['first', 'a', 'b'], true]);
    const { json: rest } = await call<Page>('GET', `/conversations/c/items?limit=3&order=asc&after=${oldest.last_id}`);
    assert.deepEqual([texts(rest), rest.has_more], [['c'], false]);
    assert.deepEqual(reads, ['tail', 'tail', 'messages', 'messages']);
  });

  it('a page may come of more items than a call takes arguments', async () => {
    const id = Array.from({ length: 5000 }, (_, i) => `calls-${i}`).find((one) => groupOf(one) === GROUP) ?? assert.fail();
    const parts = Array.from({ length: 4096 }, (_, i) => ({ type: 'tool_call', toolCallId: `${i}` }));
    for (let i = 0; i < 34; i++) await call('POST', `/contexts/${id}/messages`, { create: true, message: { role: 'assistant', parts } });
    const { status, json } = await call<Page>('GET', `/conversations/${id}/items?limit=32`);
    assert.deepEqual([status, json.data[0]?.id, json.data.length, json.has_more], [200, 'fc_seq34_4095', 32, true]);
  });

  it('an id of a client never names another message', async () => {
    await call('POST', '/contexts/c/messages', { message: { id: 'msg_1', role: 'user', content: 'mine' } });
    const { json } = await call<Page['data'][number]>('GET', '/conversations/c/items/msg_1');
    assert.deepEqual([json.id, json.content[0]?.text], ['msg_1', 'mine']);
    assert.equal((await call('DELETE', '/conversations/c/items/msg_1')).status, 200);
    assert.equal((await call('GET', '/contexts/c/messages/1')).status, 200);
    assert.equal((await call('GET', '/conversations/c/items/msg_1')).status, 404);
  });

  it('a repeated call with the same key appends nothing', async () => {
    const append = (): Promise<{ status: number; json: Json }> => call('POST', '/conversations/c/items', { items: [{ role: 'user', content: 'once' }] }, { 'idempotency-key': 'k' });
    const first = await append();
    assert.equal(first.status, 200);
    assert.deepEqual(await append(), first);
  });

  it('an update changes the metadata alone', async () => {
    const { json } = await call('POST', '/conversations/c', { metadata: { topic: 'demo' } });
    assert.deepEqual(json['metadata'], { topic: 'demo' });
    const refused = await call('POST', '/conversations/c', { metadata: {}, token_budget: 5 });
    assert.deepEqual([refused.status, (refused.json['error'] as Json)['param']], [400, 'token_budget']);
  });
});
