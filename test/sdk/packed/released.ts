/** The released client and this one continue each other's conversations, through every adapter. */
import assert from 'node:assert/strict';
import { before, describe, test } from 'node:test';
import { AIMessage, HumanMessage, ToolMessage } from '@langchain/core/messages';
import { MessagesAnnotation, START, StateGraph } from '@langchain/langgraph';
import type { AgentInputItem } from '@openai/agents';
import type { UIMessage } from 'ai';
import { checkOutRelease } from '../../support/released.ts';
import { all } from '../cases.ts';
import { importAdapters, importClient, packClient } from '../package.ts';
import { app, url } from '../setup.ts';

async function load(dir: string) {
  const client = (await importClient(dir)).createClient({ baseUrl: url });
  return { client, ...(await importAdapters(dir)) };
}
type Version = Awaited<ReturnType<typeof load>>;
type Adapter = (
  version: Version,
  id: string,
) => {
  write(text: string, key: string): Promise<unknown>;
  read(): Promise<unknown>;
};

const ADAPTERS: Readonly<Record<string, Adapter>> = {
  client: ({ client }, id) => ({
    write: (content) => client.context(id).append({ role: 'user', content }),
    read: () => all(client.context(id).messages()),
  }),
  'AI SDK': ({ client, aiSdk }, chatId) => {
    const store = aiSdk.createChatStore(client);
    const write = async (text: string, key: string): Promise<unknown> => {
      const call = { toolCallId: key, state: 'output-available', input: {}, output: 1 } as const;
      const turn: UIMessage[] = [
        { id: `q${key}`, role: 'user', parts: [{ type: 'text', text }] },
        { id: key, role: 'assistant', metadata: { key }, parts: [{ type: 'tool-find', ...call }] },
      ];
      return store.saveChat({ chatId, messages: [...(await store.loadChat(chatId)), ...turn] });
    };
    return { write, read: () => store.loadChat(chatId) };
  },
  'Agents SDK': ({ client, openaiAgents }, sessionId) => {
    const session = new openaiAgents.FastpacaSession({ client, sessionId });
    const write = async (content: string, callId: string): Promise<void> => {
      const question: AgentInputItem = { role: 'user', content };
      const call = { callId, name: 'find', status: 'completed' } as const;
      const replacement: AgentInputItem[] = [
        question,
        { type: 'function_call', ...call, arguments: '{}' },
        { type: 'function_call_result', ...call, output: 'ok' },
      ];
      await session.addItems([question]);
      const transaction = {
        type: 'replace_suffix' as const,
        expectedSuffix: [question],
        replacement,
      };
      await session.applyHistoryTransaction({ operationId: callId, transaction });
    };
    return { write, read: () => session.getItems() };
  },
  LangChain: ({ client, langchain }, sessionId) => {
    const history = new langchain.FastpacaChatMessageHistory({ client, sessionId });
    return {
      write: (text, id) =>
        history.addMessages([
          new HumanMessage(text),
          new AIMessage({ content: '', tool_calls: [{ id, name: 'find', args: { a: 1 } }] }),
          new ToolMessage({ content: 'ok', tool_call_id: id }),
        ]),
      read: async () => (await history.getMessages()).map((message) => message.toDict()),
    };
  },
  LangGraph: ({ client, langgraph }, thread_id) => {
    const config = { configurable: { thread_id } };
    const graph = new StateGraph(MessagesAnnotation)
      .addNode('answer', () => ({ messages: [new AIMessage('ok')] }))
      .addEdge(START, 'answer')
      .compile({ checkpointer: new langgraph.FastpacaSaver({ client }) });
    return {
      write: (text) => graph.invoke({ messages: [new HumanMessage(text)] }, config),
      read: () => graph.getState(config),
    };
  },
};

describe('the released client and this one', () => {
  let versions: Version[] = [];
  before(async () => {
    versions = [
      await load(await packClient(checkOutRelease(['sdk', 'docs/sdk.md']))),
      await load(app),
    ];
  });

  for (const [name, open] of Object.entries(ADAPTERS)) {
    test(`read what the other wrote: ${name}`, async () => {
      for (const [i, order] of [versions, versions.toReversed()].entries()) {
        const sides = order.map((version) => open(version, `released ${name} ${i}`));
        const keys: string[] = [];
        for (const side of [...sides, ...sides]) {
          const key = `k${keys.length}`;
          keys.push(key);
          // Together, the turns exceed the default budget.
          await side.write(`said:${key} ${'word '.repeat(3000)}`, key);
          const [one, other] = await Promise.all(sides.map((each) => each.read()));
          assert.deepEqual(one, other);
          assert.deepEqual(JSON.stringify(one).match(/(?<=said:)\w+/g), keys);
        }
      }
    });
  }
});
