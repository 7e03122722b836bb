/** The conversations that a page shows. All readers of one share its copy, token and connection. */
import { Transport } from '../../client/transport.ts';
import { LiveConversation } from './live-conversation.ts';
import { checkTokenFunction, TokenCache, type TokenAnswer } from './token-client.ts';

export interface LiveStoreOptions {
  /** Address of a node as the page reaches it, or of several. */
  readonly baseUrl: string | readonly string[];
  /** Asks your backend for a token that can read the context `id`. */
  readonly token: (id: string) => TokenAnswer | PromiseLike<TokenAnswer>;
  /** Messages that are read at first, and by each `loadOlder`. Default: 100. */
  readonly pageSize?: number | undefined;
}

/** Makes no call, so it can stand at the top of a module that a server renders too. */
export function createLiveStore(options: LiveStoreOptions): LiveStore {
  return new LiveStore(options);
}

export class LiveStore {
  readonly #create: (id: string) => LiveConversation;
  readonly #open = new Map<string, LiveConversation>();

  constructor({ baseUrl, token, pageSize = 100 }: LiveStoreOptions) {
    checkTokenFunction(token);
    if (!Number.isInteger(pageSize) || pageSize < 1) {
      throw new RangeError(`pageSize is ${pageSize}. Pass a whole number of at least 1.`);
    }
    const { urls } = new Transport({ baseUrl });
    this.#create = (id) =>
      new LiveConversation({ id, urls, pageSize, tokens: new TokenCache(() => token(id)) });
  }

  /** The copy of a conversation, while it has subscribers. */
  get(id: string): LiveConversation | undefined {
    return this.#open.get(id);
  }

  /** Follows a conversation until the returned function is called. */
  subscribe(id: string, listener: () => void): () => void {
    const conversation = this.#open.get(id) ?? this.#start(id);
    conversation.listeners.add(listener);
    return () => {
      conversation.listeners.delete(listener);
      // React unsubscribes and subscribes in one turn, in StrictMode and when a component moves.
      setTimeout(() => {
        if (conversation.listeners.size > 0 || this.#open.get(id) !== conversation) return;
        this.#open.delete(id);
        conversation.stop();
      });
    };
  }

  #start(id: string): LiveConversation {
    const conversation = this.#create(id);
    this.#open.set(id, conversation);
    void conversation.run();
    return conversation;
  }
}
