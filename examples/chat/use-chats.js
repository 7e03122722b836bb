/** React hook with the newest chats of the sidebar. The feed of changes says when to list them again. */
import { useEffect, useState } from 'react';

const QUERY = { metadata: { user_id: 'demo' }, order: 'last_message_at' };
/** Between two listings. */
const PAUSE_MS = 1000;
const RETRY_MS = 5000;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

export function useChats(client, limit) {
  const [chats, setChats] = useState([]);
  const isVisible = useIsVisible();
  useEffect(() => {
    // A browser has only six connections to a host, so a hidden tab gives its own back.
    if (!isVisible) return;
    const controller = new AbortController();
    const { signal } = controller;
    const reload = throttled(signal, async () => {
      setChats(await Array.fromAsync(client.contexts({ ...QUERY, limit, signal })));
    });
    reload();
    void follow(client, signal, reload);
    return () => controller.abort();
  }, [client, limit, isVisible]);
  return chats;
}

/** The token limits the feed to the user's chats. A filter would hide those that cease to match it. */
async function follow(client, signal, reload) {
  while (!signal.aborted) {
    try {
      let isFirst = true;
      for await (const { changes, reset } of client.changes({ signal })) {
        // The first batch says that the feed is open. The list may be older than that.
        if (isFirst || reset || changes.length > 0) reload();
        isFirst = false;
      }
    } catch (error) {
      if (signal.aborted) return;
      // A cluster that is being upgraded has no feed yet, but it has its list.
      console.warn(error);
      await sleep(RETRY_MS);
      reload();
    }
  }
}

/** Calls during a run or its pause become one further run. A run that fails is repeated. */
function throttled(signal, run) {
  let isWanted = false;
  let isRunning = false;
  return async () => {
    isWanted = true;
    if (isRunning) return;
    isRunning = true;
    while (isWanted && !signal.aborted) {
      isWanted = false;
      try {
        await run();
        await sleep(PAUSE_MS);
      } catch (error) {
        if (!signal.aborted) console.error(error);
        isWanted = true;
        await sleep(RETRY_MS);
      }
    }
    isRunning = false;
  };
}

function useIsVisible() {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setVisible(!document.hidden);
    document.addEventListener('visibilitychange', update);
    return () => document.removeEventListener('visibilitychange', update);
  }, []);
  return isVisible;
}
