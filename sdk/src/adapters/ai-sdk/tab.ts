/**
 * Keeps the `useChat` of one tab in step with the stored chat. Between requests, the stored messages
 * replace those of the tab. A question stays in the outbox until a server has taken or refused it.
 */
import type { AbstractChat, ChatRequestOptions, UIMessage } from 'ai';
import type { ConversationState, LiveConversation } from '../browser/live-conversation.ts';
import { Outbox } from '../browser/outbox.ts';
import { withItems } from '../history.ts';
import { pause } from '../../client/transport.ts';
import { callsOf, isOwn, toShown } from './messages.ts';
import { fetchWatched } from './silence.ts';

/** Least time between two requests that the user did not make. */
const RETRY_MS = 1000;
/** Then the question is handed back. */
const RESENDS_MAX = 10;

export interface Question {
  readonly message: UIMessage;
  /** Id of the question that it replaces. */
  readonly edited: string | undefined;
  readonly body: object;
}

/** The newest values of the hook. */
export interface TabHost {
  readonly chat: Pick<AbstractChat<UIMessage>, 'sendMessage' | 'resumeStream' | 'stop'> & {
    readonly setMessages: (change: (messages: UIMessage[]) => UIMessage[]) => void;
  };
  readonly conversation: ConversationState & { readonly retry: () => void };
  readonly fetch: typeof fetch;
  readonly onRefused: ((error: Error, question: UIMessage | undefined) => void) | undefined;
}

export class ChatTab {
  readonly outbox: Outbox<Question>;
  isLoaded = false;
  readonly #host: () => TabHost;
  readonly #onChange: () => void;
  #step = new AbortController();
  /** The newest request for an answer. */
  #post: { readonly response: Promise<Response>; isPending: boolean } | null = null;
  /** Calls of `request` that have not ended. */
  #requests = 0;
  /** Also true for requests that `useChat` makes by itself, after a tool result. */
  #isSending = false;
  #isResuming = false;
  /** The tab may have seen writes that its copy of the conversation still lacks. */
  #isBehind = false;
  #resends = 0;
  #retryAt = 0;

  /** `onChange` must lead to a new call of `sync`. */
  constructor(key: string, host: () => TabHost, onChange: () => void) {
    this.outbox = new Outbox(key);
    this.#host = host;
    this.#onChange = onChange;
  }

