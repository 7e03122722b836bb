/** Subjects of LangChain. Its messages hold filler with the token count of the real text. */
import { PartRole, RoleKind } from '../../src/contexts/index.ts';
import { loadPackage } from '../packages/index.ts';
import type { Setting, Subject } from './bill.ts';
import { tokensOf, type Entry, type Shown } from './conversation.ts';
import { leastLimit, play, type Framework } from './history.ts';
import { SUMMARY_TOKENS, summaryCost } from './summaries.ts';

const TOKEN = ' word';
/** Triggers to try, as shares of the space between the kept tokens and the budget. */
const TRIGGERS = [1 / 8, 2 / 8, 3 / 8, 4 / 8, 6 / 8, 1];

interface Message {
  readonly id?: string;
  readonly content: string;
  readonly tool_call_id?: string;
}

interface LangChain {
  AIMessage: new (fields: object) => Message;
  HumanMessage: new (fields: object) => Message;
  ToolMessage: new (fields: object) => Message;
  ClearToolUsesEdit: new (options: object) => { apply(input: object): Promise<void> };
  trimMessages(messages: Message[], options: object): Promise<Message[]>;
  summarizationMiddleware(options: object): {
    beforeModel(state: object, runtime: object): Promise<{ messages: Message[] } | undefined>;
  };
}

type Trigger = { readonly tokens: number };
type Shorten = Framework<Message>['shorten'];

function tokenCounter(messages: readonly Message[]): number {
  return messages.reduce((sum, { content }) => sum + Math.ceil(content.length / TOKEN.length), 0);
}

function callIds({ message }: Entry, role: number): string[] {
  return message.parts.filter((part) => part.role === role).map(({ callId }) => callId);
}

function messageOf(langChain: LangChain, entry: Entry): Message {
  const fields = { id: entry.key, content: TOKEN.repeat(entry.tokens) };
  if (entry.message.roleKind === RoleKind.assistant) {
    const calls = callIds(entry, PartRole.call).map((id) => ({ id, name: 'tool', args: {} }));
    return new langChain.AIMessage({ ...fields, tool_calls: calls });
  }
  const [answered] = callIds(entry, PartRole.result);
  if (answered === undefined) return new langChain.HumanMessage(fields);
  return new langChain.ToolMessage({ ...fields, tool_call_id: answered });
}

function shownOf(message: Message, log: readonly Entry[]): Shown {
  const entry = log[Number(message.id)];
  const tokens = tokenCounter([message]);
  if (entry?.tokens === tokens) return entry;
  return { key: `${message.id} ${message.tool_call_id}`, tokens, text: '' };
}

function triggerAt({ conversation, budget, kept }: Setting, share: number): Trigger {
  const tokens = Math.floor(kept + (budget - kept) * share) - tokensOf(conversation.opening);
  return { tokens: Math.max(1, tokens) };
}

function trimming(langChain: LangChain, setting: Setting): Shorten {
  const room = setting.budget - tokensOf(setting.conversation.opening);
  const maxTokens = Math.min(room, leastLimit(setting, tokensOf));
  const options = { strategy: 'last', maxTokens, tokenCounter };
  return async (history) => ({ history: await langChain.trimMessages(history, options) });
}

/** The application trims only above a trigger, and stores the result. */
function trimmingSeldom(langChain: LangChain, trigger: Trigger): Shorten {
  return async (history, least) => {
    if (tokenCounter(history) <= trigger.tokens) return { history };
    const options = { strategy: 'last', maxTokens: tokensOf(least), tokenCounter };
    return { history: await langChain.trimMessages(history, options) };
  };
}

function summarising(langChain: LangChain, trigger: Trigger): Shorten {
  const prompts: string[] = [];
  const model = {
    invoke(prompt: string) {
      prompts.push(prompt);
      return Promise.resolve(new langChain.AIMessage({ content: TOKEN.repeat(SUMMARY_TOKENS) }));
    },
  };
  const middleware = langChain.summarizationMiddleware({ model, trigger });
  return async (history, least) => {
    const context = { tokenCounter, keep: { messages: Math.max(1, least.length) } };
    const update = await middleware.beforeModel({ messages: history }, { context });
    if (update === undefined) return { history };
    const text = prompts.pop();
    const extra = text === undefined ? 0 : summaryCost(text);
    // The first message is the order to remove all earlier ones.
    return { history: update.messages.slice(1), extra };
  };
}

/** The edit that contextEditingMiddleware applies. The middleware accepts no token counter. */
function editing(langChain: LangChain, trigger: Trigger): Shorten {
  return async (history, least) => {
    const results = least.filter((entry) => callIds(entry, PartRole.result).length > 0);
    const edit = new langChain.ClearToolUsesEdit({ trigger, keep: { messages: results.length } });
    await edit.apply({ messages: history, countTokens: tokenCounter });
    return { history };
  };
}

export async function langChainSubjects(): Promise<Subject[]> {
  const langChain = await loadPackage<LangChain>('langchain');
  const subject = (name: string, start: (setting: Setting) => Shorten): Subject => ({
    name: `LangChain, ${name}`,
    calls: (setting) =>
      play(setting, {
        messageOf: (entry) => messageOf(langChain, entry),
        shown: (message) => shownOf(message, setting.conversation.log),
        shorten: start(setting),
      }),
  });
  const tuned = (name: string, start: typeof editing): Subject[] =>
    TRIGGERS.map((share) =>
      subject(`${name}, best trigger`, (setting) => start(langChain, triggerAt(setting, share))),
    );
  return [
    ...tuned('`trimMessages`', trimmingSeldom),
    ...tuned('summaries', summarising),
    ...tuned('context editing', editing),
    subject('`trimMessages` at each call', (setting) => trimming(langChain, setting)),
  ];
}
