/**
 * The key of this tab. It is in sessionStorage, and a tab without one asks the other open tabs of
 * this origin. So it ends with the last tab. A cookie would also reach other ports of the host.
 */
import { signal } from '@preact/signals';

const NAME = 'fastpaca-key';

type Notice = { readonly type: 'ask' } | { readonly type: 'key' | 'forget'; readonly key: string };

/** '': none. */
export const apiKey = signal(sessionStorage.getItem(NAME) ?? '');

const tabs = new BroadcastChannel(NAME);
const tell: (notice: Notice) => void = tabs.postMessage.bind(tabs);

export function useKey(key: string): void {
  sessionStorage.setItem(NAME, key);
  apiKey.value = key;
}

/** Also in the other tabs that have it. */
export function forgetKey(): void {
  tell({ type: 'forget', key: apiKey.value });
  useKey('');
}

/** `isValid`: whether the node accepts this tab's key. Others are not passed on. */
export function shareKey(isValid: () => boolean): void {
  tabs.addEventListener('message', ({ data }: MessageEvent<Notice>) => {
    const own = apiKey.value;
    if (data.type === 'ask' && own !== '' && isValid()) tell({ type: 'key', key: own });
    if (data.type === 'key' && own === '') useKey(data.key);
    if (data.type === 'forget' && own === data.key) useKey('');
  });
  if (apiKey.value === '') tell({ type: 'ask' });
}
