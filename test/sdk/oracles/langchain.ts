/** Random conversations of LangChain, with its InMemoryChatMessageHistory as the oracle. */
import assert from 'node:assert/strict';
import {
  InMemoryChatMessageHistory,
  type BaseListChatMessageHistory as History,
} from '@langchain/core/chat_history';
import {
  AIMessage,
  ChatMessage,
  HumanMessage,
  SystemMessage,
  ToolMessage,
  type AIMessageChunk,
  type BaseMessage,
  type ToolCall,
} from '@langchain/core/messages';
import { ChatPromptTemplate, MessagesPlaceholder } from '@langchain/core/prompts';
import { RunnableWithMessageHistory, type Runnable } from '@langchain/core/runnables';
import { ChatOpenAI } from '@langchain/openai';
import type { Client } from '../../../sdk/src/index.ts';
import { FastpacaChatMessageHistory } from '../../../sdk/src/langchain.ts';
import { assertSameBills, assertSameRequests, Dice } from '../../support/oracle/index.ts';
import { assertPaired, imageOf, PDF, Provider, smallBudgetOf, textOf } from './provider.ts';

const PARAMETERS = { type: 'object', properties: { input: { type: 'string' } } };

/** The seed decides the API and the layout of answers. */
export function modelOf(seed: number, provider: Provider, model: string, names: readonly string[]) {
  const dice = new Dice(seed);
  const useResponsesApi = dice.chance(0.6);
  const chat = new ChatOpenAI({
    model,
    apiKey: 'none',
    configuration: { fetch: provider.fetch },
    maxRetries: 0,
    useResponsesApi,
    zdrEnabled: useResponsesApi && dice.chance(0.3),
    outputVersion: dice.pick(['v0', 'v0', 'v1'] as const),
  });
  const tools = names.map((name) => ({
    type: 'function',
    function: { name, parameters: PARAMETERS },
  }));
  const include = ['reasoning.encrypted_content' as const];
  if (!useResponsesApi) return chat.bindTools(tools);
  return chat.bindTools([...tools, { type: 'web_search' }], { include });
}

export function questionOf(dice: Dice): BaseMessage {
  const text = { type: 'text', text: textOf(dice) } as const;
  const data = imageOf(dice);
  const image_url = { url: `data:image/png;base64,${data}` };
  const file = { type: 'file', data: PDF, mimeType: 'application/pdf' } as const;
  const metadata = { filename: 'a.pdf' };
  return dice.pick([
    () => new HumanMessage(text.text),
    () => new HumanMessage({ content: text.text, name: 'ada' }),
    () => new HumanMessage({ content: [text, { type: 'image_url', image_url }] }),
    () =>
      new HumanMessage({ contentBlocks: [text, { type: 'image', data, mimeType: 'image/png' }] }),
    () => new HumanMessage({ contentBlocks: [{ ...file, metadata }] }),
    () => new ChatMessage(text.text, 'user'),
  ])();
}

export function resultOf({ id = '', name }: ToolCall, dice: Dice): ToolMessage {
  const head = { tool_call_id: id, name };
  const image_url = { url: `data:image/png;base64,${imageOf(dice)}` };
  const text = textOf(dice);
  return new ToolMessage(
    dice.pick([
      { ...head, content: text.repeat(dice.pick([1, 40])) },
      { ...head, content: '' },
      { ...head, content: [] },
      { ...head, content: text, status: 'error' as const },
      { ...head, content: text, artifact: { hidden: text, lc: 1 } },
      {
        ...head,
        content: [
          { type: 'text', text },
          { type: 'image_url', image_url },
        ],
      },
    ]),
  );
}

/** An answer of Claude, whose content repeats its calls. */
function claudeStep(dice: Dice): BaseMessage[] {
  const call = {
    type: 'tool_call' as const,
    id: dice.name('toolu'),
    name: 'lookup',
    args: { lc: 1 },
  };
  const content = [
    { type: 'thinking', thinking: textOf(dice), signature: 'c2ln' },
    { type: 'tool_use', id: call.id, name: call.name, input: call.args },
  ];
  const response_metadata = { model_provider: 'anthropic' };
  return [new AIMessage({ content, tool_calls: [call], response_metadata }), resultOf(call, dice)];
}

