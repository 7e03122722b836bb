/** A session of the OpenAI Agents SDK. Loads `@openai/agents` only to compact. */
import type {
  AgentInputItem, Model, ModelProvider, OpenAIResponsesCompactionArgs, OpenAIResponsesCompactionAwareSession, OpenAIResponsesCompactionResult, OpenAIResponsesCompactionSessionOptions,
  RunContext, SessionHistoryTransactionArgs, SessionHistoryTransactionAwareSession,
} from '@openai/agents';
import type { Context } from './client/context.ts';
import { contextOf, isWhole, usesWindow, type ConversationByContext, type ConversationById } from './adapters/conversation.ts';
import { hasCode, isRace } from './client/errors.ts';
import { ifExists, LAYOUT, layoutOf, readHistory, retryRaces, sortedJson, textOf, type HistoryMessage, type Item, type ItemPart } from './adapters/history.ts';
import { RunBill, type Names } from './adapters/openai-agents/run-bill.ts';
import { saveRest } from './adapters/oversize.ts';
import { recalledText } from './client/recalled.ts';
import type { UsageOptions } from './adapters/usage.ts';
import type { Message, NewMessage, NewPart, Part } from './client/types.ts';

const TAIL_MAX = 1000;
/** Metadata field of a message that replaced a whole history: the seq at which that history began. */
const START = 'fastpaca_start';
/** A version that no context reaches. */
const NEVER = 2 ** 52;
/** Output that the window gives a call without a result. */
const UNANSWERED = 'No result was recorded for this call.';

export interface SessionOptions extends ConversationById, UsageOptions {
  /** Compacts long histories with OpenAI's `responses.compact`, by the options of OpenAIResponsesCompactionSession. */
  readonly compaction?: Omit<OpenAIResponsesCompactionSessionOptions, 'underlyingSession' | 'compactionMode'>;
}

export class FastpacaSession implements SessionHistoryTransactionAwareSession, OpenAIResponsesCompactionAwareSession {
  /** Makes the runner pass its run context to `getItems`. */
  readonly acceptsRunContext = true;
  readonly #context: Context;
  readonly #bill: RunBill | undefined;
  /** The version before the last write, to which its calls belong. */
  #version: number | undefined;
  /** The recalled passages of the last window. An application may add a history back that it has read. */
  #recalled: string | null = null;
  readonly #options: Pick<SessionOptions, 'history' | 'compaction' | keyof UsageOptions>;

  constructor(options: SessionOptions | (ConversationByContext & Pick<SessionOptions, 'compaction' | keyof UsageOptions>)) {
    this.#context = contextOf(options);
    this.#options = { ...options };
    this.#bill = options.reportUsage === false ? undefined : new RunBill(this.#context, this.#options);
  }

  /**
   * Wraps a model or a model provider, to report each call with its model, also if the run fails or is stopped.
   * For the price, `provider` is the name or base URL of who serves the calls. `model` applies if a response names none.
   */
  meter(model: Model, names?: Names): Model;
  meter(models: ModelProvider, names?: Names): ModelProvider;
  meter(target: Model | ModelProvider, names: Names = {}): Model | ModelProvider {
    if (typeof target !== 'object') throw new TypeError(`meter got ${JSON.stringify(target)}. Pass a Model or a ModelProvider.`);
    const bill = this.#bill;
    if (bill === undefined) return target;
    if (!('getModel' in target)) return bill.meter(target, names);
    return { getModel: async (model) => bill.meter(await target.getModel(model), { model, ...names }) };
  }

  async getSessionId(): Promise<string> {
    return this.#context.id;
  }

