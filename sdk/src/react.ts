/** React hook that shows a conversation live. The page reads from the store itself, with a token. */
import { useCallback, useMemo, useSyncExternalStore } from 'react';
import { LOADING, type ConversationState } from './adapters/browser/live-conversation.ts';
import type { LiveStore } from './adapters/browser/live-store.ts';

export type { ConversationState, LiveDraft } from './adapters/browser/live-conversation.ts';
export {
  createLiveStore,
  type LiveStore,
  type LiveStoreOptions,
} from './adapters/browser/live-store.ts';
export { createBrowserClient, type BrowserClientOptions } from './adapters/browser/token-client.ts';

export interface Conversation extends ConversationState {
  /** Adds the previous page to `messages`, if `hasOlder`. */
  readonly loadOlder: () => void;
  /** Connects again at once, also after `failed`. */
  readonly retry: () => void;
}

/** The messages and drafts of a context, kept current. On a server or without an id it stays `loading`. */
export function useConversation(store: LiveStore, id: string | null | undefined): Conversation {
  const subscribe = useCallback(
    (listener: () => void) => (id == null ? () => undefined : store.subscribe(id, listener)),
    [store, id],
  );
  const current = useCallback(() => (id == null ? undefined : store.get(id)), [store, id]);
  const state = useSyncExternalStore(
    subscribe,
    () => current()?.snapshot ?? LOADING,
    () => LOADING,
  );
  const actions = useMemo(
    () => ({ loadOlder: () => current()?.loadOlder(), retry: () => current()?.retry() }),
    [current],
  );
  return useMemo(() => ({ ...state, ...actions }), [state, actions]);
}
