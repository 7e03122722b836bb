/** Chats of the AI SDK: answered, saved by message ids, and resumed after a reload. Loads `ai` only to build an answer. */
import type { ToolSet, UIMessage, UIMessageChunk } from 'ai';
import { answer, type AnswerOptions } from './adapters/ai-sdk/answer.ts';
import { AnswerDrafts, startWriter, type Writer } from './adapters/ai-sdk/drafts.ts';
import { readLog } from './adapters/ai-sdk/log.ts';
import { isOwn, NO_WINDOW, toShown } from './adapters/ai-sdk/messages.ts';
import { placementOf } from './adapters/ai-sdk/save-answer.ts';
import { saveList } from './adapters/ai-sdk/save-list.ts';
import { createClient, type Client } from './client/client.ts';
import type { Context } from './client/context.ts';
import { ifExists, readHistory } from './adapters/history.ts';
import type { DraftOptions, Settings } from './client/types.ts';

export type { AnswerOptions, AnswerSettings } from './adapters/ai-sdk/answer.ts';
export type { ChatRequest } from './adapters/ai-sdk/question.ts';

/** Anchor of an answer in an empty chat. No stored message has its id. */
const NO_QUESTION: UIMessage = { id: 'seq-0', role: 'user', parts: [] };

export interface ChatStream {
  /** Aborted by `stop`. Pass it to `streamText` as `abortSignal`. */
  readonly signal: AbortSignal;
  /** Pass it to `createUIMessageStreamResponse`. */
  readonly consumeSseStream: (options: { readonly stream: ReadableStream<string> }) => Promise<void>;
}

export interface ChatStoreOptions {
  /** Budget, policy and metadata of the chats that this store creates. */
  readonly settings?: Settings | ((id: string) => Settings | Promise<Settings>) | undefined;
  /** An answer has broken off when its server gives no sign of life for so long. At least 2,000; default 10,000. */
  readonly writerTimeoutMs?: number | undefined;
}

export interface ChatStore<M extends UIMessage = UIMessage> {
  /** The messages of a chat; none if it is new. Calls without a result are shown as failed; `pendingCalls` keeps those of the last message open. */
  loadChat(id: string, options?: { readonly pendingCalls?: boolean | undefined }): Promise<M[]>;
  /** Saves new, edited and regenerated messages, and keeps turns of other writers. `seen`: ids of the messages that the list was made from; only these can be removed. `tools`: for their `toModelOutput`. */
  saveChat(chat: { readonly chatId: string; readonly messages: readonly M[]; readonly seen?: readonly string[] | undefined; readonly tools?: ToolSet | undefined }): Promise<void>;
  /** Stores an answer that you stream yourself, for `resume` and `stop`. Save its question first, so that the text outlives this server. */
  streamFor(id: string, options?: DraftOptions): ChatStream;
  /** The answer of the endpoint from which `useChat({ resume: true })` resumes. */
  resume(id: string): Promise<Response>;
  /** Ends the answers that are being written, on whatever server that is. */
  stop(id: string): Promise<void>;
}

export interface AnsweringChatStore<M extends UIMessage = UIMessage> extends ChatStore<M> {
  /** Saves the question, sends the window to the model, streams the answer to `useChat` and saves it. Also takes the options of `streamText`. */
  answer<T extends ToolSet = ToolSet>(options: AnswerOptions<M, T>): Promise<Response>;
}

