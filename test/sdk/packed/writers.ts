/** No call of an adapter that writes a list drops what another writer has stored. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { HumanMessage } from '@langchain/core/messages';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import {
  MemorySession,
  type AgentInputItem,
  type SessionHistoryTransactionArgs,
} from '@openai/agents';
import { all, textOf, user } from '../cases.ts';
import { importAdapters } from '../package.ts';
import { app, client, sdk, url } from '../setup.ts';

type Items = AgentInputItem[];
const {
  openaiAgents: { FastpacaSession },
  langchain,
  langgraph,
} = await importAdapters(app);
const said = (content: string): AgentInputItem => ({ role: 'user', content });
const CALLS = ['a', 'b', 'c'].map((id) => ({ type: 'tool_use', id, name: 'find', input: {} }));

function replace(expectedSuffix: Items, replacement: Items): SessionHistoryTransactionArgs {
  return { operationId: 'r', transaction: { type: 'replace_suffix', expectedSuffix, replacement } };
}

/** A client whose first write is preceded by `other`. */
function overtaken(other: () => Promise<unknown>) {
  let written: Promise<unknown> | undefined;
  const late: typeof fetch = async (to, init) => {
    if (init?.method !== 'GET') await (written ??= other());
    return fetch(to, init);
  };
  return sdk.createClient({ baseUrl: url, fetch: late });
}

function chatGraph(options: ConstructorParameters<typeof langgraph.FastpacaSaver>[0]) {
  const graph = new StateGraph(MessagesAnnotation).addNode('a', () => ({})).addEdge(START, 'a');
  return graph.compile({ checkpointer: new langgraph.FastpacaSaver(options) });
}

describe('two writers of a conversation', () => {
  test('keep both lists, or get an error', async () => {
    const chat = client.context('writers');
    const late = () => ({ context: overtaken(() => chat.append(user('other'))).context(chat.id) });
    await new langchain.FastpacaChatMessageHistory(late()).addMessages([new HumanMessage('a')]);
    await new FastpacaSession(late()).addItems([said('b')]);
    await new FastpacaSession(late()).replaceHistoryWithCompaction([said('c')]);
    const replacing = new FastpacaSession(late()).applyHistoryTransaction(replace([said('c')], []));
    await assert.rejects(replacing, /no longer/);
    assert.equal((await all(chat.messages())).map(textOf).join(), 'other,a,other,b,other,c,other');
  });

  test("a session takes only one item of another framework's message", async () => {
    const context = client.context('several items');
    await context.append([user('Hi'), { role: 'assistant', parts: CALLS }]);
    const session = new FastpacaSession({ context });
    const items = await session.getItems();
    await assert.rejects(session.applyHistoryTransaction(replace(items.slice(1), [])), /no longer/);
    assert.deepEqual(await session.popItem(), items.pop());
    assert.deepEqual(await session.getItems(), items);
  });

  test('a suffix of a whole page is replaced alone', async () => {
    const session = new FastpacaSession({ client, sessionId: 'long suffix' });
    const suffix = Array.from({ length: 1000 }, () => said('b'));
    for (const items of [[said('a')], suffix]) await session.addItems(items);
    await session.applyHistoryTransaction(replace(suffix, [said('c')]));
    assert.deepEqual(await session.getItems(), [said('a'), said('c')]);
  });

  test('an operation id is free again after clearSession, for every process', async () => {
    const memory = new MemorySession();
    for (const open of [
      () => memory,
      () => new FastpacaSession({ client, sessionId: 'cleared' }),
    ]) {
      for (const text of ['a', 'a', 'b']) {
        const items = [said(text)];
        const append = { operationId: 'a', transaction: { type: 'append_items' as const, items } };
        const change = replace(items, [said(`${text}!`)]);
        for (const args of [append, append, change, change, append]) {
          await open().applyHistoryTransaction(args);
        }
        assert.deepEqual(await open().getItems(), [said(`${text}!`)]);
        await open().clearSession();
      }
    }
  });

  test('runs of a graph become branches', async () => {
    const config = { configurable: { thread_id: 'branches' } };
    const graph = chatGraph({ client });
    const late = chatGraph({ client: overtaken(() => graph.invoke({ messages: ['a'] }, config)) });
    await late.invoke({ messages: ['b'] }, config);
    const ends = (await all(graph.getStateHistory(config))).filter(({ next }) => next.length === 0);
    assert.deepEqual(ends.map(({ values }) => values.messages[0].text).toSorted(), ['a', 'b']);
  });

  for (const durability of ['async', 'sync', 'exit'] as const) {
    test(`without branching, the later run gets a conflict: ${durability}`, async () => {
      const config = { configurable: { thread_id: `linear ${durability}` }, durability };
      const ask = (text: string, by = client) =>
        chatGraph({ client: by, branching: false }).invoke({ messages: [text] }, config);
      for (const [first, second] of [
        ['a', 'b'],
        ['c', 'd'],
      ] as const) {
        await assert.rejects(
          ask(
            second,
            overtaken(() => ask(first)),
          ),
          { code: 'conflict' },
        );
        await ask(second);
      }
      assert.equal((await ask('e')).messages.map(({ text }) => text).join(''), 'abcde');
    });
  }
});
