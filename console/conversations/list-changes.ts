/** Follows the feed of changes for a list, while the tab is visible. */
import { client } from '../api.ts';
import { follow, POLL_MS } from '../live.ts';

/** Before a feed that has failed is opened again. */
export const RETRY_MS = 5000;

export interface ListListener {
  changed(id: string, isPurged: boolean): void;
  /** Any context may have changed without a report. */
  missed(): void;
}

/**
 * Returns a function that ends it. The feed has no filter but the prefix, because a filtered one
 * does not report the contexts that cease to match.
 */
export function followChanges(prefix: string, listener: ListListener): () => void {
  let cursor: string | undefined;
  return follow(async (signal, mayStay) => {
    try {
      const query = { signal, ...(prefix && { prefix }), ...(cursor && { cursor }) };
      for await (const batch of client.value.changes(query)) {
        // After a reset every context would follow. A feed from now on costs less.
        if (batch.reset) break;
        // The list may be older than the feed's beginning.
        if (cursor === undefined) listener.missed();
        cursor = batch.cursor;
        for (const { id, status } of batch.changes) listener.changed(id, status === 'purged');
        if (!mayStay && !batch.has_more) return POLL_MS;
      }
      cursor = undefined;
      return 0;
    } catch {
      // The reload shows the error, unless only the feed fails.
      if (!signal.aborted) {
        cursor = undefined;
        listener.missed();
      }
      return RETRY_MS;
    }
  });
}