async function answerOf(chain: Runnable, input: unknown, dice: Dice): Promise<AIMessage> {
  const options = { configurable: { sessionId: 'one' } };
  if (dice.chance(0.7)) return chain.invoke(input, options);
  let answer: AIMessageChunk | undefined;
  for await (const chunk of await chain.stream(input, options))
    answer = answer?.concat(chunk) ?? chunk;
  return answer as AIMessage;
}

/** A user. Each access opens the history again, so a call may wait for its result in another process. */
class Conversation {
  readonly provider: Provider;
  readonly #seed: number;
  readonly #dice: Dice;
  readonly #open: () => History;

  constructor(seed: number, open: () => History) {
    this.provider = new Provider(seed);
    this.#seed = seed;
    this.#dice = new Dice(~seed);
    this.#open = open;
  }

  async turn(): Promise<void> {
    const dice = this.#dice;
    if (dice.chance(0.2)) await this.#open().addMessage(new SystemMessage(textOf(dice)));
    if (dice.chance(0.15)) await this.#open().addMessages([questionOf(dice), ...claudeStep(dice)]);
    const question = questionOf(dice);
    // Applications name their messages after they made them.
    if (dice.chance(0.2)) Object.assign(question, { id: dice.name('question'), name: 'bo' });
    for (let input = [question]; input.length > 0;) {
      const answer = await this.#ask(input);
      const last = (await this.#open().getMessages()).at(-1);
      assert.ok(AIMessage.isInstance(last), 'the newest answer stays');
      const idsOf = ({ tool_calls = [] }: AIMessage): unknown => tool_calls.map(({ id }) => id);
      assert.deepEqual(idsOf(last), idsOf(answer), 'pending calls stay');
      input = (last.tool_calls ?? []).map((call) => resultOf(call, dice));
    }
  }

  async #ask(input: BaseMessage[]): Promise<AIMessage> {
    const dice = this.#dice;
    const model = modelOf(this.#seed, this.provider, dice.pick(['a', 'b']), ['lookup', 'pay']);
    if (dice.chance(0.5)) {
      await this.#open().addMessages(input);
      const answer = await answerOf(model, await this.#open().getMessages(), dice);
      await this.#open().addMessage(answer);
      return answer;
    }
    const places = ['history', 'input'].map((name) => new MessagesPlaceholder(name));
    const chain = new RunnableWithMessageHistory({
      runnable: ChatPromptTemplate.fromMessages([['system', 'Help.'], ...places]).pipe(model),
      getMessageHistory: this.#open,
      inputMessagesKey: 'input',
      historyMessagesKey: 'history',
    });
    return answerOf(chain, { input }, dice);
  }
}

/** The fields that the packages of other providers read. */
function fieldsOf(message: BaseMessage): object {
  const { lc_kwargs: _, lc_namespace: _path, ...fields } = message;
  return { ...fields, tool_call_chunks: undefined };
}

export async function playLangChain(client: Client, seed: number): Promise<void> {
  const dice = new Dice(seed + 0.5e9);
  const memory = new InMemoryChatMessageHistory();
  const oracle = new Conversation(seed, () => memory);
  const context = client.context(crypto.randomUUID(), { budget: 1_000_000 });
  const history = dice.pick(['window', 'window', 'all', 'default'] as const);
  const options = history === 'default' ? {} : { history };
  const open = () => new FastpacaChatMessageHistory({ context, ...options });
  const ours = new Conversation(seed, open);
  for (let turns = dice.between(2, 3); turns > 0; turns--) {
    await oracle.turn();
    await ours.turn();
    assertSameRequests(ours.provider.takeRequests(), oracle.provider.takeRequests());
  }
  const [stored, expected] = [await open().getMessages(), await memory.getMessages()];
  assertSameRequests(stored.map(fieldsOf), expected.map(fieldsOf));
  await assertSameBills([context], ours.provider.ledger);
  if (seed % 4 !== 1) return;

  const tight = client.context(crypto.randomUUID(), smallBudgetOf(dice));
  const cut = new Conversation(seed, () => new FastpacaChatMessageHistory({ context: tight }));
  for (let turns = 3; turns > 0; turns--) await cut.turn();
  cut.provider.takeRequests().forEach(assertPaired);
  await assertSameBills([tight], cut.provider.ledger);
}
