/** Chats of the AI SDK: saved by message ids, and resumed after a reload. Imports only types of `ai`. */
import type { DynamicToolUIPart, UIMessage } from 'ai';
import { createClient, type Client } from './client.ts';
import { ifExists, LAYOUT, readHistory, textOf, type HistoryMessage, type Item, type ItemPart } from './history.ts';
import type { DraftOptions, Message, NewMessage } from './types.ts';

/** As the AI SDK's own streams. */
const HEADERS = { 'content-type': 'text/event-stream', 'cache-control': 'no-cache', 'x-accel-buffering': 'no', 'x-vercel-ai-ui-message-stream': 'v1' };

export interface ChatStream {
  /** Aborted by `stop`. Pass it to `streamText` as `abortSignal`. */
  readonly signal: AbortSignal;
  /** Pass it to `createUIMessageStreamResponse`. */
  readonly consumeSseStream: (options: { readonly stream: ReadableStream<string> }) => Promise<void>;
}

export interface ChatStore<M extends UIMessage = UIMessage> {
  /** The messages of a chat; none if it is new. */
  loadChat(id: string): Promise<M[]>;
  /** Makes `messages` those of the chat. Writes only what changed: new, edited and regenerated messages. */
  saveChat(chat: { readonly chatId: string; readonly messages: readonly M[] }): Promise<void>;
  /** Stores the answer that is being written, so that `resume` finds it. */
  streamFor(id: string, options?: DraftOptions): ChatStream;
  /** The answer of the endpoint from which `useChat({ resume: true })` resumes. */
  resume(id: string): Promise<Response>;
  /** Ends the answer that is being written, on whatever server that is. */
  stop(id: string): Promise<void>;
}

export function createChatStore<M extends UIMessage = UIMessage>(client: Client = createClient()): ChatStore<M> {
  return {
    async loadChat(id) {
      return toChat(await readHistory(client.context(id), isOwn)).map(({ message }) => message as M);
    },

    async saveChat({ chatId, messages }) {
      const chat = client.context(chatId);
      const stored = toChat(await readHistory(chat, isOwn));
      // A message that stands for several is replaced with all that follow.
      const differs = stored.findIndex(({ message, isJoined }, i) => message.id !== messages[i]?.id || (isJoined && jsonOf(message) !== jsonOf(messages[i])));
      const kept = differs === -1 ? stored.length : differs;
      for (const [i, { seq, message: old }] of stored.slice(0, kept).entries()) {
        const message = messages[i];
        if (message !== undefined && jsonOf(old) !== jsonOf(message)) await chat.replace(seq, fromUi(message));
      }
      const rest = messages.slice(kept).map(fromUi);
      if (stored[kept] !== undefined) await chat.rewind(kept === 0 ? 0 : stored[kept].seq - 1, rest);
      // Another save of the same chat may have been faster.
      else if (rest.length > 0) await chat.append(rest, { upsert: true });
    },

    streamFor(id, options) {
      const chat = client.context(id);
      const draft = chat.draft(undefined, options);
      const write = async (stream: ReadableStream<string>): Promise<void> => {
        // A draft needs its context, and this may be the first message.
        await chat.update({});
        await draft.open();
        for await (const chunk of chunksOf(stream)) await draft.add(chunk);
        // The AI SDK ends the stream after `onEnd`, which has saved the message.
        await draft.delete();
      };
      return {
        signal: draft.signal,
        // The AI SDK does not wait for it. Without a draft the answer goes on; it only cannot be resumed.
        consumeSseStream: ({ stream }) => write(stream).catch(() => stream.cancel().catch(() => undefined)),
      };
    },

    async resume(id) {
      const chunks = client.context(id).draft('latest').stream();
      const first = await ifExists(() => chunks.next(), { done: true, value: undefined });
      if (first.done === true) return new Response(null, { status: 204 });
      const encoder = new TextEncoder();
      const event = (data: string): Uint8Array => encoder.encode(`data: ${data}\n\n`);
      const body = new ReadableStream<Uint8Array>({
        start: (controller) => controller.enqueue(event(JSON.stringify(first.value))),
        async pull(controller) {
          const { done, value } = await chunks.next();
          controller.enqueue(event(done === true ? '[DONE]' : JSON.stringify(value)));
          if (done === true) controller.close();
        },
        cancel: async () => void (await chunks.return()),
      });
      return new Response(body, { headers: HEADERS });
    },

    stop: (id) => ifExists(() => client.context(id).draft('latest').stop(), undefined),
  };
}

/** String field that parts of the AI SDK have, by type. Other frameworks have parts of the same types. */
const FIELDS: Readonly<Record<string, string>> = {
  text: 'text', reasoning: 'text', file: 'url', 'reasoning-file': 'url', custom: 'kind', 'source-url': 'url', 'source-document': 'title', 'step-start': 'type', 'steering-message': 'id',
};

