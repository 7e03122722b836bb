/**
 * Shares a browser's connections among the tabs. Over HTTP/1.1 it has six for a host, and each open
 * stream takes one. So only the tabs that were used last keep their streams open. Other visible
 * tabs poll, and hidden ones wait.
 */
import { signal } from '@preact/signals';
import { poll } from './ui.ts';

const STREAMING_TABS_MAX = 2;
/** Between two reads of a tab that polls. */
export const POLL_MS = 2000;

const own = Math.random();
const tabs = new BroadcastChannel('fastpaca-streams');
const tell: (tab: number) => void = tabs.postMessage.bind(tabs);
/** Tabs that were used after this one. */
const newer = new Set<number>();
const mode = signal<'streams' | 'polls' | 'waits'>('waits');

tabs.addEventListener('message', ({ data }: MessageEvent<number>) => {
  if (mode.peek() === 'streams' && newer.add(data).size >= STREAMING_TABS_MAX) mode.value = 'polls';
});

function claim(): void {
  newer.clear();
  mode.value = document.hidden ? 'waits' : 'streams';
  if (!document.hidden) tell(own);
}

/**
 * Polls `read`, and restarts it when the tab's mode changes. If `mayStay` is false, `read` must close
 * its stream once it has caught up. Returns a function that stops the polling.
 */
export function follow(
  read: (signal: AbortSignal, mayStay: boolean) => Promise<number | null>,
): () => void {
  const ended = new AbortController();
  const onUse = (): void => claim();
  document.addEventListener('visibilitychange', onUse, { signal: ended.signal });
  addEventListener('focus', onUse, { signal: ended.signal });
  claim();
  let stop: (() => void) | undefined;
  const unsubscribe = mode.subscribe((now) => {
    stop?.();
    stop = now === 'waits' ? undefined : poll((aborted) => read(aborted, now === 'streams'));
  });
  return () => {
    ended.abort();
    unsubscribe();
    stop?.();
  };
}
