/** Random conversations of LangGraph, with its MemorySaver as the oracle. */
import {
  AIMessage,
  HumanMessage,
  mapStoredMessageToChatMessage,
  RemoveMessage,
  type BaseMessage,
  type ToolCall,
} from '@langchain/core/messages';
import {
  Annotation,
  Command,
  END,
  interrupt,
  MemorySaver,
  MessagesAnnotation,
  Send,
  START,
  StateGraph,
  type BaseCheckpointSaver,
  type StateSnapshot,
} from '@langchain/langgraph';
import type { Client } from '../../../sdk/src/index.ts';
import { FastpacaSaver } from '../../../sdk/src/langgraph.ts';
import { assertSameBills, assertSameRequests, Dice } from '../../support/oracle/index.ts';
import { modelOf, questionOf, resultOf } from './langchain.ts';
import { Provider, textOf } from './provider.ts';

const notes = Annotation<BaseMessage[]>({
  reducer: (all, more) => [...all, ...more],
  default: () => [],
});
const State = Annotation.Root({ ...MessagesAnnotation.spec, notes });
type Values = typeof State.State;

/**
 * An agent whose calls run at the same time. `pay` asks the user, `flaky` fails in some runs, and
 * `research` is a sub-agent. Each turn may end in a subgraph that shares the messages.
 */
function graphOf(seed: number, provider: Provider, faults: { isOn: boolean }) {
  const dice = new Dice(seed);
  const ask = (model: string, tools: string[], messages: BaseMessage[]) =>
    modelOf(seed, provider, model, tools).invoke(messages);
  const researcher = new StateGraph(State)
    .addNode('plan', async ({ messages }) => ({ messages: await ask('planner', [], messages) }))
    .addNode('check', () => ({ messages: new HumanMessage(`${interrupt('a')} ${interrupt('b')}`) }))
    .addNode('sum', async ({ messages }) => ({ messages: await ask('writer', [], messages) }))
    .addEdge(START, 'plan')
    .addConditionalEdges('plan', ({ messages }) => (messages[0]!.text.length % 2 ? 'check' : 'sum'))
    .addEdge('check', 'sum')
    .compile();
  const reviewer = new StateGraph(State)
    .addNode('review', async ({ messages }) => ({ messages: await ask('reviewer', [], messages) }))
    .addEdge(START, 'review')
    .compile(dice.chance(0.3) ? { checkpointer: true } : {});
  const isReviewed = dice.chance(0.4);
  const isCopied = dice.chance(0.3);
  return new StateGraph(State)
    .addNode('agent', async ({ messages }) => {
      const answer = await ask('main', ['lookup', 'pay', 'flaky', 'research'], messages);
      // Nodes may return the whole list, with copies of old answers.
      const copies = messages.filter(AIMessage.isInstance).filter(() => isCopied);
      return { messages: [...copies.map(copyOf), answer] };
    })
    .addNode('tool', async ({ call, calls }: { call: ToolCall; calls: ToolCall[] }) => {
      const result = resultOf(call, new Dice(String(call.args['input']).length));
      // A failure cancels the other tasks, and a sub-agent would stop wherever it happens to be.
      const isSafe = calls.every(({ name }) => name !== 'research');
      if (call.name === 'flaky' && faults.isOn && isSafe) throw new Error('out of order');
      if (call.name === 'pay') result.content = `${interrupt(call.args)}`;
      if (call.name !== 'research') return { messages: result };
      const { messages } = await researcher.invoke({ messages: `${call.args['input']}` });
      result.content = messages.at(-1)?.text ?? '';
      return new Command({ update: { messages: result, notes: messages.slice(1) } });
    })
    .addNode('reviewer', reviewer)
    .addEdge(START, 'agent')
    .addConditionalEdges('agent', ({ messages }) => {
      const calls = messages.findLast(AIMessage.isInstance)?.tool_calls ?? [];
      const sends = calls.map((call) => new Send('tool', { call, calls }));
      if (sends.length > 0) return sends;
      return isReviewed ? 'reviewer' : END;
    })
    .addEdge('tool', 'agent')
    .compile({ interruptBefore: dice.chance(0.15) ? ['tool'] : [] });
}

function copyOf(answer: AIMessage): BaseMessage {
  return mapStoredMessageToChatMessage(structuredClone(answer.toDict()));
}

