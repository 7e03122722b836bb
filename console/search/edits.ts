/** Tells a page of results when a conversation in them has changed by more than new messages. */
import { useEffect, useState } from 'preact/hooks';
import { followChanges } from '../conversations/list-changes.ts';

/** An erasure changes many conversations, and one reload should follow it. */
const GATHER_MS = 1000;

/**
 * Counts the changes that may have been an erasure. The page loads again when the count rises.
 * `isShown` must be the same function in each render.
 */
export function useEdits(prefix: string, isShown: (id: string) => boolean): number {
  const [count, setCount] = useState(0);
  useEffect(() => {
    let timer = 0;
    const note = (): void => {
      timer ||= setTimeout(() => {
        timer = 0;
        setCount((last) => last + 1);
      }, GATHER_MS);
    };
    // A visible tab opens the feed together with its first load, so it has missed nothing then.
    let isOpening = !document.hidden;
    const reported = new Map<string, { readonly version: number; readonly last_seq: number }>();
    const stop = followChanges(prefix, {
      missed: () => (isOpening ? void (isOpening = false) : note()),
      changed: (change) => {
        if (!isShown(change.id)) return;
        const before = reported.get(change.id);
        reported.set(change.id, change);
        // Each appended message raises both numbers by one.
        const appended = change.last_seq - (before?.last_seq ?? Infinity);
        if (appended <= 0 || change.version - appended !== before?.version) note();
      },
    });
    return () => {
      stop();
      clearTimeout(timer);
    };
  }, [prefix, isShown]);
  return count;
}