  /**
   * The history for the model: see the option `history`. With a `limit`, which may be `Infinity`, the newest stored items.
   * The runner passes `runContext` when it checks its own writes, and gets the stored items too.
   */
  async getItems(limit?: number, runContext?: unknown): Promise<AgentInputItem[]> {
    if (limit === undefined && runContext === undefined) return ifExists(() => this.#readForModel(), []);
    this.#bill?.follow((runContext as RunContext | null | undefined)?.usage);
    if (limit !== undefined && limit <= 0) return [];
    const messages = await readHistory(this.#context, isOwn, limit !== undefined && limit <= TAIL_MAX ? limit : undefined);
    return toItems(messages).slice(-(limit ?? Infinity));
  }

  async addItems(items: AgentInputItem[]): Promise<void> {
    if (this.#recalled !== null) items = items.filter((item) => recalledText(item) !== this.#recalled);
    if (items.length === 0) return;
    const written = await saveRest(items.map(fromItem), (messages) => this.#context.append(messages));
    this.#version = written.version - items.length;
  }

  /** The runner reads the model's history here. */
  async getItemsWithCompactionOwnership(runContext?: RunContext): Promise<{ items: AgentInputItem[]; ownership: object }> {
    this.#bill?.follow(runContext?.usage);
    const items = await this.getItems();
    // runCompaction guards its write with the version instead.
    return { items, ownership: {} };
  }

  /** The runner calls the method above only if this one exists too. */
  async addItemsWithCompactionOwnership(items: AgentInputItem[], _ownership?: object | null, runContext?: RunContext): Promise<void> {
    await this.addItems(items);
    this.#bill?.follow(runContext?.usage, this.#version);
  }

  async popItem(): Promise<AgentInputItem | undefined> {
    for (;;) {
      const info = await ifExists(() => this.#context.info(), null);
      const messages = await readHistory(this.#context, isOwn, 1);
      const seq = messages[0]?.seq;
      if (info === null || seq === undefined) return undefined;
      const items = toItems(messages);
      const item = items.pop();
      try {
        // A message of another framework may hold several items, and the others stay.
        await (items.length === 0 ? this.#context.remove(seq) : this.#context.rewind(seq - 1, items.map(fromItem), { if_version: info.version }));
        if (item !== undefined) return item;
      } catch (error) {
        // Another run was faster.
        if (!hasCode(error, 'message_not_found') && !isRace(error)) throw error;
      }
    }
  }

  async clearSession(): Promise<void> {
    await ifExists(async () => void (await this.#context.rewind(0)), undefined);
  }

  /** The runner sends the model only what follows the newest compaction item, so nothing has to be removed. */
  async replaceHistoryWithCompaction(items: AgentInputItem[]): Promise<void> {
    await this.addItems(items);
  }

  /** Called by the runner after each turn. Stores nothing if another run writes meanwhile. */
  async runCompaction(args?: OpenAIResponsesCompactionArgs, runContext?: RunContext): Promise<OpenAIResponsesCompactionResult | null> {
    const { compaction } = this.#options;
    this.#bill?.follow(runContext?.usage);
    if (compaction === undefined) return null;
    const { MemorySession, OpenAIResponsesCompactionSession } = await import('@openai/agents');
    const info = await ifExists(() => this.#context.info(), null);
    const items = await this.getItems(Infinity);
    // OpenAI's session clears its history before it stores the new one, so it works on a copy.
    const copy = new MemorySession({ initialItems: items.slice(Math.max(0, items.findLastIndex(isCompaction))) });
    const result = await new OpenAIResponsesCompactionSession({ ...compaction, underlyingSession: copy }).runCompaction({ ...args, compactionMode: 'input' });
    if (result !== null) this.#bill?.send({ usage: result.usage, model: compaction.model, provider: compaction.client?.baseURL });
    const compacted = result === null ? undefined : (await copy.getItems()).findLast(isCompaction);
    try {
      if (compacted !== undefined) await this.#context.append(fromItem(compacted), { if_version: info?.version });
    } catch (error) {
      if (!isRace(error)) throw error;
    }
    return result;
  }

  /** Called by the runner when a guardrail blocks an output. Can be repeated with the same `operationId`, until the session is emptied. */
  async applyHistoryTransaction(args: SessionHistoryTransactionArgs, runContext?: RunContext): Promise<void> {
    this.#bill?.follow(runContext?.usage);
    await retryRaces(() => this.#apply(args));
  }

  async #apply({ operationId, transaction }: SessionHistoryTransactionArgs): Promise<void> {
    const { version, last_seq } = await ifExists<{ version: number; last_seq: number }>(() => this.#context.info(), { version: 0, last_seq: 0 });
    // Keys outlive `clearSession`, so they name the history that they belong to.
    const start = last_seq === 0 ? 1 : ((await historyStart(this.#context)) ?? last_seq + 1);
    const options = { idempotency_key: start === 1 ? operationId : `${operationId}@${start}` };
    if (transaction.type === 'append_items') {
      if (transaction.items.length > 0) await saveRest(transaction.items.map(fromItem), (messages) => this.#context.append(messages, options));
      return;
    }
    const { expectedSuffix, replacement } = transaction;
    const messages = await readHistory(this.#context, isOwn, expectedSuffix.length < TAIL_MAX ? expectedSuffix.length + 1 : undefined);
    const kept = messages.length - expectedSuffix.length;
    const isExpected = kept >= 0 && sortedJson(toItems(messages.slice(kept))) === sortedJson(expectedSuffix);
    const added = replacement.map(fromItem).map((message, i) => (kept + i === 0 ? { ...message, metadata: { ...message.metadata, [START]: start } } : message));
    try {
      // The store looks for the key before it compares the version.
      await saveRest(added, (rest) => this.#context.rewind(messages[kept - 1]?.seq ?? 0, rest, { ...options, if_version: isExpected ? version : NEVER }));
    } catch (error) {
      // Other conflicts are races: a summary raises the version, and leaves the items as they were.
      if (isRace(error) && !isExpected) throw new Error(`The last items of session ${this.#context.id} are no longer those that the run has stored. Start a new run from the session.`, { cause: error });
      const isRepeated = hasCode(error, 'idempotency_conflict') && sortedJson(await this.getItems(Infinity)).includes(sortedJson(replacement).slice(1, -1));
      if (!isRepeated) throw error;
    }
  }

  /** A window with all of the session's own items, and no others, is read as stored. Any other needs the server's repairs. */
  async #readForModel(): Promise<AgentInputItem[]> {
    const context = this.#context;
    const { history } = this.#options;
    const isWindow = await usesWindow(context, history);
    if (isWindow && (history === undefined || !isWhole(await context.explain()))) return this.#readWindow();
    const messages = await readHistory(context, isOwn);
    if (!isWindow) return toItems(messages);
    const items = toItems(messages);
    return messages.every(isOwn) && !hasLateResult(items) ? items.map(withHostedOutput) : this.#readWindow();
  }

  async #readWindow(): Promise<AgentInputItem[]> {
    const { instructions, input } = await this.#context.window({ for: 'openai-responses' });
    const system = instructions === undefined ? [] : [{ role: 'system', content: instructions }];
    // An item that a dialect has joined with its question is followed by no question.
    const passages = input.findLast((item, i) => recalledText(item) !== null && input[i + 1]?.['role'] === 'user');
    this.#recalled = recalledText(passages ?? {});
    return withToolNames([...system, ...reopenCalls(input).map(fromWindow)] as AgentInputItem[]);
  }
}

/** The first seq since the session was last empty; undefined while it is. */
async function historyStart(context: Context): Promise<number | undefined> {
  const { value: first } = await context.messages({ limit: 1, attachments: 'links' }).next();
  return first === undefined ? undefined : Number(first.metadata[START] ?? first.seq);
}

/** Chat Completions refuses a message between a call and its result. The window moves the result to its call. */
function hasLateResult(items: readonly AgentInputItem[]): boolean {
  const sinceMessage = new Set<string>();
  for (const item of items) {
    if ('role' in item) sinceMessage.clear();
    else if (item.type === 'function_call') sinceMessage.add(item.callId);
    else if (item.type === 'function_call_result' && !sinceMessage.has(item.callId)) return true;
  }
  return false;
}

const isCompaction = ({ type }: AgentInputItem): boolean => type === 'compaction';

/** Each item is one message: its content, or the item itself as the only part. */
function fromItem(item: AgentInputItem): NewMessage {
  if (!('role' in item) || !('content' in item)) {
    return { role: /(result|output)$/.test(item.type ?? '') ? 'tool' : 'assistant', parts: [item as NewPart], metadata: { [LAYOUT]: { openai_agents: null } } };
  }
  const { role, content, ...rest } = item;
  return { role, content: content as string | NewPart[], metadata: { [LAYOUT]: { openai_agents: rest } } };
}

function isOwn(message: Message): boolean {
  return layoutOf(message)['openai_agents'] !== undefined;
}

function toItems(messages: readonly HistoryMessage[]): AgentInputItem[] {
  return withToolNames(messages.flatMap((message) => message.items?.map(fromOpenAi) ?? [toItem(message)]));
}

function withToolNames(items: readonly AgentInputItem[]): AgentInputItem[] {
  const names = new Map(items.flatMap((item) => (item.type === 'function_call' ? [[item.callId, item.name]] : [])));
  return items.map((item) => (item.type === 'function_call_result' && item.name === '' ? { ...item, name: names.get(item.callId) ?? '' } : item));
}

/** The SDK keeps a generated image and the output of an MCP call in `output`, but sends the model only `providerData`. */
function withHostedOutput(item: AgentInputItem): AgentInputItem {
  if (item.type !== 'hosted_tool_call' || item.output === undefined) return item;
  return { ...item, providerData: { ...item.providerData, [item.name === 'mcp_call' ? 'output' : 'result']: item.output } };
}

function toItem(message: Message): AgentInputItem {
  const { role, parts } = message;
  const [part] = parts;
  const rest = layoutOf(message)['openai_agents'];
  return (rest === null ? part : { ...rest, role, content: part?.type === 'text' && parts.length === 1 ? part['text'] : parts }) as AgentInputItem;
}

/** Results lack the name of their tool. */
function fromOpenAi(item: Item): AgentInputItem {
  switch (item.type) {
    case 'function_call':
      return { type: item.type, callId: item.call_id, name: item.name, arguments: item.arguments, status: 'completed' };
    case 'function_call_output':
      return { type: 'function_call_result', callId: item.call_id, name: '', status: item.status, output: typeof item.output === 'string' ? item.output : item.output.map(toContent) };
    case 'message': {
      const { role, content } = item;
      if (role === 'system') return { role, content: textOf(content) };
      if (role === 'user') return { role, content: content.map(toContent) };
      return { role, status: 'completed', content: [{ type: 'output_text', text: textOf(content) }] };
    }
  }
}

function toContent(part: ItemPart): { type: 'input_text'; text: string } | { type: 'input_image'; image: string | { id: string }; detail: string } | { type: 'input_file'; file: string | { id: string } | { url: string }; filename?: string } {
  const id = 'file_id' in part && part.file_id !== undefined ? { id: part.file_id } : undefined;
  switch (part.type) {
    case 'input_image':
      return { type: part.type, image: id ?? part.image_url ?? '', detail: part.detail };
    case 'input_file':
      return { type: part.type, file: id ?? part.file_data ?? { url: part.file_url ?? '' }, ...(part.filename === undefined ? {} : { filename: part.filename }) };
    default:
      return { type: 'input_text', text: part.text };
  }
}

/**
 * A later input may answer the calls of an interrupted run, so the outputs that the window made for them are removed. Otherwise the
 * runner drops these calls with their reasoning, without which OpenAI refuses the ids of parallel calls.
 */
function reopenCalls(items: readonly Part[]): readonly Part[] {
  const answered = new Set<unknown>();
  let isOpen = false;
  let step: unknown[] = [];
  for (const [i, item] of items.entries()) {
    if (!item.type.endsWith('_output')) continue;
    if (item['output'] === UNANSWERED) isOpen = true;
    else step.push(item['call_id']);
    if (items[i + 1]?.type.endsWith('_output')) continue;
    if (isOpen) for (const id of step) answered.add(id);
    [isOpen, step] = [false, []];
  }
  return items.filter(({ output }) => output !== UNANSWERED).map((item) => (item.type === 'function_call' && answered.has(item['call_id']) ? { ...item, id: undefined } : item));
}

/** A Responses item in the layout of the SDK, whose model sends `providerData` as further fields. A run can pause only if its items fit the SDK's schema. */
function fromWindow(item: Part): object {
  const { type, id, status, call_id: callId, caller, ...fields } = item;
  const head = { type, id, status, callId, caller: camelCased(caller ?? undefined) };
  const done = { ...head, status: status ?? 'completed' };
  const { output, ...providerData } = fields;
  switch (type) {
    case 'message':
      return { type, id, status: fields['role'] === 'assistant' ? done.status : status, ...messageFields(fields) };
    case 'reasoning': {
      const { summary, ...rest } = item;
      // The SDK's model for Chat Completions reads only `rawContent`.
      const plain = (rest['content'] as Part[] | undefined)?.length ? { rawContent: rest['content'] } : {};
      return { type, id, content: (summary as ItemPart[]).map(toContent), ...plain, providerData: rest };
    }
    case 'function_call': {
      const { name, namespace, arguments: input, ...rest } = fields;
      return { ...head, name, namespace, arguments: input, providerData: rest };
    }
    case 'function_call_output':
      return { ...done, type: 'function_call_result', name: '', output: Array.isArray(output) ? output.map(toContent) : output, providerData };
    case 'computer_call_output':
      return { ...head, type: 'computer_call_result', output: { type: 'computer_screenshot', data: (output as Part)['image_url'] }, providerData };
    case 'program_output':
      return { ...done, output: fields['result'] };
    default:
      if (/^(shell|apply_patch)_call/.test(type)) return { ...(type.startsWith('shell') ? head : done), ...(camelCased(item) as object), providerData };
      if (/^(compaction|computer_call|program|tool_search_\w+)$/.test(type)) return { ...(type === 'computer_call' ? done : head), ...fields, providerData: item };
      if (/^(mcp|web_search|file_search|code_interpreter|image_generation)_/.test(type)) return { ...head, type: 'hosted_tool_call', name: type, providerData: item };
      return { type: 'unknown', id, providerData: item };
  }
}

function messageFields({ role, content, ...providerData }: Record<string, unknown>): object {
  // The SDK has no role `developer`.
  if (role !== 'assistant') return { role: role === 'user' ? role : 'system', content: Array.isArray(content) ? content.map(toContent) : content };
  const parts = Array.isArray(content) ? (content as Part[]) : [{ type: 'output_text', text: content }];
  return { role, providerData, content: parts.map(({ type, text, refusal, ...rest }: Part) => ({ type, ...(type === 'refusal' ? { refusal } : { text }), providerData: rest })) };
}

/** Without nulls, which the schema allows only for an exit code. */
function camelCased(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(camelCased);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).filter(([name, inner]) => inner !== null || name === 'exit_code').map(([name, inner]) => [name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()), camelCased(inner)]));
}
