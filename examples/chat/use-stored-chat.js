/** `useChat` for a stored chat: it follows other tabs, and resends a question that did not arrive. */
import { useChat } from '@ai-sdk/react';
import { DefaultChatTransport, generateId } from 'ai';
import { useEffect, useRef, useState } from 'react';

/** An idle page looks for changes so often. */
const REFRESH_MS = 1000;

export async function read(path, options) {
  const response = await fetch(path, options);
  if (!response.ok) throw new Error(await response.text());
  return response.status === 204 ? null : response.json();
}

/** `onRefused(problem, question)`: the server has saved nothing, for example after a conflict. */
export function useStoredChat(id, onRefused) {
  const path = `/api/chat/${encodeURIComponent(id)}`;
  // The question stays in the tab, also over a reload, until the server has taken or refused it.
  const unsent = () => JSON.parse(sessionStorage.getItem(path));
  const transport = new DefaultChatTransport({
    async fetch(url, request) {
      const response = await fetch(url, request);
      if (request.method !== 'POST' || response.status >= 429) return response;
      if (!response.ok) onRefused(await response.clone().text(), unsent()?.message);
      sessionStorage.removeItem(path);
      return response;
    },
  });
  const chat = useChat({ id, transport, experimental_throttle: 50 });
  const [isLoaded, setLoaded] = useState(false);
  /** Requests of the user. A list that was read before the newest one is out of date. */
  const requests = useRef(0);
  const isIdle = chat.status === 'ready' || chat.status === 'error';

  function send({ message, edited, seen }, shown) {
    const messageId = shown.some((each) => each.id === edited) ? edited : undefined;
    return chat.sendMessage({ ...message, messageId }, { body: { seen } });
  }

  useEffect(() => {
    let isCurrent = isIdle;
    async function refresh() {
      const before = requests.current;
      const stored = await read(path);
      if (!isCurrent || before !== requests.current) return;
      chat.setMessages(stored);
      setLoaded(true);
      const question = unsent();
      if (question === null) await chat.resumeStream();
      else if (stored.some((each) => each.id === question.message.id))
        sessionStorage.removeItem(path);
      else await send(question, stored);
    }
    async function repeat() {
      if (!isCurrent) return;
      await refresh().catch(() => undefined);
      setTimeout(repeat, REFRESH_MS);
    }
    setTimeout(repeat, chat.status === 'error' ? REFRESH_MS : 0);
    return () => void (isCurrent = false);
  }, [isIdle]);

  const seen = chat.messages.map((message) => message.id);
  /** Ends a resume that is under way first. */
  async function request(run) {
    requests.current++;
    await chat.stop();
    await run();
  }

  return {
    messages: chat.messages,
    isWriting: chat.status === 'streaming',
    isReady: isLoaded && isIdle && unsent() === null,
    /** An edit gets a new id, so that two tabs that edit one question keep both texts. */
    ask(text, edited) {
      const message = { id: generateId(), role: 'user', parts: [{ type: 'text', text }] };
      sessionStorage.setItem(path, JSON.stringify({ message, edited, seen }));
      return request(() => send({ message, edited, seen }, chat.messages));
    },
    regenerate: (messageId) => request(() => chat.regenerate({ messageId, body: { seen } })),
    stop: () => read(`${path}/stop`, { method: 'POST' }),
  };
}
