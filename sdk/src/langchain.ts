/** A message history of LangChain. */
import { BaseListChatMessageHistory } from '@langchain/core/chat_history';
import { AIMessage, HumanMessage, mapStoredMessageToChatMessage, SystemMessage, ToolMessage, type BaseMessage, type StoredMessage } from '@langchain/core/messages';
import type { Context } from './client/context.ts';
import { contextOf, usesWindow, type ConversationByContext, type ConversationById, type HistoryOptions } from './adapters/conversation.ts';
import { ifExists, readHistory, readWindowHistory, textOf, type ItemPart, type WindowEntry } from './adapters/history.ts';
import { fromStored, isFromLangChain, toStored } from './adapters/langchain/langchain-messages.ts';
import { isAnswer, KnownAnswers } from './adapters/langchain/model-calls.ts';
import { usageHandler, type UsageHandler } from './adapters/langchain/usage-handler.ts';
import { Reports, type UsageOptions } from './adapters/usage.ts';
import { recalledSeqs } from './client/recalled.ts';
import { saveRest } from './adapters/oversize.ts';
import { toBase64 } from './client/blobs.ts';

const FIELDS = ['id', 'name', 'additional_kwargs', 'response_metadata', 'tool_calls', 'invalid_tool_calls', 'usage_metadata', 'artifact', 'status', 'metadata'];
/** Marks a message that was read from a history, so that no other history bills it. */
const STORED = Symbol('stored');
/** Id of a window's recalled passages. Unlike a symbol, it survives a copy. */
const RECALLED_ID = 'fastpaca-recalled';

export class FastpacaChatMessageHistory extends BaseListChatMessageHistory {
  lc_namespace = ['fastpaca', 'client'];
  readonly #context: Context;
  readonly #options: HistoryOptions & UsageOptions;
  /** An application shortens a history with `clear`, then adds the messages that it keeps. */
  readonly #known = new KnownAnswers();
  readonly #reports: Reports;

  constructor(options: (ConversationById | ConversationByContext) & UsageOptions) {
    super();
    this.#context = contextOf(options);
    this.#options = { ...options };
    this.#reports = new Reports(this.#options);
  }

  /** For the `callbacks` of a model or chain: also reports calls that are stopped or never stored. */
  usageHandler(): UsageHandler {
    return this.#options.reportUsage === false ? {} : usageHandler(this.#context, this.#known, this.#reports);
  }

  /** The history for the model: see the option `history`. */
  async getMessages(): Promise<BaseMessage[]> {
    const read = (await usesWindow(this.#context, this.#options.history)) ? readWindowHistory : readHistory;
    const messages = toMessages(await read(this.#context, isFromLangChain));
    this.#known.take(this.#context, messages.filter(isAnswer));
    return messages.map((message) => Object.defineProperty(message, STORED, { value: true }));
  }

  async addMessage(message: BaseMessage): Promise<void> {
    await this.addMessages([message]);
  }

  override async addMessages(messages: BaseMessage[]): Promise<void> {
    messages = messages.filter(({ id }) => id !== RECALLED_ID);
    if (messages.length === 0) return;
    const appended = await saveRest(messages.map((message) => fromStored(storedOf(message))), (stored) => this.#context.append(stored));
    const reports = this.#known.take(this.#context, messages.filter((message) => isAnswer(message) && !(STORED in message)));
    const first = messages.findIndex(isAnswer);
    const version = appended.messages[first]?.version;
    // Several turns at once are a copy of a history, whose calls were made elsewhere.
    const isCopy = messages.slice(first).some(({ type }) => type === 'human');
    if (version === undefined || isCopy) return;
    for (const report of reports) this.#reports.send(this.#context, { ...report, version: version - 1 });
  }

  override async clear(): Promise<void> {
    await ifExists(async () => void (await this.#context.rewind(0)), undefined);
  }
}

/** `toDict` knows only the arguments of the constructor: it lacks `contentBlocks` and later changes, and wraps objects with a field `lc`. */
function storedOf(message: BaseMessage): StoredMessage {
  const { type, data } = message.toDict();
  const { content_blocks: _blocks, ...given } = data as typeof data & { content_blocks?: unknown };
  const fields = Object.entries(message).filter(([name, value]) => FIELDS.includes(name) && value !== undefined);
  const content = typeof message.content === 'string' ? message.content : message.content.map(withBase64);
  return { type, data: { ...given, ...Object.fromEntries(fields), content } as unknown as typeof data };
}

/** A block may have the bytes of its file, which JSON lacks. */
function withBase64(block: object): object {
  return 'data' in block && block.data instanceof Uint8Array ? { ...block, data: toBase64(block.data) } : block;
}

function toMessages(stored: readonly WindowEntry[]): BaseMessage[] {
  const messages: BaseMessage[] = [];
  /** Takes the calls that follow: models want parallel calls in one message. */
  let answer: AIMessage | null = null;
  const add = <M extends BaseMessage>(message: M): M => {
    messages.push(message);
    answer = null;
    return message;
  };
  for (const message of stored) {
    if (message.items === undefined) add(mapStoredMessageToChatMessage(toStored(message) as StoredMessage));
    for (const item of message.items ?? []) {
      if (item.type === 'function_call') {
        answer ??= add(new AIMessage(''));
        answer.tool_calls?.push({ type: 'tool_call', id: item.call_id, name: item.name, args: JSON.parse(item.arguments) as Record<string, unknown> });
      } else if (item.type === 'function_call_output') add(new ToolMessage({ tool_call_id: item.call_id, status: item.status === 'completed' ? 'success' : 'error', content: toContent(item.output) }));
      else if (item.role !== 'assistant') add(item.role === 'system' ? new SystemMessage(textOf(item.content)) : new HumanMessage({ content: toContent(item.content), ...(recalledSeqs(message) && { id: RECALLED_ID }) }));
      else if (answer?.tool_calls?.length) answer.content = [answer.content, textOf(item.content)].filter((text) => text !== '').join('\n\n');
      else answer = add(new AIMessage(textOf(item.content)));
    }
  }
  return messages;
}

type Block = { type: string } & { [field: string]: unknown };

/** One text as a string, which every model takes. */
function toContent(parts: string | readonly ItemPart[]): string | Block[] {
  return typeof parts === 'string' || (parts.length === 1 && parts[0] !== undefined && 'text' in parts[0]) ? textOf(parts) : parts.map(toBlock);
}

function toBlock(part: ItemPart): Block {
  if ('text' in part) return { type: 'text', text: part.text };
  if (part.type === 'input_image' && part.image_url !== undefined) return { type: 'image_url', image_url: { url: part.image_url, detail: part.detail } };
  const kind = part.type === 'input_image' ? 'image' : 'file';
  if (part.file_id !== undefined) return { type: kind, source_type: 'id', id: part.file_id };
  const { file_data = '', file_url, filename } = part as Extract<ItemPart, { type: 'input_file' }>;
  const [, mime_type, data] = /^data:([^;]*);base64,(.*)$/s.exec(file_data) ?? [];
  return { type: kind, ...(file_url === undefined ? { source_type: 'base64', mime_type, data } : { source_type: 'url', url: file_url }), metadata: { filename: filename ?? 'file' } };
}
