/** OpenAI's Conversations API with OpenAI's own package: only the base URL is ours. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Agent, OpenAIConversationsSession, Runner } from '@openai/agents';
import OpenAI, { NotFoundError } from 'openai';
import { MockModel } from '../../../examples/agent/mock-model.ts';
import { calculate } from '../../../examples/agent/calculate.ts';
import { call, startCluster } from '../../support/processes.ts';

const cluster = await startCluster(1);
const client = new OpenAI({ baseURL: `${cluster.node(0).url}/v1`, apiKey: 'any' });

describe('the Conversations API', () => {
  const context = (id: string): string => `${cluster.node(0).url}/v1/contexts/${id}`;
  const texts = async (id: string, query: OpenAI.Conversations.ItemListParams): Promise<unknown[]> => {
    const found: unknown[] = [];
    for await (const item of client.conversations.items.list(id, query)) found.push(item.type === 'message' ? item.content.map((part) => ('text' in part ? part.text : part.type)).join() : item.type);
    return found;
  };

  test('creates, reads, changes and deletes conversations', async () => {
    const made = await client.conversations.create({ metadata: { topic: 'demo' }, items: [{ type: 'message', role: 'user', content: 'Hello!' }] });
    assert.match(made.id, /^conv_[0-9a-f]{32}$/);
    assert.deepEqual([made.object, made.metadata], ['conversation', { topic: 'demo' }]);
    assert.ok(Math.abs(made.created_at - Date.now() / 1000) < 60);
    assert.deepEqual(await client.conversations.retrieve(made.id), made);
    assert.deepEqual((await client.conversations.update(made.id, { metadata: { topic: 'other' } })).metadata, { topic: 'other' });
    const { json } = await call(`${context(made.id)}/context`);
    assert.deepEqual((json['messages'] as { parts: unknown }[])[0]?.parts, [{ type: 'input_text', text: 'Hello!' }]);
    assert.deepEqual(await client.conversations.delete(made.id), { id: made.id, object: 'conversation.deleted', deleted: true });
    const error = await client.conversations.retrieve(made.id).then(() => assert.fail('it is gone'), (thrown: unknown) => thrown);
    assert.ok(error instanceof NotFoundError && error.code === 'context_not_found' && error.message.includes('was deleted'), String(error));
  });

  test('keeps items as they were sent, and pages through them in both directions', async () => {
    const { id } = await client.conversations.create();
    const call = { type: 'function_call', call_id: 'c1', name: 'weather', arguments: '{"city":"Oslo"}', status: 'completed' } as const;
    const output = { type: 'function_call_output', call_id: 'c1', output: 'rain', status: 'completed' } as const;
    const added = await client.conversations.items.create(id, { items: [{ role: 'user', content: 'Weather?' }, { type: 'reasoning', id: 'rs_1', summary: [{ type: 'summary_text', text: 'hm' }] }, call, output] });
    assert.deepEqual(added.data.slice(1).map(({ id: _id, ...item }) => item), [{ type: 'reasoning', summary: [{ type: 'summary_text', text: 'hm' }] }, call, output]);
    assert.equal(added.data[1]?.id, 'rs_1');
    for (let i = 0; i < 15; i++) await client.conversations.items.create(id, { items: Array.from({ length: 10 }, (_, n) => ({ role: 'user', content: `m${i * 10 + n}` })) });
    const all = ['Weather?', 'reasoning', 'function_call', 'function_call_output', ...Array.from({ length: 150 }, (_, n) => `m${n}`)];
    assert.deepEqual(await texts(id, { order: 'asc', limit: 7 }), all);
    assert.deepEqual(await texts(id, { limit: 100 }), all.toReversed());
    const last = (await client.conversations.items.list(id, { limit: 1 })).data[0] ?? assert.fail();
    assert.deepEqual(await client.conversations.items.retrieve(last.id ?? '', { conversation_id: id }), last);
    await client.conversations.items.delete(last.id ?? '', { conversation_id: id });
    assert.deepEqual((await texts(id, { limit: 2 })).slice(0, 2), ['m148', 'm147']);
  });

  test('holds the sessions of the Agents SDK', async () => {
    const session = new OpenAIConversationsSession({ client: client as never });
    const agent = new Agent({ name: 'Calculator', model: new MockModel(), tools: [calculate] });
    const runner = new Runner({ tracingDisabled: true });
    assert.equal((await runner.run(agent, 'What is 17 * 4?', { session })).finalOutput, 'It is 68.');
    await runner.run(agent, 'Thank you', { session });
    const id = await session.getSessionId();
    assert.deepEqual(await texts(id, { order: 'asc' }), ['What is 17 * 4?', 'function_call', 'function_call_output', 'It is 68.', 'Thank you', 'Ask me for a calculation, such as 17 * 4.']);
    assert.partialDeepStrictEqual(await session.popItem(), { role: 'assistant' });
    assert.equal((await session.getItems()).length, 5);
    await session.clearSession();
    assert.deepEqual(await session.getItems(), []);
    assert.notEqual(await session.getSessionId(), id);
  });

  test('shows contexts that others wrote, and refuses what is no item', async () => {
    const image = Buffer.alloc(90_000, 7).toString('base64');
    await call(`${context('ui')}/messages`, 'POST', { create: true, messages: [
      { id: 'u1', role: 'user', parts: [{ type: 'text', text: 'Look' }, { type: 'file', mediaType: 'image/png', url: `data:image/png;base64,${image}` }] },
      { id: 'a1', role: 'assistant', parts: [{ type: 'tool-look', toolCallId: 't1', state: 'output-available', input: { at: 'it' }, output: { seen: true } }, { type: 'text', text: 'A cat.' }] },
    ] });
    await call(`${context('plain')}/messages`, 'POST', { create: true, messages: [
      { role: 'assistant', parts: [{ type: 'tool_call', toolCallId: 't2', name: 'look', input: { at: 'it' } }] },
      { role: 'tool', parts: [{ type: 'tool_result', toolCallId: 't2', output: 'a cat' }] },
    ] });
    const plain = await client.conversations.items.list('plain', { order: 'asc' });
    assert.deepEqual(plain.data.map((item) => [item.type, 'call_id' in item && item.call_id]), [['function_call', 't2'], ['function_call_output', 't2']]);
    const { data } = await client.conversations.items.list('ui', { order: 'asc' });
    assert.deepEqual(data.map((item) => [item.id, item.type]), [['msg_seq1', 'message'], ['fc_seq2', 'function_call'], ['fc_seq2_1', 'function_call_output'], ['msg_seq2_2', 'message']]);
    assert.ok(JSON.stringify(data[0]).includes(image));
    assert.deepEqual({ ...data[2] }, { id: 'fc_seq2_1', type: 'function_call_output', call_id: 't1', output: '{"seen":true}', status: 'completed' });
    const refused = await client.conversations.items.create('ui', { items: [{ role: 'user' } as never] }).then(() => assert.fail(), (thrown: unknown) => thrown);
    assert.ok(refused instanceof OpenAI.BadRequestError && refused.param === 'items[0]');
  });
});
