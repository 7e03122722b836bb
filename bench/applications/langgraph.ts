/** LangGraph with its PostgresSaver: a graph of one node that trims the history and answers. */
import { randomUUID } from 'node:crypto';
import pg from 'pg';
import { loadPackage } from '../packages/index.ts';
import type { Application, Connection } from './types.ts';
import { BUDGET_TOKENS, Workload, type ChatMessage } from './workload.ts';

const CHARACTERS_PER_TOKEN = 5.4;

type Message = { content: string; tool_calls?: unknown[] };
type State = { messages: Message[] };
type Config = { configurable: { thread_id: string } };

interface Builder {
  addNode(name: string, run: (state: State, config: Config) => Promise<State>): Builder;
  addEdge(from: string, to: string): Builder;
  compile(options: object): {
    updateState(config: Config, state: State, node: string): Promise<unknown>;
    invoke(state: State, config: Config): Promise<unknown>;
  };
}

interface GraphPackage {
  StateGraph: new (state: unknown) => Builder;
  MessagesAnnotation: unknown;
  START: string;
  END: string;
}

interface MessagesPackage {
  AIMessage: new (fields: object) => Message;
  HumanMessage: new (fields: object) => Message;
  ToolMessage: new (fields: object) => Message;
  trimMessages(messages: Message[], options: object): Promise<Message[]>;
}

interface SaverPackage {
  PostgresSaver: new (pool: pg.Pool) => { setup(): Promise<void> };
}

/** Cached estimate, because trimMessages counts the same messages many times. */
function tokenEstimator(): (messages: Message[]) => number {
  const known = new WeakMap<Message, number>();
  const estimate = (message: Message): number => {
    const calls = message.tool_calls?.length ? JSON.stringify(message.tool_calls) : '';
    const tokens = Math.ceil((message.content.length + calls.length) / CHARACTERS_PER_TOKEN);
    known.set(message, tokens);
    return tokens;
  };
  return (messages) => messages.reduce((sum, one) => sum + (known.get(one) ?? estimate(one)), 0);
}

function converter(core: MessagesPackage): (message: ChatMessage) => Message {
  return ({ role, content, tool_calls: calls, tool_call_id }) => {
    if (role === 'user') return new core.HumanMessage({ id: randomUUID(), content });
    if (role === 'tool') return new core.ToolMessage({ id: randomUUID(), content, tool_call_id });
    const tool_calls = calls?.map(({ id, function: { name, arguments: json } }) => ({
      id,
      name,
      args: JSON.parse(json),
    }));
    return new core.AIMessage({ id: randomUUID(), content: content ?? '', tool_calls });
  };
}

export async function open({ urls, workers, messageBytes }: Connection): Promise<Application> {
  const graphs = await loadPackage<GraphPackage>('@langchain/langgraph');
  const core = await loadPackage<MessagesPackage>('@langchain/core/messages');
  const saver = await loadPackage<SaverPackage>('@langchain/langgraph-checkpoint-postgres');
  const pool = new pg.Pool({ connectionString: urls[0], max: workers, idleTimeoutMillis: 0 });
  const checkpointer = new saver.PostgresSaver(pool);
  await checkpointer.setup();
  const workload = new Workload(messageBytes);
  const convert = converter(core);
  const trim = {
    maxTokens: BUDGET_TOKENS,
    strategy: 'last',
    startOn: 'human',
    includeSystem: true,
    tokenCounter: tokenEstimator(),
  };
  const windowSizes = new Map<string, number>();
  const graph = new graphs.StateGraph(graphs.MessagesAnnotation)
    .addNode('model', async ({ messages }, { configurable }) => {
      windowSizes.set(configurable.thread_id, (await core.trimMessages(messages, trim)).length);
      return { messages: workload.answer().map(convert) };
    })
    .addEdge(graphs.START, 'model')
    .addEdge('model', graphs.END)
    .compile({ checkpointer });
  const thread = (id: string): Config => ({ configurable: { thread_id: id } });
  return {
    fill: (id, length) =>
      graph.updateState(thread(id), { messages: workload.history(length).map(convert) }, 'model'),
    async perform(id) {
      await graph.invoke({ messages: [convert(workload.question())] }, thread(id));
      return windowSizes.get(id) ?? 0;
    },
  };
}