  /** Runs a request of the chat. A resumed answer is left first, and resumed again afterwards. */
  async request(run: () => Promise<void>): Promise<void> {
    this.#requests++;
    this.#interrupt();
    try {
      if (this.#isResuming) await this.#host().chat.stop();
      await run();
    } finally {
      this.#requests--;
      this.#onChange();
    }
  }

  ask(question: Question, options?: ChatRequestOptions): Promise<void> {
    this.outbox.value = question;
    this.#resends = 0;
    this.#onChange();
    return this.#send(question, options);
  }

  /** The `fetch` of the chat's transport. */
  readonly fetch: typeof fetch = async (url, request = {}) => {
    const { fetch, conversation: before } = this.#host();
    const isAnswered = (): boolean => {
      const { drafts, messages } = this.#host().conversation;
      const [last, old] = [messages.at(-1), request.body ? before.messages.at(-1) : undefined];
      const isNew = last?.seq !== old?.seq || last?.edited_at !== old?.edited_at;
      return isNew && drafts.length === 0 && last?.role === 'assistant';
    };
    // The connection to the store has probably been lost too.
    const watch = { attempt: this.#resends + 1, isAnswered, onLost: before.retry };
    const send = () => fetchWatched((watched) => fetch(url, watched), request, watch);
    if (request.method !== 'POST') return send();
    const question = this.outbox.value;
    this.#isSending = true;
    this.#interrupt();
    const post = { response: send(), isPending: true };
    this.#post = post;
    const response = await post.response.finally(() => (post.isPending = false));
    if (response.status === 408 || response.status >= 429) return response;
    if (!response.ok) {
      this.#host().onRefused?.(new Error(await response.clone().text()), question?.message);
    }
    if (this.outbox.value === question) this.outbox.value = null;
    return response;
  };

  /** A stop that overtakes its question has no effect, so it is repeated once the answer has begun. */
  async stop(sendStop: () => Promise<void>): Promise<void> {
    const post = this.#post;
    if (post === null || !post.isPending) return sendStop();
    await sendStop();
    const response = await post.response.catch(() => null);
    if (response === null || !response.ok) return;
    // A stop ends all answers of the chat, so it is not repeated after a later question.
    if (this.#post === post) await sendStop();
  }

  /** `useChat` has ended a request, in whatever way. */
  finish(): void {
    this.#isSending = false;
    this.#onChange();
  }

  /** Brings an idle chat up to date. Returns a function that cancels it. */
  sync(conversation: LiveConversation): () => void {
    const step = (this.#step = new AbortController());
    const attempt = async (): Promise<void> => {
      while (this.#requests === 0 && !this.#isSending && !step.signal.aborted) {
        try {
          return await this.#sync(conversation, step.signal);
        } catch {
          // The conversation's own status reports a store that cannot be read.
          await pause(RETRY_MS, step.signal).catch(() => undefined);
        }
      }
    };
    void attempt();
    return () => step.abort();
  }

  async #sync(conversation: LiveConversation, signal: AbortSignal): Promise<void> {
    // The store would refuse further reads too.
    if (conversation.snapshot.status === 'failed') return;
    const question = this.outbox.value;
    const wait = () => pause(this.#retryAt - performance.now(), signal);
    if (question !== null) await wait();
    if (this.#isBehind) await conversation.catchUp(signal);
    const stored = await messagesOf(conversation);
    signal.throwIfAborted();
    this.#isBehind = false;
    this.#host().chat.setMessages((shown) => withLocalResults(stored, shown));
    if (!this.isLoaded) {
      this.isLoaded = true;
      this.#onChange();
    }
    if (question !== null) return this.#resend(question, stored);
    if (conversation.snapshot.drafts.length === 0) return;
    await wait();
    // The application's server relays the answer, because it also saves that of a dead writer.
    await this.request(async () => {
      this.#isResuming = true;
      await this.#host()
        .chat.resumeStream()
        .finally(() => (this.#isResuming = false));
    });
  }

  async #resend(question: Question, stored: readonly UIMessage[]): Promise<void> {
    const has = (id: string | undefined): boolean => stored.some((each) => each.id === id);
    if (!has(question.message.id)) {
      const edited = has(question.edited) ? question.edited : undefined;
      if (this.#resends++ < RESENDS_MAX) return this.#send({ ...question, edited });
      const error = new Error('The question did not reach the server. Send it again later.');
      this.#host().onRefused?.(error, question.message);
    }
    this.outbox.value = null;
    this.#onChange();
  }

  #send({ message, edited, body }: Question, options?: ChatRequestOptions): Promise<void> {
    const sent = edited === undefined ? message : { ...message, messageId: edited };
    return this.request(() => this.#host().chat.sendMessage(sent, { ...options, body }));
  }

  #interrupt(): void {
    this.#step.abort();
    this.#isBehind = true;
    this.#retryAt = performance.now() + RETRY_MS;
  }
}

/** As `loadChat` with `pendingCalls` returns them. */
async function messagesOf({ context, snapshot }: LiveConversation): Promise<UIMessage[]> {
  // toChat writes results of other layouts into the parts of their calls.
  const { messages } = snapshot;
  const stored = messages.every(isOwn) ? messages : structuredClone(messages);
  return toShown(await withItems(context, stored, isOwn), true);
}

/** Keeps the tool results and approvals that the tab has not sent yet. */
function withLocalResults(stored: UIMessage[], shown: readonly UIMessage[]): UIMessage[] {
  const last = stored.at(-1);
  const local = shown.find(({ id }) => id === last?.id);
  if (last === undefined || local === undefined) return stored;
  const isOpen = (state: string): boolean => /^(input-|approval-requested)/.test(state);
  const parts = last.parts.map((part) => {
    if (!('toolCallId' in part) || !isOpen(part.state)) return part;
    const same = callsOf(local).find(({ toolCallId }) => toolCallId === part.toolCallId);
    return same === undefined || isOpen(same.state) ? part : same;
  });
  return stored.with(-1, { ...last, parts });
}