/** Without ids, which are random. */
function summaryOf({ values, next, metadata, tasks }: StateSnapshot): unknown {
  const { messages = [], notes: noted = [] } = values as Partial<Values>;
  return {
    messages: [...messages, ...noted].map(({ type, content }) => [type, content]),
    next,
    step: [metadata?.source, metadata?.step],
    tasks: tasks.map(({ name, error, interrupts }) => [
      name,
      !error,
      interrupts.map((one) => one.value),
    ]),
  };
}

/** A user. Each access gets a new checkpointer, and a graph has no state of its own. */
class Conversation {
  readonly provider: Provider;
  readonly #dice: Dice;
  readonly #open: () => BaseCheckpointSaver;
  readonly #app: ReturnType<typeof graphOf>;
  readonly #faults = { isOn: false };
  readonly #thread: { configurable: { thread_id: string } };

  constructor(seed: number, thread_id: string, open: () => BaseCheckpointSaver) {
    this.provider = new Provider(seed);
    this.#app = graphOf(seed, this.provider, this.#faults);
    this.#dice = new Dice(~seed);
    this.#open = open;
    this.#thread = { configurable: { thread_id } };
  }

  #graph(): ReturnType<typeof graphOf> {
    this.#app.checkpointer = this.#open();
    return this.#app;
  }

  async history(limit: number): Promise<StateSnapshot[]> {
    return Array.fromAsync(this.#graph().getStateHistory(this.#thread, { limit }));
  }

  /** Returns the requests, by model, and the state after the run. */
  async turn(): Promise<unknown[]> {
    const dice = this.#dice;
    const { input, config } = await this.#next();
    const durability = dice.pick(['async', 'async', 'sync', 'exit'] as const);
    this.#faults.isOn = dice.chance(0.3);
    await this.#graph()
      .invoke(input, { ...config, durability, recursionLimit: 50 })
      .catch((error: unknown) => {
        if (!String(error).includes('out of order')) throw error;
      });
    const requests = this.provider.takeRequests();
    const state = summaryOf(await this.#graph().getState(this.#thread));
    return [...requests.sort((a, b) => a.model.localeCompare(b.model)), state];
  }

  async #next() {
    const [dice, config] = [this.#dice, this.#thread];
    const { values, next, tasks } = await this.#graph().getState(config);
    const waiting = tasks.flatMap(({ interrupts }) => interrupts);
    if (waiting.length > 0) {
      const answered = waiting.filter((_, i) => i === 0 || dice.chance(0.7));
      const resume = Object.fromEntries(answered.map(({ id }) => [id, textOf(dice)]));
      return { input: new Command<unknown, never, never>({ resume }), config };
    }
    if (next.length > 0) return { input: null, config };
    const { messages = [] } = values as Partial<Values>;
    if (messages.length > 0 && dice.chance(0.25)) {
      const earlier = dice.pick(await this.history(5));
      return { input: null, config: earlier.config };
    }
    if (messages[0]?.id !== undefined && dice.chance(0.2)) {
      const edit = [new RemoveMessage({ id: messages[0].id }), questionOf(dice)];
      return {
        input: null,
        config: await this.#graph().updateState(config, { messages: edit }, START),
      };
    }
    // A browser may send the whole conversation again.
    const copies = dice.chance(0.2) ? messages.filter(AIMessage.isInstance).map(copyOf) : [];
    return { input: { messages: [...copies, questionOf(dice)] }, config };
  }
}

export async function playLangGraph(client: Client, seed: number): Promise<void> {
  const dice = new Dice(seed + 0.5e9);
  const thread = crypto.randomUUID();
  const memory = new MemorySaver();
  const oracle = new Conversation(seed, thread, () => memory);
  // No budget shortens a thread.
  const settings = { budget: dice.pick([60, 1_000_000]) };
  const reports: Promise<unknown>[] = [];
  const waitUntil = (work: Promise<unknown>): number => reports.push(work);
  const open = () => new FastpacaSaver({ client, settings, waitUntil });
  const ours = new Conversation(seed, thread, open);
  for (let turns = dice.between(2, 4); turns > 0; turns--) {
    const expected = await oracle.turn();
    assertSameRequests(await ours.turn(), expected);
  }
  const [stored, expected] = [await ours.history(4), await oracle.history(4)];
  assertSameRequests(stored.map(summaryOf), expected.map(summaryOf));
  await Promise.all(reports);
  const context = client.context(`langgraph:${thread}`);
  await assertSameBills([context], ours.provider.ledger, 0);
}