function isOwn({ role, parts, metadata }: Message): boolean {
  const isPart = (part: Message['parts'][number]): boolean => part.type !== undefined && typeof part[FIELDS[part.type] ?? (part.type.startsWith('data-') ? 'type' : 'state')] === 'string';
  return ['system', 'user', 'assistant'].includes(role) && metadata[LAYOUT] === undefined && parts.every(isPart);
}

interface ChatEntry {
  readonly message: UIMessage;
  /** The first stored message that it stands for. */
  readonly seq: number;
  /** It stands for several. */
  isJoined: boolean;
}

function toChat(stored: readonly HistoryMessage[]): readonly ChatEntry[] {
  const chat = new Chat();
  for (const message of stored) chat.add(message);
  return chat.entries;
}

/** Stored messages as those of a chat. Answers, calls and results in other layouts are one message, as the AI SDK has them. */
class Chat {
  readonly entries: ChatEntry[] = [];
  readonly #calls = new Map<string, { readonly entry: ChatEntry; readonly part: DynamicToolUIPart }>();
  /** The last entry, if more can join it. */
  #answer: ChatEntry | null = null;
  #isAnswered = false;

  add(message: HistoryMessage): void {
    const { role, parts, metadata, items } = message;
    if (items === undefined) this.#begin(message, { role, parts, ...(Object.keys(metadata).length === 0 ? {} : { metadata }) } as UIMessage);
    for (const item of items ?? []) this.#addItem(message, item);
  }

  #begin({ id, seq }: Message, { role, parts, ...rest }: Omit<UIMessage, 'id'>): ChatEntry {
    const entry = { message: { id: id ?? `seq-${seq}`, role, parts, ...rest }, seq, isJoined: false };
    this.entries.push(entry);
    for (const part of parts) if ('toolCallId' in part) this.#calls.set(part.toolCallId, { entry, part: part as DynamicToolUIPart });
    this.#answer = null;
    this.#isAnswered = false;
    return entry;
  }

  #addItem(message: Message, item: Item): void {
    if (item.type === 'function_call_output') this.#addOutput(message, item);
    else if (item.type === 'function_call') {
      const part: DynamicToolUIPart = { type: 'dynamic-tool', toolName: item.name, toolCallId: item.call_id, state: 'input-available', input: JSON.parse(item.arguments) };
      this.#calls.set(item.call_id, { entry: this.#addAnswer(message, [part]), part });
    } else if (item.role === 'assistant') this.#addAnswer(message, item.content.map(toPart));
    else this.#begin(message, { role: item.role, parts: item.content.map(toPart) });
  }

  #addAnswer(message: Message, parts: UIMessage['parts']): ChatEntry {
    const entry = this.#answer ?? this.#begin(message, { role: 'assistant', parts: [] });
    this.#answer = entry;
    // A result ends its step.
    entry.message.parts.push(...(this.#isAnswered ? [{ type: 'step-start' } as const] : []), ...parts);
    entry.isJoined ||= entry.seq !== message.seq;
    this.#isAnswered = false;
    return entry;
  }

  #addOutput({ seq }: Message, { call_id, output, status }: Extract<Item, { type: 'function_call_output' }>): void {
    const { part, entry } = this.#calls.get(call_id) ?? {};
    if (entry === undefined || part?.state !== 'input-available') return;
    Object.assign(part, status === 'completed' ? { state: 'output-available', output: textOf(output) } : { state: 'output-error', errorText: textOf(output) });
    entry.isJoined ||= entry.seq !== seq;
    this.#isAnswered = entry === this.#answer;
  }
}

function toPart(part: ItemPart): UIMessage['parts'][number] {
  if ('text' in part) return { type: 'text', text: part.text };
  const { image_url, file_data, file_url, filename, file_id }: { image_url?: string; file_data?: string; file_url?: string; filename?: string; file_id?: string } = part;
  const url = image_url ?? file_data ?? file_url ?? '';
  const mediaType = /^data:([^;,]+)/.exec(url)?.[1] ?? (part.type === 'input_image' ? 'image/*' : 'application/pdf');
  return { type: 'file', mediaType, url, ...(filename === undefined ? {} : { filename }), ...(file_id === undefined ? {} : { providerReference: { openai: file_id } }) };
}

function fromUi({ id, role, parts, metadata }: UIMessage): NewMessage {
  return { id, role, parts, metadata: metadata ?? {} };
}

function jsonOf({ role, parts, metadata }: UIMessage): string {
  return JSON.stringify([role, parts, metadata ?? {}]);
}

/** The JSON of server-sent events, which come one by one or in pieces. */
async function* chunksOf(stream: ReadableStream<string>): AsyncGenerator<unknown, void> {
  const reader = stream.getReader();
  for (let rest = ''; ; ) {
    const { done, value } = await reader.read();
    if (done) return reader.releaseLock();
    const lines = (rest + value).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) if (line.startsWith('data: {')) yield JSON.parse(line.slice(6));
  }
}
