/** The store with Mastra. Mastra publishes no conformance suite, so its own store is the reference. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { createClient } from '@fastpaca/client';
import { FastpacaStore } from '@fastpaca/client/mastra';
import { Agent } from '@mastra/core/agent';
import { Mastra } from '@mastra/core/mastra';
import type { MastraDBMessage, StorageThreadType } from '@mastra/core/memory';
import { InMemoryStore, type MemoryStorage } from '@mastra/core/storage';
import { Memory } from '@mastra/memory';
import { ROUNDS } from '../support/oracle/index.ts';
import { eraseUser } from './erase-user.ts';
import './mastra-agents.ts';
import './mastra-oracle.ts';
import './mastra-recall.ts';
import { startModel } from './model.ts';

const url = await startModel({
  name: 'updateWorkingMemory',
  arguments: { memory: 'My name is Eve' },
});
process.env['MODEL_URL'] = url;
const { ask } = await import('./mastra-sample.ts');
const client = createClient();
const range = (length: number): number[] => [...Array(length).keys()];
const at = (second: number): Date => new Date(second * 1000);

async function open(prefix: string): Promise<MemoryStorage> {
  return (await new FastpacaStore({ prefix }).getStore('memory')) ?? assert.fail();
}

function thread(id: string, resourceId = 'r', second = 0): StorageThreadType {
  return { id, resourceId, title: id, metadata: {}, createdAt: at(second), updatedAt: at(second) };
}

function message(id: string, threadId: string, second = 0, text = id): MastraDBMessage {
  const content: MastraDBMessage['content'] = { format: 2, parts: [{ type: 'text', text }] };
  return {
    id,
    threadId,
    resourceId: 'r',
    role: 'user',
    type: 'v2',
    createdAt: at(second),
    content,
  };
}

test('the documented agent remembers, until its user is erased', async () => {
  assert.equal(await ask('eve', 'first', 'My name is Eve.'), 'Hello Eve!');
  assert.equal(await ask('eve', 'second', 'What is my name?'), 'Your name is Eve.');
  assert.equal(await ask('bob', 'third', 'What is my name?'), 'Your name is unknown.');
  await assert.rejects(ask('bob', 'first', 'What is my name?'));
  const window = await client.context('mastra:thread:first').window({ for: 'openai' });
  assert.match(
    JSON.stringify(window.messages),
    /^\[{"role":"user","content":"My name is Eve.*Hello Eve!/,
  );
  await eraseUser('eve');
  assert.equal(await ask('eve', 'first', 'What is my name?'), 'Your name is unknown.');
});

test('serves as the storage of a Mastra instance', async () => {
  const model = { id: 'mock/model', url, apiKey: 'none' } as const;
  const agent = new Agent({
    id: 'a',
    name: 'A',
    instructions: 'Answer.',
    model,
    memory: new Memory(),
  });
  const mastra = new Mastra({ agents: { agent }, storage: new FastpacaStore({ prefix: 'app:' }) });
  const memory = { thread: 't', resource: 'r' };
  await mastra.getAgent('agent').generate('My name is Kim.', { memory });
  assert.equal((await agent.generate('What is my name?', { memory })).text, 'Your name is Kim.');
  assert.equal((await (await open('app:')).listMessages({ threadId: 't' })).total, 4);
  await mastra.shutdown();
});

test("answers random calls as Mastra's own store does", async () => {
  const ours = await open('random:');
  const theirs = (await new InMemoryStore().getStore('memory')) ?? assert.fail();
  let seed = 17;
  const below = (end: number): number => (seed = (seed * 48_271) % 2_147_483_647) % end;
  const pick = <const T>(list: readonly T[]): T => list[below(list.length)] as T;
  const threads = ['a', 'b:/ü', 'c'.repeat(300)];
  const ids = ['..', ':record', 'm'.repeat(300), ...range(20).map(String)];
  const plain = (value: unknown): unknown =>
    JSON.parse(JSON.stringify([value], (key, each) => (key === 'updatedAt' ? undefined : each)));
  for (const step of range(500 * ROUNDS)) {
    const [threadId, id, resourceId] = [
      pick(threads),
      pick(ids),
      pick(['r', 'r', 's'.repeat(300)]),
    ];
    const metadata = { [pick(['x', 'y'])]: pick([1, '1', null]) };
    const saved = {
      ...message(id, threadId, below(100) * 2000 + step, `Step ${step}`),
      resourceId,
    };
    const paging = {
      ...pick([{}, { perPage: false }, { perPage: below(4), page: below(2) }, { page: -1 }]),
      orderBy: { field: 'createdAt', direction: pick(['ASC', 'DESC']) },
    } as const;
    const owner = pick([{}, { resourceId }]);
    const filter = pick([{}, { metadata }, { dateRange: { start: at(50_000), end: at(150_000) } }]);
    const include = [{ id, withPreviousMessages: below(3), withNextMessages: below(3) }];
    const update = { id, ...pick([{ threadId }, { content: { ...saved.content, metadata } }]) };
    const save = async (store: MemoryStorage) =>
      void (await store.saveMessages({ messages: [saved] }));
    const call = pick<(store: MemoryStorage) => Promise<unknown>>([
      save,
      save,
      save,
      (store) => store.saveThread({ thread: thread(threadId, resourceId, step) }),
      (store) => store.updateThread({ id: threadId, metadata }),
      (store) => store.updateThreadResourceId({ threadId, resourceId }),
      (store) => store.getThreadById({ threadId, ...owner }),
      (store) => store.listThreads({ ...paging, filter: { ...owner, ...filter } }),
      (store) => (step % 4 === 0 ? store.deleteThread({ threadId }) : store.deleteMessages([id])),
      (store) => store.updateMessages({ messages: [update] }),
      (store) => store.listMessages({ threadId, ...paging, ...owner, include }),
      (store) => store.listMessages({ threadId: threads, ...paging, ...owner, filter }),
      async (store) => (await store.listMessagesById({ messageIds: [id] })).messages[0]?.threadId,
      async (store) => (await store.updateResource({ resourceId, metadata })).metadata,
    ]);
    const answer = (store: MemoryStorage) => call(store).then(plain, () => 'refused');
    assert.deepEqual({ step, answer: await answer(ours) }, { step, answer: await answer(theirs) });
  }
});

test('concurrent writers lose nothing', async () => {
  const store = await open('race:');
  await store.saveThread({ thread: thread('t') });
  const shared = message('shared', 't');
  await store.saveMessages({ messages: [shared] });
  await Promise.all(
    range(20).map(async (i) => {
      const writer = await open('race:');
      const content = { ...shared.content, metadata: { [`k${i}`]: i } };
      const update = ({ metadata }: StorageThreadType) => ({
        count: Number(metadata?.['count'] ?? 0) + 1,
      });
      await writer.mergeResourceWorkingMemory({ resourceId: 'r', merge: (old = '') => `${old}x` });
      await writer.saveMessages({ messages: [message(`m${i}`, 't', i + 1)] });
      await writer.updateThreadMetadata({ id: 't', update });
      await writer.updateMessages({ messages: [{ id: 'shared', content }] });
    }),
  );
  const { messages } = await store.listMessages({ threadId: 't' });
  assert.deepEqual(
    [messages.length, Object.keys(messages[0]?.content.metadata ?? {}).length],
    [21, 20],
  );
  assert.deepEqual((await store.getThreadById({ threadId: 't' }))?.metadata, { count: 20 });
  assert.equal((await store.getResourceById({ resourceId: 'r' }))?.workingMemory?.length, 20);
});

test('large results and photos come back whole, and windows show them', async () => {
  const store = await open('large:');
  const messages = [100_000, 2_000_000].flatMap((outputLength, i) => {
    const data = createHash('shake128', { outputLength }).digest('base64');
    const [question, answer] = [message(`q${i}`, 't', 2 * i), message(`a${i}`, 't', 2 * i + 1)];
    question.content.parts.push({ type: 'file', mimeType: 'image/png', data });
    const call = { toolCallId: `c${i}`, toolName: 'look', args: {}, result: `Seen: ${data}` };
    answer.content.parts.push({
      type: 'tool-invocation',
      toolInvocation: { state: 'result', ...call },
    });
    return [question, { ...answer, role: 'assistant' as const }];
  });
  await client.context('large:thread:t').update({ budget: 1_000_000 });
  await store.saveMessages({ messages });
  assert.deepEqual((await store.listMessages({ threadId: 't' })).messages, messages);
  const window = await client.context('large:thread:t').window({ for: 'anthropic' });
  const turn = ['"image"', '"tool_use"', 'Seen: '];
  assert.deepEqual(JSON.stringify(window.messages).match(/"image"|"tool_use"|Seen: /g), [
    ...turn,
    ...turn,
  ]);
});

test('a clone outlives its erased source, and messages move a thread to the top', async () => {
  const store = await open('clone:');
  for (const each of [thread('t'), thread('newer', 'r', 9)])
    await store.saveThread({ thread: each });
  await store.saveMessages({
    messages: range(1200).map((i) => message(`m${i}`, 't', i, `secret ${i}`)),
  });
  const { threads } = await store.listThreads({ orderBy: { field: 'updatedAt' } });
  assert.deepEqual([threads[0]?.id, threads[1]], ['t', thread('newer', 'r', 9)]);
  await store.cloneThread({
    sourceThreadId: 't',
    newThreadId: 'copy',
    options: { messageLimit: 2 },
  });
  await assert.rejects(store.cloneThread({ sourceThreadId: 't', newThreadId: 'copy' }), /exists/);
  await store.deleteThread({ threadId: 't' });
  while ((await client.context('clone:thread:t').info()).erasing) await setTimeout(100);
  for await (const each of client.context('clone:thread:t').messages({ include: 'all' })) {
    assert.doesNotMatch(JSON.stringify(each), /secret/);
  }
  const { messages } = await store.listMessagesByResourceId({ resourceId: 'r' });
  assert.deepEqual(JSON.stringify(messages).match(/secret \d+/g), ['secret 1198', 'secret 1199']);
  await store.dangerouslyClearAll();
  assert.equal((await store.listThreads({})).total, 0);
});

test('an invalid message fails the whole call', async () => {
  const store = await open('invalid:');
  await assert.rejects(
    store.saveMessages({ messages: [message('a', 't'), message('b', '')] }),
    /threadId/,
  );
  assert.equal((await store.listMessages({ threadId: 't' })).total, 0);
});
