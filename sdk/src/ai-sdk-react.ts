/** `useChat` of the AI SDK for a chat that `createChatStore` answers: loaded from the store, and in step with other tabs. */
import { useChat, type Chat, type UseChatHelpers } from '@ai-sdk/react';
import { convertFileListToFileUIParts, DefaultChatTransport, generateId, type UIMessage } from 'ai';
import { useEffect, useMemo, useReducer } from 'react';
import { ChatTab, type TabHost } from './adapters/ai-sdk/tab.ts';
import { useConversation, type Conversation, type LiveStore } from './react.ts';

export interface StoredChatOptions<M extends UIMessage = UIMessage> extends Omit<
  ConstructorParameters<typeof Chat<M>>[0],
  'id' | 'transport' | 'experimental_queue'
> {
  /** Your routes: POST `api`, GET `api/:id/stream` and POST `api/:id/stop`. Default: `/api/chat`. */
  readonly api?: string | undefined;
  /** Replaces the global `fetch` for these routes, for example to add a header. */
  readonly fetch?: typeof fetch | undefined;
  /** Least milliseconds between two renders of an answer. Default: 50. */
  readonly throttle?: number | undefined;
  /** The server has saved nothing, for example after a conflict. Give `question` back to the user. */
  readonly onRefused?: ((error: Error, question: M | undefined) => void) | undefined;
}

export type StoredChat<M extends UIMessage = UIMessage> = UseChatHelpers<M> & {
  /** The chat is loaded, and no question or answer is under way in this tab. */
  readonly isReady: boolean;
  /** Status of the connection to the store, and `loadOlder`. */
  readonly conversation: Conversation;
};

/** Takes the options of `useChat` and returns its values. `stop` ends the answer for all tabs. */
export function useStoredChat<M extends UIMessage = UIMessage>(
  store: LiveStore,
  id: string,
  options: StoredChatOptions<M> = {},
): StoredChat<M> {
  const {
    api = '/api/chat',
    fetch = globalThis.fetch,
    onRefused,
    throttle = 50,
    ...init
  } = options;
  const path = `${api}/${encodeURIComponent(id)}`;
  const conversation = useConversation(store, id);
  const [round, nextRound] = useReducer((count: number) => count + 1, 0);
  const { tab, host, transport } = useTab(api, path, nextRound);
  const chat = useChat<M>({
    ...init,
    id,
    transport,
    throttle,
    onFinish(event) {
      tab.finish();
      init.onFinish?.(event);
    },
  });
  useEffect(() => {
    host.current = { chat, conversation, fetch, onRefused } as unknown as TabHost;
  });

  const isIdle = chat.status === 'ready' || chat.status === 'error';
  const { status, messages, version, drafts, retry } = conversation;
  const isRead = version > 0 || ['live', 'missing', 'deleted'].includes(status);
  const hasDrafts = drafts.length > 0;
  useEffect(() => {
    const live = store.get(id);
    return isIdle && isRead && live !== undefined ? tab.sync(live) : undefined;
  }, [store, id, tab, isIdle, isRead, status, messages, hasDrafts, round]);
  // A server that died before the first chunk has left a draft, which only a new connection finds.
  useEffect(() => void (chat.status === 'error' && retry()), [chat.status, retry]);

  const bodyOf = (body?: object) => ({ ...body, seen: chat.messages.map((each) => each.id) });
  const sendStop = async (): Promise<void> => {
    const response = await fetch(`${path}/stop`, { method: 'POST' });
    if (!response.ok) throw new Error(`POST ${path}/stop answered ${response.status}.`);
  };
  return {
    ...chat,
    conversation,
    isReady: tab.isLoaded && isIdle && tab.outbox.value === null,
    async sendMessage(given, request) {
      const body = bodyOf(request?.body);
      if (given == null) return tab.request(() => chat.sendMessage(given, { ...request, body }));
      const { text, files = [], parts, messageId, ...fields } = given as NewQuestion;
      const attached = Array.isArray(files) ? files : await convertFileListToFileUIParts(files);
      const typed = text === undefined ? [] : [{ type: 'text' as const, text }];
      const message: UIMessage = {
        ...fields,
        // An edit gets a new id too, so that two tabs that edit one question keep both texts.
        id: fields.id ?? (init.generateId ?? generateId)(),
        role: fields.role ?? 'user',
        parts: parts ?? [...attached, ...typed],
      };
      if (messageId !== undefined && !body.seen.includes(messageId)) {
        throw new RangeError(`messageId is ${messageId}, which the chat does not show.`);
      }
      return tab.ask({ message, edited: messageId, body }, request);
    },
    regenerate(request) {
      const body = bodyOf(request?.body);
      return tab.request(() => chat.regenerate({ ...request, body }));
    },
    stop: () => tab.stop(sendStop),
  };
}

/** All forms that `sendMessage` takes. */
interface NewQuestion extends Partial<UIMessage> {
  readonly text?: string;
  readonly files?: Parameters<typeof convertFileListToFileUIParts>[0] | UIMessage['parts'];
  readonly messageId?: string;
}

/** Each chat has its own host, so that a late answer for one never changes the next. */
function useTab(api: string, path: string, onChange: () => void) {
  return useMemo(() => {
    const host = { current: null as TabHost | null };
    const tab = new ChatTab(`fastpaca:${path}`, () => host.current as TabHost, onChange);
    const transport = new DefaultChatTransport({
      api,
      fetch: tab.fetch,
      prepareReconnectToStreamRequest: () => ({ api: `${path}/stream` }),
    });
    return { tab, host, transport };
  }, [api, path, onChange]);
}
