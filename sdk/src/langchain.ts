/** A message history of LangChain. */
import { BaseListChatMessageHistory } from '@langchain/core/chat_history';
import { AIMessage, HumanMessage, mapStoredMessageToChatMessage, SystemMessage, ToolMessage, type BaseMessage, type StoredMessage } from '@langchain/core/messages';
import type { Context } from './client/context.ts';
import { contextOf, usesWindow, type ConversationByContext, type ConversationById, type HistoryOptions } from './adapters/conversation.ts';
import { ifExists, readHistory, textOf, type ItemPart } from './adapters/history.ts';
import { fromStored, isFromLangChain, toStored } from './adapters/langchain/langchain-messages.ts';
import { readWindowHistory, type WindowEntry } from './adapters/window-history.ts';
import { saveRest } from './adapters/oversize.ts';

export class FastpacaChatMessageHistory extends BaseListChatMessageHistory {
  lc_namespace = ['fastpaca', 'client'];
  readonly #context: Context;
  readonly #history: HistoryOptions['history'];

  constructor(options: ConversationById | ConversationByContext) {
    super();
    this.#context = contextOf(options);
    this.#history = options.history;
  }

  /** The history for the model: see the option `history`. */
  async getMessages(): Promise<BaseMessage[]> {
    const read = (await usesWindow(this.#context, this.#history)) ? readWindowHistory : readHistory;
    return toMessages(await read(this.#context, isFromLangChain));
  }

  async addMessage(message: BaseMessage): Promise<void> {
    await this.addMessages([message]);
  }

  override async addMessages(messages: BaseMessage[]): Promise<void> {
    if (messages.length > 0) await saveRest(messages.map((message) => fromStored(message.toDict())), (stored) => this.#context.append(stored));
  }

  override async clear(): Promise<void> {
    await ifExists(async () => void (await this.#context.rewind(0)), undefined);
  }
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
      else if (item.role !== 'assistant') add(item.role === 'system' ? new SystemMessage(textOf(item.content)) : new HumanMessage({ content: toContent(item.content) }));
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