export function createChatStore<M extends UIMessage = UIMessage>(client: Client = createClient(), { settings, writerTimeoutMs = 10_000 }: ChatStoreOptions = {}): AnsweringChatStore<M> {
  if (!(writerTimeoutMs >= 2000)) throw new RangeError(`writerTimeoutMs is ${writerTimeoutMs}. Pass at least 2000.`);
  const settingsOf = async (id: string): Promise<Settings | undefined> => (typeof settings === 'function' ? settings(id) : settings);
  const contextOf = async (id: string): Promise<Context> => client.context(id, await settingsOf(id));
  const draftsOf = (id: string): AnswerDrafts => new AnswerDrafts(client, id, writerTimeoutMs);
  /** For each message that `loadChat` returned, its chat and the ids that came with it. */
  const loads = new WeakMap<UIMessage, { readonly id: string; readonly seen: string[] }>();
  /** For each such message, its `stateOf` when it was last loaded or saved. */
  const states = new WeakMap<UIMessage, string>();
  const stateOf = (id: string, { metadata }: UIMessage): string => JSON.stringify([id, Object.entries(metadata ?? {})]);

  return {
    async answer(options) {
      const chat = options.settings === undefined ? await contextOf(options.id) : client.context(options.id, options.settings);
      return answer(chat, draftsOf(options.id), options as unknown as AnswerOptions);
    },

    async loadChat(id, { pendingCalls = false } = {}) {
      await draftsOf(id).recoverAbandoned();
      const messages = toShown(await readHistory(client.context(id), isOwn), pendingCalls);
      const load = { id, seen: messages.map((message) => message.id) };
      for (const message of messages) loads.set(message, load);
      for (const message of messages) states.set(message, stateOf(id, message));
      return messages as M[];
    },

    async saveChat({ chatId, messages, seen, tools }) {
      const load = messages.map((message) => loads.get(message)).findLast((each) => each?.id === chatId);
      const loaded = messages.filter((each) => states.has(each)).map((each) => [each, stateOf(chatId, each)] as const);
      const untouched = new Set(loaded.filter(([each, state]) => states.get(each) === state).map(([{ id }]) => id));
      await saveList(await contextOf(chatId), messages, { seen: seen ?? load?.seen, tools, untouched });
      // The caller may change the same list again.
      for (const [each, state] of loaded) states.set(each, state);
      load?.seen.push(...messages.map(({ id }) => id).filter((id) => !load.seen.includes(id)));
    },

    streamFor(id, options) {
      const chat = client.context(id);
      const stop = new AbortController();
      const open = async (): Promise<Writer> => {
        const last = (await readLog(chat, [])).entries.at(-1)?.message;
        // A draft needs its context, and this may be the first message.
        if (last === undefined && (await ifExists(() => chat.info(), null)) === null) await chat.update((await settingsOf(id)) ?? {});
        const placement = await placementOf(last ?? NO_QUESTION, { version: NO_WINDOW });
        return startWriter(await draftsOf(id).open(placement, undefined, options));
      };
      const write = async (stream: ReadableStream<string>): Promise<void> => {
        const writer = await open();
        writer.stop.addEventListener('abort', () => stop.abort());
        // This signal ends the heartbeats too, and a draft without them would pass for a dead writer's.
        const end = () => writer.end({ type: 'finish' });
        options?.signal?.addEventListener('abort', end);
        try {
          for await (const chunk of chunksOf(stream)) await writer.add(chunk);
          // The AI SDK ends the stream after `onEnd`, which has saved the message. An application's stream may lack a last chunk.
          await end();
        } finally {
          options?.signal?.removeEventListener('abort', end);
          writer.leave();
        }
      };
      return {
        signal: stop.signal,
        // The AI SDK does not wait for it. Without a draft the answer goes on; it only cannot be resumed.
        consumeSseStream: ({ stream }) => write(stream).catch(() => stream.cancel().catch(() => undefined)),
      };
    },

    async resume(id) {
      const drafts = draftsOf(id);
      const latest = (await drafts.list()).at(-1);
      return latest === undefined ? new Response(null, { status: 204 }) : drafts.follow(latest.draft, latest.metadata.fastpaca_answer);
    },

    stop: (id) => draftsOf(id).stop(),
  };
}

/** The JSON of server-sent events, which come one by one or in pieces. */
async function* chunksOf(stream: ReadableStream<string>): AsyncGenerator<UIMessageChunk, void> {
  const reader = stream.getReader();
  for (let rest = ''; ; ) {
    const { done, value } = await reader.read();
    if (done) return reader.releaseLock();
    const lines = (rest + value).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) if (line.startsWith('data: {')) yield JSON.parse(line.slice(6));
  }
}
